package fsm

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// levelBackupTargets is the feature level at which the cluster remembers the last good backup to each target.
const levelBackupTargets uint64 = 7

// backupTargetsMax bounds the targets, each of which is a series of a metric.
const backupTargetsMax = 16

// BackupTargets returns the last good backup to each target, sorted by target. Beyond 16 targets, the
// oldest backup is forgotten. Below feature level 7 it returns only State.LastBackup.
func BackupTargets(s *State) []LastBackup {
	recordedBelowLevel := len(s.backupTargets) == 0 && s.lastBackup != LastBackup{}
	if recordedBelowLevel {
		return []LastBackup{s.lastBackup}
	}
	return slices.Clone(s.backupTargets)
}

// KeyCopies is BackupTargets for the copies of the key store. They are kept for their mount points, and count as no backup.
func KeyCopies(s *State) []LastBackup { return slices.Clone(s.keyCopies) }

// NewRecordKeyCopy is NewRecordBackup for KeyCopies.
func NewRecordKeyCopy(b LastBackup, now fragment.Micros) *fsmpb.Command {
	c := NewRecordBackup(b, now)
	c.GetRecordBackup().OfKeys = true
	return c
}

// NewForgetBackupTarget removes a target from BackupTargets and KeyCopies, if it is there. State.LastBackup is then
// the newest of the others.
func NewForgetBackupTarget(target string) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_ForgetBackupTarget{ForgetBackupTarget: &fsmpb.ForgetBackupTarget{Target: target}}}
}

// withBackup records b in all, which it may change.
func withBackup(all []LastBackup, b LastBackup, now fragment.Micros) []LastBackup {
	if i := slices.IndexFunc(all, func(old LastBackup) bool { return old.Target == b.Target }); i >= 0 {
		if b.replaces(all[i], now) {
			all[i] = b
		}
		return all
	}
	if len(all) >= backupTargetsMax {
		all = withoutTarget(all, slices.MinFunc(all, compareBackups).Target)
	}
	all = append(all, b)
	slices.SortFunc(all, func(a, b LastBackup) int { return cmp.Compare(a.Target, b.Target) })
	return all
}

func forgetBackupTarget(s *State, target string) {
	s.keyCopies = withoutTarget(KeyCopies(s), target)
	others := withoutTarget(BackupTargets(s), target)
	if len(others) == 0 {
		s.backupTargets = nil
		s.lastBackup = LastBackup{}
		return
	}
	s.backupTargets = others
	s.lastBackup = slices.MaxFunc(others, compareBackups)
}

func withoutTarget(all []LastBackup, target string) []LastBackup {
	return slices.DeleteFunc(all, func(b LastBackup) bool { return b.Target == target })
}

// compareBackups puts the older backup first.
func compareBackups(a, b LastBackup) int {
	return cmp.Or(cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Time, b.Time))
}
