package fsm

import (
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// levelBackupDetails is the feature level of LastBackup.MountPoint, LastBackup.Keep and KeyCopies.
const levelBackupDetails uint64 = 9

// BackupTargetBytesMax bounds LastBackup.Target and LastBackup.MountPoint.
const BackupTargetBytesMax = 512

// LastBackup is the newest backup that was committed without damage or missing entries.
// It is zero if the cluster knows of none.
type LastBackup struct {
	Time   fragment.Micros // the backup holds all that was acknowledged before
	Target string          // URL without secrets; may be empty
	// Incarnation is the one that was backed up. A recovery keeps the record, so that the
	// alert fires if the backups do not resume.
	Incarnation uint64
	// MountPoint is where the volume of a directory was mounted. It is empty for the root file system.
	MountPoint string
	// Keep is the period that was chosen for the copy, if any. The next copy at the target takes it.
	Keep time.Duration
}

// LastBackup returns the cluster's last good backup.
func (s *State) LastBackup() LastBackup { return s.lastBackup }

// NewRecordBackup sets LastBackup, unless that is newer. now is the proposer's time. No record
// stays ahead of it, because a time from a wrong clock would hide that backups have stopped.
// Refused with *StaleError for another incarnation, and *InvalidError.
func NewRecordBackup(b LastBackup, now fragment.Micros) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_RecordBackup{RecordBackup: &fsmpb.RecordBackup{Backup: b.proto(), NowMicros: int64(now)}}}
}

func (s *State) recordBackup(c *fsmpb.RecordBackup) error {
	now := fragment.Micros(c.GetNowMicros())
	b := lastBackupOf(c.GetBackup())
	b.Time = min(b.Time, now)
	if b.Incarnation != s.cluster.Incarnation {
		return &StaleError{What: "incarnation", Of: "the cluster", Have: s.cluster.Incarnation, Want: b.Incarnation}
	}
	if err := b.check(); err != nil {
		return err
	}
	if c.GetOfKeys() {
		s.keyCopies = withBackup(KeyCopies(s), b, now)
		return nil
	}
	if s.Require(levelBackupTargets) == nil {
		s.backupTargets = withBackup(BackupTargets(s), b, now)
	}
	if b.replaces(s.lastBackup, now) {
		s.lastBackup = b
	}
	return nil
}

// replaces is false for a slow run that ends after a newer one.
func (b LastBackup) replaces(old LastBackup, now fragment.Micros) bool {
	keepOld := old.Incarnation == b.Incarnation && b.Time < old.Time && old.Time <= now
	return !keepOld
}

func (b LastBackup) check() error {
	switch {
	case b.Time <= 0:
		return &InvalidError{Field: "time of the backup", Reason: "is not after 1970"}
	case len(b.Target) > BackupTargetBytesMax || !utf8.ValidString(b.Target):
		return &InvalidError{Field: "target of the backup", Reason: fmt.Sprintf("is not UTF-8 of at most %d bytes", BackupTargetBytesMax)}
	case len(b.MountPoint) > BackupTargetBytesMax || !utf8.ValidString(b.MountPoint):
		return &InvalidError{Field: "mount point of the backup", Reason: fmt.Sprintf("is not UTF-8 of at most %d bytes", BackupTargetBytesMax)}
	case b.Keep < 0:
		return &InvalidError{Field: "period of the backup", Reason: "is negative"}
	}
	return nil
}

func (b LastBackup) proto() *fsmpb.LastBackup {
	if b == (LastBackup{}) {
		return nil
	}
	return &fsmpb.LastBackup{
		TimeMicros: int64(b.Time), Target: b.Target, Incarnation: b.Incarnation,
		MountPoint: b.MountPoint, KeepMicros: b.Keep.Microseconds(),
	}
}

func lastBackupOf(p *fsmpb.LastBackup) LastBackup {
	return LastBackup{
		Time: fragment.Micros(p.GetTimeMicros()), Target: p.GetTarget(), Incarnation: p.GetIncarnation(),
		MountPoint: p.GetMountPoint(), Keep: time.Duration(p.GetKeepMicros()) * time.Microsecond,
	}
}
