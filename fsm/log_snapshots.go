package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

// A log's snapshot is a program's state as of an LSN. Its bytes are the entries of a data log: an
// internal log that BeginSnapshot creates. The snapshot is unfinished until CommitSnapshot puts it
// into Log.Snapshots. Forks share a data log, and it is deleted with its last reference.

// Limits of a log's snapshots; see limits.go for what it takes to change them.
const (
	snapshotsMax           = 8
	unfinishedSnapshotsMax = 4
)

// SnapshotPrefix begins the names of data logs. The rest of a name is LOG/GENERATION/ID: the log that
// the snapshot was begun for, the generation of its exclusive writer or 0, and the data log's own id.
const SnapshotPrefix = InternalPrefix + "snapshot/"

// LogSnapshot is a committed snapshot of a log.
type LogSnapshot struct {
	Data     fragment.LogID
	Key      fragment.KeyID // of the data log
	Next     fragment.LSN   // the first LSN that the snapshot does not include
	KeepFrom fragment.LSN   // the first LSN that reading on from the snapshot needs; at most Next
	Bytes    uint64
	Chunks   uint64
	Checksum uint32 // CRC32C of the bytes
	Time     fragment.Micros
	// PinnedUntil is the time before which no new snapshot replaces this one; 0: it was never pinned.
	PinnedUntil fragment.Micros
	// Metadata is the program's own, and may be any bytes. It is not encrypted.
	Metadata string
}

func snapshotsOf(id fragment.LogID) string { return fmt.Sprintf("%s%d/", SnapshotPrefix, id) }

// SnapshotOwner returns the log that a data log was created for. It is false for any other name.
func SnapshotOwner(name string) (fragment.LogID, bool) {
	rest, ok := strings.CutPrefix(name, SnapshotPrefix)
	if !ok {
		return 0, false
	}
	owner, _, _ := strings.Cut(rest, "/")
	id, err := strconv.ParseUint(owner, 10, 64)
	return fragment.LogID(id), err == nil
}

// SnapshotUsers yields the logs that have a committed snapshot with that data log, the oldest first.
func (s *State) SnapshotUsers(data fragment.LogID) iter.Seq[*Log] {
	return s.users(SnapshotPrefix, data)
}

// SnapshotUser returns the first of SnapshotUsers; nil if there is none.
func (s *State) SnapshotUser(data fragment.LogID) *Log { return firstLog(s.SnapshotUsers(data)) }

// TrimLimit returns the hold that no trim and no cleaning may pass. The newest snapshot counts as
// one, because a program needs all entries after it.
func (l *Log) TrimLimit() (api.Hold, bool) {
	h, held := l.LowestHold()
	if from := l.newestSnapshot().KeepFrom; from != 0 && (!held || from < h.From) {
		return api.Hold{Name: api.SnapshotHold, From: from}, true
	}
	return h, held
}

// newestSnapshot returns the zero value if the log has none.
func (l *Log) newestSnapshot() LogSnapshot {
	if len(l.Snapshots) == 0 {
		return LogSnapshot{}
	}
	return l.Snapshots[len(l.Snapshots)-1]
}

// lowestBoundary returns the lowest Next of a snapshot that a program can read on from. An earlier one
// lacks entries that are trimmed, or may have keys whose tombstones cleaning has removed.
func (l *Log) lowestBoundary() fragment.LSN {
	return max(l.Start(), l.CleanedPart().Dropped+1)
}

// snapshotsBetween returns the snapshots that need no entry before from, and include none from to on.
func (l *Log) snapshotsBetween(from, to fragment.LSN) (some []LogSnapshot) {
	for _, x := range l.Snapshots {
		if from <= x.KeepFrom && x.Next <= to {
			some = append(some, x)
		}
	}
	return some
}

// usableSnapshots returns the snapshots that a program can read on from.
func (l *Log) usableSnapshots() (usable []LogSnapshot) {
	for _, x := range l.Snapshots {
		if l.Start() <= x.KeepFrom && l.lowestBoundary() <= x.Next {
			usable = append(usable, x)
		}
	}
	return usable
}

// NewBeginSnapshot creates the data log of a snapshot that includes the entries before next; Result.Log is
// the data log. A generation other than 0 must be the log's. If the log has too many unfinished snapshots,
// the oldest is deleted. Refused with *StaleError ("generation", "newest snapshot"), *RangeError, *NotFoundError.
func NewBeginSnapshot(id fragment.LogID, g fragment.Generation, next fragment.LSN, now fragment.Micros) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_BeginSnapshot{BeginSnapshot: &fsmpb.BeginSnapshot{
		Log: uint64(id), Generation: uint64(g), Next: uint64(next), TimeMicros: int64(now),
	}}}
}

// NewCommitSnapshot makes x the log's newest snapshot, and leaves the log keep of them and the pinned ones. With trim,
// it trims the entries that none of those needs, as far as holds allow. The proposer vouches that the data log
// and the entries before x.Next are in the bucket. Result.Log is the log. Repeating it is no change.
// Refused as NewBeginSnapshot is, and with *InvalidError, *QuotaError.
func NewCommitSnapshot(id fragment.LogID, g fragment.Generation, x LogSnapshot, keep uint32, trim bool) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_CommitSnapshot{CommitSnapshot: &fsmpb.CommitSnapshot{
		Log: uint64(id), Generation: uint64(g), Snapshot: x.proto(), Keep: keep, Trim: trim,
	}}}
}

// NewAbortSnapshot deletes an unfinished snapshot of a log. It is no change if the snapshot is committed or gone.
// Refused with *NotFoundError if the log is gone.
func NewAbortSnapshot(id, data fragment.LogID) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_AbortSnapshot{AbortSnapshot: &fsmpb.DeleteSnapshot{Log: uint64(id), Data: uint64(data)}}}
}

// NewDeleteSnapshot takes a committed snapshot from a log. Refused with *NotFoundError, whose What is "snapshot" or "log".
func NewDeleteSnapshot(id, data fragment.LogID) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_DeleteSnapshot{DeleteSnapshot: &fsmpb.DeleteSnapshot{Log: uint64(id), Data: uint64(data)}}}
}

// checkGeneration refuses a command of an exclusive writer that is fenced. 0 is no writer's.
func (l *Log) checkGeneration(g uint64) error {
	if g != 0 && g != uint64(l.Generation) {
		return &StaleError{What: "generation", Of: l.of(), Have: uint64(l.Generation), Want: g}
	}
	return nil
}

// checkNewSnapshot says whether the log may get a snapshot of the entries before next.
func (l *Log) checkNewSnapshot(g uint64, next fragment.LSN) error {
	if err := l.checkGeneration(g); err != nil {
		return err
	}
	switch newest := l.newestSnapshot().Next; {
	case Internal(l.Name):
		return &InvalidError{Field: "log", Reason: fmt.Sprintf("%q is internal, and has no snapshots", l.Name)}
	case next < newest:
		return &StaleError{What: "newest snapshot", Of: l.of(), Have: uint64(newest), Want: uint64(next)}
	case next < l.lowestBoundary() || next > l.endMax():
		return &RangeError{What: "snapshot", Of: l.of(), Value: uint64(next), From: uint64(l.lowestBoundary()), To: uint64(l.endMax()) + 1}
	}
	return nil
}

func (s *State) beginSnapshot(c *fsmpb.BeginSnapshot) (Result, error) {
	l, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	if err := l.checkNewSnapshot(c.GetGeneration(), fragment.LSN(c.GetNext())); err != nil {
		return Result{}, err
	}
	others := s.unfinishedSnapshots(snapshotsOf(l.ID))
	name := fmt.Sprintf("%s%d/%d", snapshotsOf(l.ID), c.GetGeneration(), s.highestLog+1)
	config := LogConfig{EntryBytesMax: EntryBytesMaxDefault, Zone: l.Config.Zone, Key: l.Config.Key}
	r, err := s.createLog(NewCreateInternalLog(name, config, fragment.Micros(c.GetTimeMicros())).GetCreateLog())
	if err != nil {
		return Result{}, err
	}
	// A refusal instead would make a program that has crashed a few times wait for their expiry.
	if len(others) >= unfinishedSnapshotsMax {
		s.dropLog(slices.MinFunc(others, func(a, b *Log) int { return cmp.Compare(a.ID, b.ID) }))
	}
	return r, nil
}

func (s *State) commitSnapshot(c *fsmpb.CommitSnapshot) (Result, error) {
	old, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	x := logSnapshotOf(c.GetSnapshot())
	if old.findSnapshot(x.Data) >= 0 {
		return Result{Log: old}, nil
	}
	if err := old.checkNewSnapshot(c.GetGeneration(), x.Next); err != nil {
		return Result{}, err
	}
	if err := x.checkMetadata(); err != nil {
		return Result{}, err
	}
	keep := int(min(c.GetKeep(), snapshotsMax+1))
	if keep < 1 || keep > snapshotsMax {
		return Result{}, &InvalidError{Field: "snapshots to keep", Reason: fmt.Sprintf("%d is outside of [1, %d]", c.GetKeep(), snapshotsMax)}
	}
	data, ok := s.unfinishedSnapshot(old.ID, x.Data)
	if !ok {
		return Result{}, &InvalidError{Field: "snapshot", Reason: fmt.Sprintf("log %q has no unfinished snapshot %d: it was aborted, or has expired", old.Name, x.Data)}
	}
	x.Key = data.Config.Key
	x.KeepFrom = min(max(x.KeepFrom, old.Start()), old.allowedTrimPoint(x.Next))
	all := append(old.snapshotsBetween(0, x.Next-1), x) // it replaces one at the same LSN
	next := *old
	next.Snapshots = old.withPinnedSnapshots(all[max(len(all)-keep, 0):])
	if err := checkSnapshotMetadata(s, old, &next); err != nil {
		return Result{}, err
	}
	if c.GetTrim() {
		before := x.KeepFrom
		for _, kept := range next.Snapshots {
			before = min(before, kept.KeepFrom)
		}
		if h, held := old.LowestHold(); held {
			before = min(before, old.allowedTrimPoint(h.From))
		}
		next = *next.trimmed(before)
	}
	return Result{Log: s.putTrimmed(old, &next)}, nil
}

func (s *State) abortSnapshot(c *fsmpb.DeleteSnapshot) (Result, error) {
	l, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	if data, ok := s.unfinishedSnapshot(l.ID, fragment.LogID(c.GetData())); ok {
		s.dropLog(data)
	}
	return Result{}, nil
}

func (s *State) deleteSnapshot(c *fsmpb.DeleteSnapshot) (Result, error) {
	old, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	i := old.findSnapshot(fragment.LogID(c.GetData()))
	if i < 0 {
		return Result{}, &NotFoundError{What: "snapshot", Key: fmt.Sprintf("%d of log %q", c.GetData(), old.Name)}
	}
	next := *old
	next.Snapshots = slices.Concat(old.Snapshots[:i], old.Snapshots[i+1:])
	s.putTrimmed(old, &next)
	return Result{}, nil
}

// findSnapshot returns the index of the snapshot with that data log, or -1.
func (l *Log) findSnapshot(data fragment.LogID) int {
	return slices.IndexFunc(l.Snapshots, func(x LogSnapshot) bool { return x.Data == data })
}

// putTrimmed puts next, a changed copy of old, in its place. It takes from next the snapshots that
// a program cannot read on from, and deletes the internal logs that no log needs any more.
func (s *State) putTrimmed(old, next *Log) *Log {
	losesInherited := old.Start() < min(next.Start(), old.Fork.Start())
	if losesInherited && old.InheritedFrom == 0 && s.cluster.Feature >= LevelDeletedLogs {
		next.InheritedFrom = old.Start()
	}
	next.Snapshots = next.usableSnapshots()
	next.ValueSpans = spansFrom(next.ValueSpans, next.Start())
	s.putLog(next)
	s.dropUnusedBase(old.Base.ID())
	s.dropUnusedSnapshots(old)
	return next
}

// dropUnusedSnapshots deletes the data logs that old had, and no log has now.
func (s *State) dropUnusedSnapshots(old *Log) {
	for _, x := range old.Snapshots {
		if data, ok := s.Log(x.Data); ok && !s.InUse(x.Data) {
			s.dropLog(data)
		}
	}
}

// dropSnapshots deletes the snapshots of a deleted log, unless a fork has them.
func (s *State) dropSnapshots(deleted *Log) {
	s.dropUnusedSnapshots(deleted)
	s.dropUnfinishedSnapshots(snapshotsOf(deleted.ID))
}

// dropFencedSnapshots deletes the unfinished snapshots of the exclusive writer of old, who was just fenced.
func (s *State) dropFencedSnapshots(old *Log) {
	if old.Generation != 0 {
		s.dropUnfinishedSnapshots(fmt.Sprintf("%s%d/", snapshotsOf(old.ID), old.Generation))
	}
}

func (s *State) dropUnfinishedSnapshots(prefix string) {
	for _, data := range s.unfinishedSnapshots(prefix) {
		s.dropLog(data)
	}
}

// unfinishedSnapshots returns the data logs whose names have a prefix, and that are not committed.
func (s *State) unfinishedSnapshots(prefix string) (all []*Log) {
	for data := range s.Logs(prefix) {
		if !s.InUse(data.ID) {
			all = append(all, data)
		}
	}
	return all
}

// unfinishedSnapshot returns a data log if it was created for that log, and is not committed.
func (s *State) unfinishedSnapshot(log, id fragment.LogID) (*Log, bool) {
	data, ok := s.Log(id)
	if !ok || !strings.HasPrefix(data.Name, snapshotsOf(log)) || s.InUse(id) {
		return nil, false
	}
	return data, true
}

// checkForkSnapshot refuses a fork that would have neither the log's first entries nor a snapshot of them.
func (l *Log) checkForkSnapshot(at fragment.LSN) error {
	if l.Start() == 1 || len(l.Snapshots) == 0 || l.Snapshots[0].Next <= at {
		return nil
	}
	return &InvalidError{Field: "fork", Reason: fmt.Sprintf(
		"log %q is trimmed, and has no snapshot that a fork at LSN %d could start from: fork it at LSN %d or later", l.Name, at, l.Snapshots[0].Next)}
}

// checkSnapshots does not demand that the data logs exist. A recovery may not find one, and readers then report the loss.
func (l *Log) checkSnapshots() error {
	if n := len(l.Snapshots); n > snapshotsMax+pinnedSnapshotsMax {
		return fmt.Errorf("it has %d snapshots, the limit is %d", n, snapshotsMax+pinnedSnapshotsMax)
	}
	lowest := l.Start()
	for _, x := range l.Snapshots {
		inOrder := lowest <= x.Next && x.Next <= lsnMax
		readable := l.Start() <= x.KeepFrom && x.KeepFrom <= x.Next
		if x.Data == 0 || !inOrder || !readable {
			return errors.New("its snapshots are out of order, or below its trim point")
		}
		if err := x.checkMetadata(); err != nil {
			return err
		}
		lowest = x.Next + 1
		if x.PinnedUntil != 0 { // it may have outlasted its replacement at the same LSN
			lowest = x.Next
		}
	}
	return nil
}

func (x LogSnapshot) proto() *fsmpb.LogSnapshot {
	return &fsmpb.LogSnapshot{
		Data: uint64(x.Data), KeyId: keyProto(x.Key), Next: uint64(x.Next), KeepFrom: uint64(x.KeepFrom),
		Bytes: x.Bytes, Chunks: x.Chunks, Checksum: x.Checksum, TimeMicros: int64(x.Time), PinnedUntilMicros: int64(x.PinnedUntil),
		Metadata: []byte(x.Metadata),
	}
}

func logSnapshotOf(p *fsmpb.LogSnapshot) LogSnapshot {
	return LogSnapshot{
		Data: fragment.LogID(p.GetData()), Key: keyOf(p.GetKeyId()), Next: fragment.LSN(p.GetNext()), KeepFrom: fragment.LSN(p.GetKeepFrom()),
		Bytes: p.GetBytes(), Chunks: p.GetChunks(), Checksum: p.GetChecksum(), Time: fragment.Micros(p.GetTimeMicros()),
		PinnedUntil: fragment.Micros(p.GetPinnedUntilMicros()), Metadata: string(p.GetMetadata()),
	}
}

func (l *loader) logSnapshot(p *fsmpb.LogSnapshot) error {
	if l.log == nil {
		return errOrder
	}
	l.log.Snapshots = append(l.log.Snapshots, logSnapshotOf(p))
	return nil
}

func logSnapshotsProto(all []LogSnapshot) (p []*fsmpb.LogSnapshot) {
	for _, x := range all {
		p = append(p, x.proto())
	}
	return p
}

func logSnapshotsOf(p []*fsmpb.LogSnapshot) (all []LogSnapshot) {
	for _, x := range p {
		all = append(all, logSnapshotOf(x))
	}
	return all
}
