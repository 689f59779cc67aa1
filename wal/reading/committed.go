package reading

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
	"github.com/wpd-io/wpd/wal/visibility"
)

// A stream shows the entries of a transaction once the log has its marker. A durable state of the log's
// transactions is published before the tail that it belongs to, so a reader never takes an open
// transaction for a finished one.

// PublishTxns tells readers of a durable state, which may be nil. Unless uploaded, it rests on journals.
func (l *Log) PublishTxns(s *fragment.TxnState, uploaded bool) {
	if s == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if uploaded {
		l.uploadedTxns = l.uploadedTxns.Merge(s)
	}
	if old := l.txns.Load(); old.Merge(s) != old {
		l.txns.Store(s)
		l.wakeLocked()
	}
}

// Txns returns the newest durable state of the log's transactions; nil if it never had any.
func (l *Log) Txns() *fragment.TxnState { return l.txns.Load() }

// Stable lowers a tail, which was read before the call, to the first entry of an open transaction.
func (l *Log) Stable(m *fsm.Log, tail fragment.LSN) fragment.LSN {
	return visibility.Stable(l.Txns(), m.First, tail)
}

// txns is the callback with which the chain reports a log's transactions.
func (f *follow) txns(id fragment.LogID, s *fragment.TxnState) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l := f.logs[id]; l != nil {
		l.PublishTxns(s, true)
	}
}

func (s *Service) usesTransactions() (uses bool) {
	s.meta.View(func(m *fsm.State) { uses = m.UsesTransactions() })
	return uses
}

// MaySkip reports whether a loaded log may have markers, aborted entries, or the gaps of an import.
func (s *Service) MaySkip(l *Log, m *fsm.Log) bool {
	return l.Txns() != nil || m.Import != nil || m.Fork != nil && s.usesTransactions()
}

// loadEarlierTxns is for a log whose new chain holds nothing of it yet.
func (s *Service) loadEarlierTxns(ctx context.Context, l *Log, m fsm.Log) error {
	if !s.usesTransactions() {
		return nil
	}
	m.Extents = m.Extents[:len(m.Extents)-1]
	state, _, err := s.StateOf(ctx, &m)
	l.PublishTxns(state.Txns, true)
	return err
}

// stableTail is Tail for api.Level.Stable.
func (s *Service) stableTail(ctx context.Context, l *Log, level api.Level) (fragment.LSN, time.Duration, error) {
	level.Stable = false
	tail, age, err := s.Tail(ctx, l, level)
	if err != nil || l.Txns() == nil {
		return tail, age, err
	}
	if err := s.AwaitOrphans(ctx, l); err != nil {
		return 0, 0, err
	}
	m, err := s.meta.Log(l.id)
	if err != nil {
		return 0, 0, err
	}
	if level.Linearizable && !level.Uploaded {
		tail, state, err := s.linearWithTxns(ctx, l, tail)
		return visibility.Stable(state, m.First, tail), age, err
	}
	if level.Uploaded { // the markers must be in the bucket too
		l.mu.Lock()
		tail = visibility.Stable(l.uploadedTxns, m.First, tail)
		l.mu.Unlock()
	}
	return l.Stable(m, tail), age, nil
}

// promised returns the LSN before which a read's level promises all entries. Up to there it waits for open transactions.
func promised(level api.Level, tail fragment.LSN) fragment.LSN {
	if level.Linearizable {
		return tail
	}
	return level.AtLeast + 1
}

// lastCommitted is the position api.FromLast in a log that may skip LSNs.
func (s *Service) lastCommitted(ctx context.Context, l *Log, m *fsm.Log, r api.ReadRequest, tail fragment.LSN) (fragment.LSN, error) {
	if err := s.AwaitOrphans(ctx, l); err != nil {
		return 0, err
	}
	end := max(l.Stable(m, tail), promised(r.Level, tail))
	lsn, lacks, err := visibility.Last(m.First, end, r.Value, func(from, to fragment.LSN, most uint64) (uint64, fragment.LSN, error) {
		level := api.Level{AtLeast: to - 1, ByDefault: r.Level.ByDefault}
		eager := to-from <= spanMin // a short count would be over before an ordinary prefetch has grown
		if eager {
			s.loadIndexesBefore(l, m, from, to)
		}
		st, err := s.Read(ctx, l, api.ReadRequest{
			Log: l.id, From: api.FromLSN, Value: uint64(from), To: to, Limit: most, Level: level, Memory: r.Memory, Eager: eager,
		}, false)
		if err != nil {
			return 0, 0, err
		}
		if eager {
			st.(*stream).Prefetch()
		}
		return txn.Count(ctx, st)
	})
	if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok {
		return trimmed.First, nil
	} else if err == nil && lacks > 0 && m.Base != nil {
		lsn, err = s.baseOf(l, m, r.Memory).Last(ctx, lacks)
	}
	return max(lsn, m.Start()), err
}

// awaitMarker waits until a transaction has ended. It ends the stream instead unless that follows, or
// its level promises later entries.
func (st *stream) awaitMarker(ctx context.Context, first fragment.LSN) error {
	st.have = nil
	if st.next < st.promised {
		return st.s.awaitPromised(ctx, st.l, first, st.r, &st.waited)
	}
	if st.unconfirmed {
		return st.confirm(ctx)
	}
	if st.onlySkips() || st.l.transient {
		st.ended = true
		return nil
	}
	if !st.r.Follow {
		err := st.s.Load(ctx, st.l) // the log may have moved to another node
		if err == nil {
			err = st.refresh(ctx, true)
		}
		if err == nil {
			err = st.s.AwaitOrphans(ctx, st.l)
		}
		st.ended = err == nil && visibility.Undecided(st.l.Txns(), first)
		st.held = st.ended
		return err
	}
	return st.s.awaitTail(ctx, st.l, st.r.Level.MaxLag, func(fragment.LSN) bool { return !visibility.Undecided(st.l.Txns(), first) })
}

// outcome says what to do with a batch, as far as that is known without reading.
func (st *stream) outcome(b fragment.Batch, m *fsm.Log) visibility.Outcome {
	if b.Txn() == 0 || st.r.Uncommitted {
		return visibility.Show
	}
	o := visibility.OutcomeOf(b, st.l.Txns(), m.Fork)
	if o == visibility.Forgotten {
		return st.lookahead.Outcome(b.Txn(), max(b.From(), st.next))
	}
	return o
}

// decide returns the outcome of the batch that holds st.next. After Wait, the caller starts over.
func (st *stream) decide(ctx context.Context, b fragment.Batch, m *fsm.Log) (visibility.Outcome, error) {
	if st.lookahead.Covers(st.next) {
		st.lookahead.Pass(st.next)
	} else if st.scout != nil && st.next >= m.Fork.Start() && st.next >= cmp.Or(st.l.Txns(), &fragment.TxnState{}).Floor {
		st.closeScout()
	}
	switch o := st.outcome(b, m); o {
	case visibility.Show, visibility.Skip:
		return o, nil
	case visibility.Wait:
		return o, st.awaitMarker(ctx, b.Txn())
	}
	o, object, err := visibility.ByMarker(b.Txn(), st.next, st.l.Txns(), m.Fork, func(horizon fragment.LSN) (*visibility.Lookahead, error) {
		err := st.findMarker(ctx, b.Txn(), horizon)
		return st.lookahead, err
	})
	if errors.Is(err, errScoutOvertaken) {
		return visibility.Wait, nil // the base has the entries now
	}
	if err != nil {
		return visibility.Wait, cmp.Or(st.s.unlessTrimmed(st.l, st.next), err)
	}
	if o == visibility.Lost {
		return o, st.lose(min(b.To(), st.have.row.End()), object, visibility.ErrMarkerLost)
	}
	return o, nil
}

// errScoutOvertaken ends the search for a marker in the cleaned part of a log, which has no markers.
var errScoutOvertaken = errors.New("the log was cleaned during the search for a marker")

// findMarker reads ahead with a second stream. That is kept, so it reads each slice at most once.
func (st *stream) findMarker(ctx context.Context, first, horizon fragment.LSN) error {
	if err := st.s.awaitTail(ctx, st.l, 0, func(durable fragment.LSN) bool { return durable >= horizon }); err != nil {
		return err
	}
	if !st.lookahead.Covers(st.next) {
		if st.scout == nil || st.scout.next != st.next {
			st.closeScout()
			r := api.ReadRequest{Uncommitted: true, Memory: st.r.Memory}
			st.scout = &stream{s: st.s, l: st.l, r: r, left: math.MaxUint64, ahead: newPrefetcher(st.s, st.l, r.Memory), isScout: true}
		}
		st.lookahead = visibility.NewLookahead(st.next)
		st.scout.next = st.next
		st.scout.have = st.have
	}
	scout := st.scout
	scout.r.To = horizon
	scout.counted = math.MaxUint64
	for st.lookahead.To < horizon && (st.lookahead.Outcome(first, st.next) == visibility.Forgotten || scout.have != nil) {
		c, err := scout.Next(ctx)
		if loss, ok := errors.AsType[*api.DataLossError](err); ok {
			st.lookahead.Lose(loss)
		} else if err != nil {
			st.closeScout()
			return err
		}
		for _, b := range c.Batches {
			st.lookahead.See(b, c.To)
		}
	}
	scout.have = nil
	scout.ahead.pass(scout.next)
	return nil
}

func (st *stream) closeScout() {
	if st.scout != nil {
		st.scout.ahead.close()
		st.scout, st.lookahead = nil, nil
	}
}

// blank replaces the batches of a chunk by one without entries.
func (st *stream) blank(c *api.Chunk) {
	var none fragment.SparseBuilder
	none.Reset(c.From)
	b := none.Finish(st.l.id, c.To, fragment.BatchMeta{})
	like := c.Batches[0]
	b.Stamp(fragment.Stamp{Log: st.l.id, Attachment: like.Attachment(), Epoch: like.Epoch(), From: c.From, Time: like.Time()})
	c.Batches = []fragment.Batch{b}
}
