package wal

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/producers"
)

// loadFree loads the state of an unattached log. It returns false if the log has been attached in the meantime.
func (s *Service) loadFree(ctx context.Context, l *log, st chains.Location) (done bool, err error) {
	if l.Knows(st.Last.Attachment) {
		return true, nil
	}
	if err := l.gate.lock(ctx); err != nil {
		return false, err
	}
	defer l.gate.unlock()
	if st, err = s.chains.Locate(l.id); err != nil || st.Chain != nil || l.currentChain() != nil {
		return false, err
	}
	if err := s.loadGated(ctx, l, st.Log); err != nil {
		return false, err
	}
	return true, nil
}

// Knows reports whether the log's state at the end of attachment a is loaded.
func (l *log) Knows(a fragment.Attachment) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.loaded && l.seen == a
}

// loadGated loads the state of a log that m shows as unattached, from the ends of the chains that held it last. The caller
// holds the gate.
func (s *Service) loadGated(ctx context.Context, l *log, m *fsm.Log) error {
	last, _ := m.Last()
	if l.Knows(last.Attachment) {
		return nil
	}
	state, empty, err := s.reads.StateOf(ctx, m)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen, l.empty = last.Attachment, empty
	l.loadLocked(m, state, s.cfg.AnonymousProducersMax)
	return nil
}

// loadLocked takes in a log's metadata and its durable state, and takes ownership of that.
func (l *log) loadLocked(m *fsm.Log, state fragment.LogState, anonymousMax int) {
	l.loaded = true
	l.generation, l.released = m.Generation, m.Released
	l.term64 = m.Term64
	l.assigned, l.time = state.End, max(l.time, state.Time)
	l.producers = producers.New(state, anonymousMax)
	l.protocols.Load(state)
	l.read.PublishTxns(state.Txns, true)
	l.recordTimes = state.RecordTimes
	l.read.PublishUploaded(state.End) // never lowers the tail, which another writer may have advanced since
	l.read.PublishState(state)
}
