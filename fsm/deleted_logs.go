package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// The metadata record the deletions of users' logs, so that the reader of a prefix can be told of a log that was
// deleted with entries that it has not read.

// LevelDeletedLogs is the feature level from which deletions are recorded, and Log.InheritedFrom.
const LevelDeletedLogs uint64 = 9

const (
	// DeletedLogsMax bounds the records. The oldest makes room for a new one. See limits.go for what it takes to change it.
	DeletedLogsMax = 32768
	// DeletedLogsAge is how long a record stays, unless it must make room.
	DeletedLogsAge = 7 * 24 * time.Hour
)

// DeletedLog is the record of a deleted log that may have had entries.
type DeletedLog struct {
	Number    uint64 // counts the recorded deletions, from 1
	ID        fragment.LogID
	Name      string
	Epochs    [2]fragment.Epoch // of the last extent with entries before its last, and of that; 0 where it had none
	Inherited bool              // its last entries may be in neither, as those of a fork, or of a dropped extent
	Time      fragment.Micros   // by the proposer's clock, so it need not rise with Number
}

// deletedLogs has the records without a gap in their numbers.
type deletedLogs struct {
	forgotten uint64
	byNumber  tree[*DeletedLog]
	byID      tree[*DeletedLog] // the newest of each log: an adopted log can be deleted again
}

func newDeletedLogs() deletedLogs {
	return deletedLogs{
		byNumber: newTree(func(a, b *DeletedLog) bool { return a.Number < b.Number }),
		byID:     newTree(func(a, b *DeletedLog) bool { return a.ID < b.ID }),
	}
}

func (d *deletedLogs) clone() deletedLogs {
	return deletedLogs{forgotten: d.forgotten, byNumber: cloneTree(d.byNumber), byID: cloneTree(d.byID)}
}

func (d *deletedLogs) last() uint64 { return d.forgotten + uint64(d.byNumber.Len()) }

// add gives a record the next number.
func (d *deletedLogs) add(x *DeletedLog) {
	x.Number = d.last() + 1
	d.byNumber.ReplaceOrInsert(x)
	d.byID.ReplaceOrInsert(x)
}

// forget removes the records up to and including a number.
func (d *deletedLogs) forget(through uint64) {
	var key DeletedLog
	for d.forgotten < through && d.byNumber.Len() > 0 {
		d.forgotten++
		key.Number = d.forgotten
		x, _ := d.byNumber.Delete(&key)
		if newest, _ := d.byID.Get(x); newest == x {
			d.byID.Delete(x)
		}
	}
}

// Deletions returns which deletions have a record: those with a number in (forgotten, last]. Neither number ever falls.
func Deletions(s *State) (forgotten, last uint64) { return s.deleted.forgotten, s.deleted.last() }

// DeletedSince yields the records with a higher number, in order. It costs nothing for the others.
func DeletedSince(s *State, number uint64) iter.Seq[*DeletedLog] {
	return func(yield func(*DeletedLog) bool) {
		if number < s.deleted.last() {
			s.deleted.byNumber.AscendGreaterOrEqual(&DeletedLog{Number: number + 1}, yield)
		}
	}
}

// Deleted returns the record of a deleted log.
func Deleted(s *State, id fragment.LogID) (*DeletedLog, bool) {
	return s.deleted.byID.Get(&DeletedLog{ID: id})
}

// DateDeletion gives the deletion of a log or a topic its time, if the feature level allows that. Other commands stay
// as they are.
func DateDeletion(s *State, c *fsmpb.Command, now fragment.Micros) {
	deletion := cmp.Or(c.GetDeleteLog(), c.GetDeleteTopic())
	if deletion != nil && s.cluster.Feature >= LevelDeletedLogs {
		deletion.TimeMicros = int64(now)
	}
}

// NewForgetDeletions removes the records of deleted logs up to and including a number.
func NewForgetDeletions(through uint64) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_PurgeTrash{PurgeTrash: &fsmpb.PurgeTrash{DeletionsThrough: through}}}
}

// recordDeletion records a log that a command has deleted.
func recordDeletion(s *State, l *Log, c *fsmpb.DeleteLog) {
	inherited := l.Start() < l.OwnFirst() || l.InheritedFrom != 0
	if s.cluster.Feature < LevelDeletedLogs || Internal(l.Name) || len(l.Extents) == 0 && !inherited {
		return
	}
	// A command has no time if the level rose while it was proposed. The last collection is then the best guess.
	at := cmp.Or(fragment.Micros(c.GetTimeMicros()), s.collection.Time)
	x := &DeletedLog{ID: l.ID, Name: l.Name, Inherited: inherited, Time: at}
	if last, ok := l.Last(); ok {
		before, _ := l.ExtentAt(last.First - 1)
		x.Epochs = [2]fragment.Epoch{before.Epoch, last.Epoch}
		beforeIsDropped := before.Epoch == 0 && last.First > max(l.Fork.Start(), 1)
		x.Inherited = inherited || beforeIsDropped
	}
	s.deleted.add(x)
	if x.Number > DeletedLogsMax {
		s.deleted.forget(x.Number - DeletedLogsMax)
	}
}

// put is Frozen.records for the deleted logs.
func (d *deletedLogs) put(put func(*fsmpb.Record) bool) {
	p := new(fsmpb.DeletedLog)
	record := &fsmpb.Record{Record: &fsmpb.Record_DeletedLog{DeletedLog: p}}
	for x := range ascend(d.byNumber) {
		*p = fsmpb.DeletedLog{
			Log: uint64(x.ID), Name: x.Name, EpochBefore: uint64(x.Epochs[0]), Epoch: uint64(x.Epochs[1]),
			Inherited: x.Inherited, TimeMicros: int64(x.Time),
		}
		if !put(record) {
			return
		}
	}
}

func (l *loader) deletedLog(p *fsmpb.DeletedLog) error {
	if err := l.enter(stageDeleted); err != nil {
		return err
	}
	l.s.deleted.add(&DeletedLog{
		ID:        fragment.LogID(p.GetLog()),
		Name:      p.GetName(),
		Epochs:    [2]fragment.Epoch{fragment.Epoch(p.GetEpochBefore()), fragment.Epoch(p.GetEpoch())},
		Inherited: p.GetInherited(),
		Time:      fragment.Micros(p.GetTimeMicros()),
	})
	return nil
}

func checkDeletedLogs(s *State) error {
	switch d := &s.deleted; {
	case d.forgotten > highestMax:
		return fmt.Errorf("%d deletions are forgotten, which is out of range", d.forgotten)
	case d.last() > 0 && s.cluster.Feature < LevelDeletedLogs:
		return fmt.Errorf("deletions are recorded at feature level %d", s.cluster.Feature)
	case d.byNumber.Len() > DeletedLogsMax:
		return fmt.Errorf("%d deletions are recorded, the limit is %d", d.byNumber.Len(), DeletedLogsMax)
	}
	for x := range ascend(s.deleted.byNumber) {
		if err := x.check(s); err != nil {
			return fmt.Errorf("deleted log %d: %w", x.ID, err)
		}
	}
	return nil
}

func (x *DeletedLog) check(s *State) error {
	switch {
	case x.ID == 0 || x.ID > s.highestLog:
		return fmt.Errorf("its id is not in [1, %d]", s.highestLog)
	case max(x.Epochs[0], x.Epochs[1]) > s.highestEpoch:
		return fmt.Errorf("one of its epochs %v is above %s", x.Epochs, s.highestEpoch)
	case x.Epochs[1] == 0 && (x.Epochs[0] != 0 || !x.Inherited):
		return errors.New("it has no last extent, and is not a log with only inherited entries")
	}
	return CheckLogName(x.Name)
}
