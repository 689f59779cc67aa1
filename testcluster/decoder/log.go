package decoder

import (
	"cmp"
	"slices"
)

// stay is one stay of a log on a chain: an extent of it.
type stay struct {
	log, attachment, epoch uint64
	attached               *Attached // nil: what told it is lost
	first                  uint64    // the lowest LSN that anything told of; 0: nothing has yet
	next                   uint64    // the LSN after all that is known of
	entries                []Entry
	lost                   []Range
}

// stay returns that of an attachment.
func (b *bucket) stay(c *chain, log, attachment uint64) *stay {
	s := b.stays[attachment]
	if s == nil {
		s = &stay{log: log, attachment: attachment, epoch: c.epoch}
		b.stays[attachment] = s
	}
	must(s.log == log && s.epoch == c.epoch, "attachment %d is that of log %d on chain %d, not of log %d", attachment, s.log, s.epoch, log)
	return s
}

// reach notes that the log was at an LSN: what is missing before it is lost.
func (s *stay) reach(lsn uint64) {
	if s.first == 0 {
		s.first, s.next = lsn, lsn
	}
	must(lsn >= s.next, "log %d is at %d, and was at %d before", s.log, lsn, s.next)
	if lsn > s.next {
		s.lost = append(s.lost, Range{s.next, lsn})
		s.next = lsn
	}
}

func (s *stay) attach(a Attached) {
	must(s.first == 0 && a.First > 0, "log %d is attached under %d once more", s.log, s.attachment)
	s.attached, s.first, s.next = &a, a.First, a.First
}

func (s *stay) add(x Slice) {
	s.reach(x.First)
	for _, b := range x.Batches {
		s.entries = append(s.entries, b.Entries...)
	}
	s.next = x.First + x.Count
}

// before returns the part of a stay that a fork shares.
func (s *stay) before(end uint64) *stay {
	part := &stay{epoch: s.epoch, first: min(s.first, end), next: min(s.next, end)}
	for _, e := range s.entries {
		if e.LSN < end {
			part.entries = append(part.entries, e)
		}
	}
	for _, r := range s.lost {
		if r.From < end {
			part.lost = append(part.lost, Range{r.From, min(r.To, end)})
		}
	}
	return part
}

// logs puts the stays of each log together: first the extents that the checkpoint names, then
// later attachments, which ascend. An extent ends where the next begins.
func (b *bucket) logs() (logs []*Log) {
	all, bases := make(map[uint64]*Log), make(map[uint64]Base)
	for id, r := range b.base.logs {
		l := &Log{ID: id, Name: r.name, First: cmp.Or(r.base.Start, r.trim), Next: 1}
		b.share(l, r.fork)
		for _, x := range r.extents {
			l.reach(x.first, x.epoch)
			if s := b.stays[x.attachment]; s != nil {
				must(s.log == id && s.epoch == x.epoch, "attachment %d is not where the checkpoint says", x.attachment)
				l.add(s)
			}
			if x.end != 0 {
				l.reach(x.end, x.epoch)
			}
		}
		all[id], bases[id] = l, r.base
	}
	for _, attachment := range sorted(b.stays) {
		s := b.stays[attachment]
		if all[s.log] == nil && s.log > b.base.highestLog {
			all[s.log] = &Log{ID: s.log, First: 1, Next: 1}
			if s.attached != nil {
				all[s.log].inherit(s.attached.Fork, all)
				b.share(all[s.log], s.attached.Fork)
				bases[s.log] = s.attached.Cleaning.Base
			}
		}
		if l := all[s.log]; l != nil && attachment > b.base.highestAttachment {
			l.add(s)
			if a := s.attached; a != nil {
				l.Name, l.First = a.Name, max(l.First, a.Trim)
			}
		}
	}
	for _, id := range sorted(all) {
		if base := bases[id]; base.Log != 0 {
			all[id].clean(base, all[base.Log])
		}
		all[id].trim()
		logs = append(logs, all[id])
	}
	return logs
}

// reach notes that the log was at an LSN on a chain: what is missing before it is lost.
func (l *Log) reach(lsn, epoch uint64) {
	must(lsn >= l.Next, "log %d goes on at %d in chain %d, and was at %d before", l.ID, lsn, epoch, l.Next)
	if lsn > l.Next {
		l.Lost = append(l.Lost, Range{l.Next, lsn})
	}
	l.Next = lsn
}

func (l *Log) add(s *stay) {
	l.reach(s.first, s.epoch)
	l.Entries = append(l.Entries, s.entries...)
	l.Lost = append(l.Lost, s.lost...)
	l.Next = s.next
}

// trim drops all that lies below the trim point.
func (l *Log) trim() {
	l.Entries = slices.DeleteFunc(l.Entries, func(e Entry) bool { return e.LSN < l.First })
	l.Lost = slices.DeleteFunc(l.Lost, func(r Range) bool { return r.To <= l.First })
	if len(l.Lost) > 0 {
		l.Lost[0].From = max(l.Lost[0].From, l.First)
	}
	l.Next = max(l.Next, l.First)
}
