package fsm

import (
	"cmp"
	"iter"

	"github.com/wpd-io/wpd/fragment"
)

// chainLink says that a log's last extent is on a chain, and was not detached.
type chainLink struct {
	epoch fragment.Epoch
	log   fragment.LogID
}

func (a chainLink) less(b chainLink) bool {
	return cmp.Or(cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.log, b.log)) < 0
}

// linkOf returns the zero chainLink for a log that has none, and for nil.
func linkOf(l *Log) chainLink {
	if l == nil {
		return chainLink{}
	}
	x, ok := l.Last()
	if !ok || x.End != 0 {
		return chainLink{}
	}
	return chainLink{epoch: x.Epoch, log: l.ID}
}

// relink updates chainLinks for a log whose record changes. Either record may be nil.
func relink(s *State, old, next *Log) {
	from, to := linkOf(old), linkOf(next)
	if from == to {
		return
	}
	if from != (chainLink{}) {
		s.chainLinks.Delete(from)
	}
	if to != (chainLink{}) {
		s.chainLinks.ReplaceOrInsert(to)
	}
}

// LogsOnFrom is State.LogsOn without the logs whose ids are below from.
func LogsOnFrom(s *State, e fragment.Epoch, from fragment.LogID) iter.Seq[*Log] {
	return func(yield func(*Log) bool) {
		s.chainLinks.AscendGreaterOrEqual(chainLink{epoch: e, log: from}, func(k chainLink) bool {
			l, _ := s.Log(k.log)
			return k.epoch == e && yield(l)
		})
	}
}
