package main

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func TestKeyBackupRefusesAnUnmountedVolume(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		status, err := w.node.Status(t.Context())
		require.NoError(t, err)
		require.NoError(t, w.node.RecordBackup(t.Context(), &adminv1.RecordBackupRequest{ClusterId: status.GetClusterId(), Backup: &adminv1.LastBackup{
			TimeMicros: time.Now().UnixMicro(), Incarnation: status.GetIncarnation(),
			Target: connect.FileURL(w.path("disk/copy")), MountPoint: w.path("disk"),
		}}))
		require.Contains(t, w.server.Fails(exit.Usage, "key", "backup", "--to", w.path("disk/keys")), "is not mounted")
		require.Contains(t, w.server.Fails(exit.Usage, "backup", "--to", w.path("disk/copy")), "is not mounted")
		require.NoDirExists(t, w.path("disk"))

		w.server.OK("backup", "forget", w.path("disk/copy"))
		w.server.OK("key", "backup", "--to", w.path("disk/keys"))
	})
}

func TestKeyBackupFailsIfItsServerDoesNotAnswer(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		require.NoError(t, w.node.Close())
		require.Contains(t, w.with(w.server, "keys", "old.key").Fails(exit.Unknown, "key", "backup", "--to", w.path("copy")), "was not compared")
		require.DirExists(t, w.path("copy"))
	})
}

func TestKeyBackupRemembersItsVolume(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		mounted, err := os.MkdirTemp("/dev/shm", "keys")
		require.NoError(t, err)
		defer func() { require.NoError(t, os.RemoveAll(mounted)) }()
		w.server.OK("key", "backup", "--to", mounted)
		status, err := w.node.Status(t.Context())
		require.NoError(t, err)
		require.Empty(t, status.GetBackupTargets())
		require.Len(t, status.GetKeyCopies(), 1)
		copied := status.GetKeyCopies()[0]
		require.Contains(t, copied.GetMountPoint(), "/dev")

		// A test cannot unmount, so it records the same for a volume that is absent.
		copied.Target = connect.FileURL(w.path("disk/keys"))
		copied.MountPoint = w.path("disk")
		require.NoError(t, w.node.RecordBackup(t.Context(), &adminv1.RecordBackupRequest{ClusterId: status.GetClusterId(), Backup: copied, OfKeys: true}))
		require.Contains(t, w.server.Fails(exit.Usage, "key", "backup", "--to", w.path("disk/keys")), "is not mounted")
		require.NoDirExists(t, w.path("disk"))

		w.server.OK("backup", "forget", w.path("disk/keys"))
		w.server.OK("key", "backup", "--to", w.path("disk/keys"))
	})
}
