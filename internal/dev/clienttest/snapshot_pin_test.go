package clienttest

import (
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
)

// saveAfter lets time pass, and then saves a snapshot that trims the log.
func (d *database) saveAfter(interval time.Duration, letters string) {
	time.Sleep(interval)
	d.write(letters)
	d.save(wpd.SnapshotOptions{Keep: 1, Trim: true})
}

// Each load lasts for three snapshots, and two more follow before the first entry is read.
func TestRestoreSlowerThanTheSnapshotsCompletes(t *testing.T) {
	for name, c := range map[string]struct {
		interval time.Duration
		letters  string // between two snapshots
		loads    int
	}{
		"overtaken before its pin": {time.Second, "x", 2},
		"pinned in time":           {logservice.PinLease, "x", 1},
		"idle":                     {time.Second, "", 2},
	} {
		onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
			d.saveAfter(0, "a")
			var state string
			loads := 0
			load := func(s *wpd.Snapshot) error {
				loads++
				require.LessOrEqual(t, loads, c.loads, name)
				for range 3 {
					d.saveAfter(c.interval, c.letters)
				}
				data, err := io.ReadAll(s)
				state = string(data)
				return err
			}
			reader, err := d.log.Reader(d.ctx, wpd.Earliest, wpd.Restore(load), wpd.Follow())
			require.NoError(t, err)
			defer reader.Close()
			for range 2 {
				d.saveAfter(c.interval, "y")
			}
			for state != d.state {
				e, err := reader.Next(d.ctx)
				require.NoError(t, err)
				state += string(e.Data)
			}
			require.Equal(t, c.loads, loads, name)

			d.write("z")
			_, err = reader.Next(d.ctx)
			require.NoError(t, err)
			d.saveAfter(logservice.PinLease, "")
			require.Len(t, d.info().Snapshots, 1, "%s: a reader that has caught up pins nothing", name)
			require.EqualValues(t, len(d.state)+1, d.info().First, name)
		})
	}
}

func TestOpenSnapshotIsPinnedUntilClose(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDatabase(t, testcluster.New(t, 1).Client(), wpd.LogConfig{})
		d.saveAfter(0, "a")
		s, err := d.log.OpenSnapshot(d.ctx)
		require.NoError(t, err)
		d.saveAfter(time.Second, "b")
		d.saveAfter(2*logservice.PinLease, "b")
		var data strings.Builder
		_, err = s.WriteTo(&data)
		require.NoError(t, err)
		require.Equal(t, "a", data.String())
		require.NoError(t, s.Close())
		d.saveAfter(time.Minute, "c")
		require.Len(t, d.info().Snapshots, 1)
	})
}

func TestOldSnapshotIsNotPinned(t *testing.T) {
	bucket := "file://" + filepath.ToSlash(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		n, err := node.Open(t.Context(), node.Config{Bucket: bucket, Stateless: true})
		require.NoError(t, err)
		newDatabase(t, n.Client(), wpd.LogConfig{}).saveAfter(0, "a")
		require.NoError(t, n.Close())
		time.Sleep(logservice.PinAgeMax)

		n, err = node.Open(t.Context(), node.Config{Bucket: bucket, Stateless: true})
		require.NoError(t, err)
		defer func() { require.NoError(t, n.Close()) }()
		d := &database{t: t, ctx: t.Context(), state: "a"}
		d.log, err = n.Client().Log(d.ctx, "db")
		require.NoError(t, err)
		d.promote()
		s, err := d.log.OpenSnapshot(d.ctx)
		require.NoError(t, err)
		defer s.Close()
		d.saveAfter(2*logservice.PinInterval, "b")
		require.Len(t, d.info().Snapshots, 1)
	})
}
