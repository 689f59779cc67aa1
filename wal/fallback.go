package wal

import (
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/chains"
)

// fallsBack reports whether a log that asks for journals is on a bucket chain.
func (l *log) fallsBack() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.wantsJournal && l.chain != nil && !l.chain.Journaled()
}

// noteFallback wakes watchFallback if a log needs it.
func (s *Service) noteFallback(l *log) {
	if l.fallsBack() {
		select {
		case s.fellBack <- struct{}{}:
		default:
		}
	}
}

// watchFallback moves logs back to a journal chain once one can be opened. It polls, because the metadata does not change
// when a node's journal works again.
func (s *Service) watchFallback() {
	for {
		select {
		case <-s.fellBack:
		case <-s.tasks.Context().Done():
			return
		}
		if retry.Sleep(s.tasks.Context(), chains.JournalRetry) != nil {
			return
		}
		for _, l := range s.logs.attached() {
			if l.fallsBack() {
				s.lookAtLog(l)
			}
		}
	}
}
