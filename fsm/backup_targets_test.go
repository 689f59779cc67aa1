package fsm

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestBackupTargets(t *testing.T) {
	r := newRecovering(t, 6)
	record := func(target string, time fragment.Micros) LastBackup {
		b := LastBackup{Time: time, Target: target, Incarnation: 1}
		r.do(NewRecordBackup(b, 1000))
		return b
	}
	record("s3://retired", 90)
	b := record("s3://b", 100)
	require.Equal(t, []LastBackup{b}, BackupTargets(r.State))

	r.do(NewRegisterBoot(Node{Identity: "n", Name: "n", Boot: 2, Feature: levelBackupTargets}))
	r.do(NewSetFeature(6, levelBackupTargets))
	record("s3://a", 110)
	frozen := r.Freeze()
	a := record("s3://a", 120)
	record("s3://a", 115) // a slow run ends after a newer one
	require.Equal(t, []LastBackup{a, b}, BackupTargets(r.State))
	require.EqualValues(t, 110, BackupTargets(frozen.s)[0].Time)

	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/backup_targets.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	r.State, err = Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	require.Equal(t, []LastBackup{a, b}, BackupTargets(r.State))

	r.do(NewForgetBackupTarget("s3://unknown"))
	require.Equal(t, a, r.LastBackup())
	r.do(NewForgetBackupTarget("s3://a"))
	require.Equal(t, b, r.LastBackup())
	r.do(NewForgetBackupTarget("s3://b"))
	require.Zero(t, r.LastBackup())
	require.Empty(t, BackupTargets(r.State))

	oldest := record("s3://oldest", 200)
	for i := range backupTargetsMax {
		require.Contains(t, BackupTargets(r.State), oldest)
		record(fmt.Sprint("s3://", i), 300)
	}
	require.NotContains(t, BackupTargets(r.State), oldest)
	r.recover()
	require.Len(t, BackupTargets(r.State), backupTargetsMax)
}

func TestBackupDetailsNeedLevel9(t *testing.T) {
	b := LastBackup{Time: 100, Target: "file:///mnt/disk/copy", Incarnation: 1, MountPoint: "/mnt/disk", Keep: time.Hour}
	require.Equal(t, &LevelError{Need: 9, Have: 8}, newRecovering(t, 8).Proposable(NewRecordBackup(b, 1000)))

	r := newRecovering(t, levelBackupDetails)
	r.do(NewRecordBackup(b, 1000))
	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/backup_details.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	restored, err := Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	require.Equal(t, []LastBackup{b}, BackupTargets(restored))
}

func TestKeyCopiesCountAsNoBackup(t *testing.T) {
	b := LastBackup{Time: 100, Target: "file:///mnt/disk/keys", Incarnation: 1, MountPoint: "/mnt/disk"}
	require.Equal(t, &LevelError{Need: 9, Have: 8}, newRecovering(t, 8).Proposable(NewRecordKeyCopy(LastBackup{}, 0)))

	r := newRecovering(t, levelBackupDetails)
	r.do(NewRecordKeyCopy(b, 1000))
	require.Zero(t, r.LastBackup())
	require.Empty(t, BackupTargets(r.State))
	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/key_copies.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	restored, err := Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	require.Equal(t, []LastBackup{b}, KeyCopies(restored))

	r.do(NewForgetBackupTarget(b.Target))
	require.Empty(t, KeyCopies(r.State))
}
