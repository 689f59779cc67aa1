package reading

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// tailSource is the source of the durable tail of a log on another node's chain. Guarded by Log.mu.
type tailSource struct {
	from       *follow
	attachment fragment.Attachment // on its chain
	caughtUp   bool                // the tail includes everything that from knows
}

// trackedBy reports whether f keeps the log's tail up to date for attachment a.
func (l *Log) trackedBy(f *follow, a fragment.Attachment) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.source == tailSource{f, a, true}
}

// following returns the other node's chain that updates the log's tail; nil if there is none.
func (l *Log) following() *follow {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.chain != nil {
		return nil
	}
	return l.source.from
}

// loadFollowed is Load for a log on a chain that this node does not write. It returns false if the state
// has changed and the caller must try again.
func (s *Service) loadFollowed(ctx context.Context, l *Log, st chains.Location) (done bool, err error) {
	f, err := s.follow(st.Chain)
	if err != nil {
		return false, err
	}
	if l.trackedBy(f, st.Last.Attachment) {
		return true, nil
	}
	if err := f.await(ctx); err != nil {
		return false, unlessUnfollowed(err)
	}
	turn, ok := f.join(l, st.Last.Attachment)
	if !ok {
		return false, nil
	}
	v, err := s.chains.View(f.epoch)
	if err != nil || v.Sealed != nil {
		return false, err
	}
	v.Open = f.chain
	state, _, err := s.reader.State(ctx, v.View, l.id)
	if err != nil {
		return false, fmt.Errorf("%w: look up the end of log %q on chain %d: %w", api.ErrUnavailable, l.name, uint64(f.epoch), err)
	}
	end := st.Last.First
	if state.Attachment == st.Last.Attachment {
		end = max(end, state.End)
	} else if err := s.loadEarlierTxns(ctx, l, *st.Log); err != nil {
		return false, err
	}
	l.PublishTxns(state.Txns, true)
	l.PublishState(state)
	f.initTail(l, st.Last.Attachment, end, turn)
	return l.trackedBy(f, st.Last.Attachment), nil
}

// unlessUnfollowed turns errUnfollowed into nil, upon which the caller tries again.
func unlessUnfollowed(err error) error {
	if errors.Is(err, errUnfollowed) {
		return nil
	}
	return err
}

// join makes the chain update a log's tail from now on. The caller passes turn to initTail. It returns
// false if the log was already seen on a later attachment, or is evicted.
func (f *follow) join(l *Log, a fragment.Attachment) (turn uint64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if a < l.source.attachment || l.evicted {
		return 0, false
	}
	if l.source.from != f || l.source.attachment != a {
		l.source = tailSource{from: f, attachment: a}
	}
	f.logs[l.id] = l
	return f.turn, true
}

// initTail sets the durable end that the caller looked up after join. If the chain was reset since join,
// the tail still counts as incomplete.
func (f *follow) initTail(l *Log, a fragment.Attachment, end fragment.LSN, turn uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.source.from != f || l.source.attachment != a {
		return
	}
	l.source.caughtUp = f.turn == turn
	l.raiseLocked(end)
}

// raiseLocked raises the tail of a log that is on no chain of this node.
func (l *Log) raiseLocked(end fragment.LSN) {
	if l.chain == nil && end > l.durable {
		l.durable = end
		l.wakeLocked()
	}
}

// durable is the callback with which the chain reports the durable ends of logs.
func (f *follow) durable(ends []fragment.End) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.grewLocked()
	for _, e := range ends {
		if l := f.logs[e.Log]; l != nil {
			l.mu.Lock()
			if l.source.from == f && l.source.attachment == e.Attachment {
				l.raiseLocked(e.LSN)
			}
			l.mu.Unlock()
		}
	}
}

// reset is the callback with which the chain reports that durable may have missed updates. Readers then
// look up their tails again.
func (f *follow) reset() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.grewLocked()
	f.turn++
	for id, l := range f.logs {
		l.mu.Lock()
		if l.source.from == f {
			l.source.caughtUp = false
			l.wakeLocked()
		} else {
			delete(f.logs, id)
		}
		l.mu.Unlock()
	}
}

// addReader counts a stream that follows the log, or a call that waits for its tail. Either calls
// removeReader when it stops.
func (s *Service) addReader(l *Log) {
	s.follows.mu.Lock()
	defer s.follows.mu.Unlock()
	s.follows.reading[l]++
}

func (s *Service) removeReader(l *Log) {
	s.follows.mu.Lock()
	defer s.follows.mu.Unlock()
	if s.follows.reading[l]--; s.follows.reading[l] == 0 {
		delete(s.follows.reading, l)
		delete(s.follows.seen, l)
	}
}

// placement is a log's location according to the metadata.
type placement struct {
	last       fsm.Extent
	attached   bool
	partitions int // of its topic, whose growth ends some followers
}

// aheadOfCuts is how many more cuts than the metadata a followed chain may hold. The feed reports a new
// cut before the metadata do, but only the metadata report merged cuts.
const aheadOfCuts = 4

// applyMetadata applies the metadata to the followed chains, and wakes the readers of logs that have
// moved.
func (s *Service) applyMetadata() {
	s.follows.mu.Lock()
	defer s.follows.mu.Unlock()
	var moved, gone []*Log
	// The cuts are counted outside View: a chain may be busy, and must not block the metadata.
	cutsKnown := make(map[*follow]int)
	for _, f := range s.follows.chains {
		cutsKnown[f] = len(f.chain.Cuts())
	}
	merged := make(map[*follow][]fragment.Cut)
	s.meta.View(func(m *fsm.State) {
		for e, f := range s.follows.chains {
			switch c, ok := m.Chain(e); {
			case !ok || c.State == fsm.ChainSealed:
				f.cancel() // readers use its index from now on
			case cutsKnown[f] > len(c.Cuts)+aheadOfCuts:
				merged[f] = slices.Clone(c.Cuts)
			}
		}
		for l := range s.follows.reading {
			x, ok := m.Log(l.id)
			if !ok {
				gone = append(gone, l)
				continue
			}
			var now placement
			now.last, _ = x.Last()
			_, _, now.attached = m.Attached(x)
			now.partitions = x.Partitions()
			if s.follows.seen[l] != now {
				s.follows.seen[l] = now
				moved = append(moved, l)
			}
		}
	})
	for f, cuts := range merged {
		f.chain.Committed(cuts)
	}
	for _, l := range gone {
		l.writer.Forget()
	}
	for _, l := range moved {
		l.Wake()
	}
}

// Watch calls applyMetadata whenever the metadata change, using at most a tenth of a processor.
func (s *Service) Watch() { s.meta.Watch(nil, 0, metadata.WatchShare, s.applyMetadata) }
