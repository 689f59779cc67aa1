package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/visibility"
)

// The reasons for lost entries that no damaged object explains.
var (
	errUnknownEnd = errors.New("objects at the end of the log's last chain can't be read, and it is unknown how many entries they held")
	errNoChain    = fmt.Errorf("the chain that held these entries is gone: %w", fs.ErrNotExist)
	errHole       = fmt.Errorf("nothing holds these entries, and no object is known to be missing: %w", fragment.ErrCorrupt)
	errShort      = fmt.Errorf("the chain ends here, though the log went on: %w", fs.ErrNotExist)
)

// scanOf returns the scan of a log of b, and of the logs of bases.
func (b *Bucket) scanOf(l *Log) scanFunc {
	return func(ctx context.Context, ranges []LogRange, visit func(int, LogPart) error) error {
		for i, x := range ranges {
			s := &scanning{bucket: b, log: l, next: x.From, to: x.To, visit: func(p LogPart) error { return visit(i, p) }}
			if x.Log != l.ID {
				s.log = cmp.Or(b.logByID(x.Log), &Log{})
			}
			if err := s.run(ctx); err != nil || s.err != nil {
				return cmp.Or(s.err, err)
			}
		}
		return nil
	}
}

// scanning finds the stored batches and the losses in a range of a log. It is the sink of a ledger.
type scanning struct {
	bucket *Bucket
	log    *Log
	next   fragment.LSN // that comes next
	to     fragment.LSN // the end
	visit  func(LogPart) error
	err    error // of visit

	// These are of the place that is being read.
	chain  *chain
	extent fragment.SharedExtent
}

func (s *scanning) over() bool { return s.err != nil || s.next >= s.to }

// run passes on all parts, until visit fails.
func (s *scanning) run(ctx context.Context) error {
	l := s.log
	if err := s.shared(ctx); err != nil {
		return err
	}
	for i, p := range l.places {
		x := l.Extents[i]
		if x.To <= s.next || s.over() {
			continue
		}
		s.extent = fragment.SharedExtent{}
		s.lose(s.next, x.From, fragment.ChainsPrefix(), errNoChain) // only the first extent does not begin where another ends
		if err := s.place(ctx, p, l.Key, x.To); err != nil {
			return err
		}
	}
	if lost, isLost := l.lostEnd(); isLost && s.next == l.End && !s.over() {
		return s.visit(LogPart{Part: lost})
	}
	return nil
}

// shared continues the scan through the extents that the log shares as a fork.
func (s *scanning) shared(ctx context.Context) error {
	to := s.to
	defer func() { s.to = to }()
	for _, p := range s.log.shared {
		s.to = min(to, p.end)
		if s.over() {
			continue
		}
		// s.to ends the scan, because a limit would drop the batch that the fork point lies in.
		if err := s.place(ctx, p.place, p.key, fsm.NoEnd); err != nil {
			return err
		}
	}
	return nil
}

// place reads what one chain holds of the log, up to to.
func (s *scanning) place(ctx context.Context, p *place, key fragment.KeyID, to fragment.LSN) error {
	s.chain = p.chain
	s.extent = fragment.SharedExtent{Log: p.log, Epoch: p.chain.epoch, Attachment: p.attachment, Key: key}
	g := newLedger(s)
	g.only = p.attachment
	st := &position{log: p.log, attachment: p.attachment, next: p.first, limit: to}
	g.stays[p.attachment] = st
	spans := p.spansFrom(s.next)
	beginsInSpans := len(spans) > 0 && spans[0].time != 0 && spans[0].first <= s.next
	if len(p.chain.cuts) > 0 && p.attached == nil && !beginsInSpans {
		if err := s.cuts(ctx, g, st); err != nil {
			return err
		}
	}
	for _, x := range spans {
		if s.over() {
			return nil
		}
		if err := s.objects(ctx, g, st, x.from, x.to); err != nil {
			return err
		}
	}
	g.advanceTo(st, to, p.chain.end)
	return nil
}

// objects reads an attachment's slices in the chain's objects [from, to).
func (s *scanning) objects(ctx context.Context, g *ledger, st *position, from, to uint64) error {
	b, o := s.bucket, segment.ScanOptions{Only: segment.Stay{Log: st.log, Attachment: st.attachment}}
	for x, err := range segment.ScanRange(ctx, b.store, b.segment(s.chain.epoch), from, to, o) {
		if err != nil {
			return err
		}
		// A slow sealer can create a recovered fragment in a collected key, from records that never committed.
		if x.Directory != nil && x.Directory.Recovered != nil {
			if err := b.checkFresh(ctx); err != nil {
				return err
			}
		}
		if err := enter(ctx, b.store, g, x); err != nil {
			return err
		}
		if s.over() {
			break
		}
		if isNewer(x.Damage) {
			return cmp.Or(b.checkFresh(ctx), x.Damage)
		}
	}
	return nil
}

// batches implements sink.
func (s *scanning) batches(_ *position, n uint64, all []fragment.Batch) {
	key := fragment.ChainKey(s.chain.epoch, n)
	for _, b := range all {
		s.stored(key, b)
	}
}

// stored passes on what the range has of a batch from the object with that key.
func (s *scanning) stored(key string, b fragment.Batch) {
	s.pass(LogPart{Part: visibility.Part{From: max(b.From(), s.next), To: min(b.To(), s.to), Batch: b}, Object: key})
}

// lost implements sink.
func (s *scanning) lost(st *position, from, to fragment.LSN, at []*loss) {
	switch {
	case len(at) > 0:
		s.lose(from, to, at[0].key, at[0].err)
	case to == st.limit:
		s.lose(from, to, fragment.ChainKey(s.chain.epoch, s.chain.end), errShort)
	default:
		s.lose(from, to, fragment.ChainPrefix(s.chain.epoch), errHole)
	}
}

// duplicate implements sink. Duplicate entries are yielded only once.
func (s *scanning) duplicate(*position, uint64, fragment.LSN, fragment.LSN) {}

// lose passes on what the range has of a loss.
func (s *scanning) lose(from, to fragment.LSN, key string, cause error) {
	lost := visibility.Part{From: max(from, s.next), To: min(to, s.to)}
	s.pass(LogPart{Part: lost.AsLost(s.log.ID, key, cause)})
}

func (s *scanning) pass(p LogPart) {
	if p.From >= p.To || s.err != nil {
		return
	}
	p.Extent = s.extent
	s.next = p.To
	s.err = s.visit(p)
}
