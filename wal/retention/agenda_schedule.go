package retention

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// pageLogs is how many consecutive ids share a page.
const pageLogs = 128

// schedule says when each log is to be examined again. Ids are dense, so it takes half the memory of a map by log.
type schedule[T any] map[fragment.LogID]*page[T] // by id / pageLogs

type page[T any] struct {
	entries  []entry[T]      // by log
	earliest fragment.Micros // no entry is due before it
}

type entry[T any] struct {
	log   fragment.LogID
	due   fragment.Micros
	notes T
}

func (p *page[T]) search(id fragment.LogID) (int, bool) {
	return slices.BinarySearchFunc(p.entries, id, func(e entry[T], id fragment.LogID) int { return cmp.Compare(e.log, id) })
}

// get returns the entry of a log. One that the schedule lacks is due.
func (s schedule[T]) get(id fragment.LogID) entry[T] {
	if p := s[id/pageLogs]; p != nil {
		if i, found := p.search(id); found {
			return p.entries[i]
		}
	}
	return entry[T]{log: id, due: Always}
}

func (s schedule[T]) put(e entry[T]) {
	p := s[e.log/pageLogs]
	if p == nil {
		p = &page[T]{earliest: Never}
		s[e.log/pageLogs] = p
	}
	p.earliest = min(p.earliest, e.due)
	if i, found := p.search(e.log); found {
		p.entries[i] = e
	} else {
		p.entries = slices.Insert(p.entries, i, e)
	}
}

func (s schedule[T]) setDue(id fragment.LogID, due fragment.Micros) {
	e := s.get(id)
	e.due = due
	s.put(e)
}

func (s schedule[T]) remove(id fragment.LogID) {
	p := s[id/pageLogs]
	if p == nil {
		return
	}
	if i, found := p.search(id); found {
		p.entries = slices.Delete(p.entries, i, i+1)
	}
	if len(p.entries) == 0 {
		delete(s, id/pageLogs)
	}
}

// dueAt returns the logs that are due, by id.
func (s schedule[T]) dueAt(now fragment.Micros) (ids []fragment.LogID) {
	for _, p := range s {
		if p.earliest > now {
			continue
		}
		p.earliest = Never
		for _, e := range p.entries {
			p.earliest = min(p.earliest, e.due)
			if e.due <= now {
				ids = append(ids, e.log)
			}
		}
	}
	slices.Sort(ids)
	return ids
}
