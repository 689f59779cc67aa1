package fsm

import (
	"iter"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/fragment"
)

// A State remembers at least so many changes of logs, and one for every changesShare logs. A caller that has missed more
// looks at all logs, which then costs a bounded multiple of the changes.
const (
	changesMin   = 4096
	changesShare = 8
)

// changeList has the logs whose records were last replaced, oldest first. No command depends on it, and no snapshot has it.
type changeList struct {
	history *history
	dropped uint64 // changes before ids
	ids     []fragment.LogID
	// borrowed says that the State is a copy. Its first change begins a history of its own.
	borrowed bool
}

// history identifies a sequence of changes by its address, so it must have a size.
type history struct{ _ byte }

func (c *changeList) add(id fragment.LogID, logs int) {
	if c.borrowed {
		*c = changeList{history: new(history)}
	}
	if keep := max(changesMin, logs/changesShare); len(c.ids) >= 2*keep {
		drop := len(c.ids) - keep
		c.dropped += uint64(drop)
		c.ids = slices.Clone(c.ids[drop:]) // copies of the State may still read the old array
	}
	c.ids = append(c.ids, id)
}

// Mark is a point in the changes of a State's logs. The zero Mark lies before every State.
type Mark struct {
	history *history
	changes uint64
}

// ChangedLogs yields the logs that were created, changed or deleted since a mark, with nil for a deleted one. It may yield a
// log twice. If s cannot tell what has changed, all is true and it yields every log: the caller must then forget the others.
// That happens for the zero Mark, after a restore, and after very many changes. next is for the following call.
//
// A change of a chain, such as its seal, is no change of the logs on it. Use the result while s may be read.
func ChangedLogs(s *State, since Mark) (logs iter.Seq2[fragment.LogID, *Log], all bool, next Mark) {
	c := s.changes
	next = Mark{history: c.history, changes: c.dropped + uint64(len(c.ids))}
	if since.history != c.history || since.changes < c.dropped || since.changes > next.changes {
		return func(yield func(fragment.LogID, *Log) bool) {
			s.logs.Ascend(func(l *Log) bool { return yield(l.ID, l) })
		}, true, next
	}
	return func(yield func(fragment.LogID, *Log) bool) {
		for _, id := range c.ids[since.changes-c.dropped:] {
			if l, _ := s.Log(id); !yield(id, l) {
				return
			}
		}
	}, false, next
}

// Selection is the logs whose records meet a condition. It lets a periodic task look at those logs, at a cost that
// does not grow with the others. It is safe for concurrent use.
type Selection struct {
	match func(*Log) bool

	mu   sync.Mutex
	mark Mark
	logs tree[*Log]
}

// Select returns the Selection for a condition, which must depend only on the log's record.
func Select(match func(*Log) bool) *Selection { return &Selection{match: match} }

// Logs yields the logs of s that meet the condition, by id. The result stays valid when s changes.
func (x *Selection) Logs(s *State) iter.Seq[*Log] {
	x.mu.Lock()
	defer x.mu.Unlock()
	changed, all, next := ChangedLogs(s, x.mark)
	if all {
		x.logs = newTree(byID)
	}
	var key Log
	for id, l := range changed {
		if l != nil && x.match(l) {
			x.logs.ReplaceOrInsert(l)
		} else if !all {
			key.ID = id
			x.logs.Delete(&key)
		}
	}
	x.mark = next
	return ascend(cloneTree(x.logs))
}

func byID(a, b *Log) bool { return a.ID < b.ID }
