package clienttest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// onTable runs a test with a log that is compacted by key.
func onTable(t *testing.T, test func(*testing.T, *database)) {
	onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
		require.NoError(t, d.log.Configure(d.ctx, func(c *wpd.LogConfig) { c.Compaction = forgetful }))
		require.NoError(t, d.log.ReleaseExclusive(d.ctx))
		test(t, d)
	})
}

func (d *database) saveAt(last wpd.LSN, state string, o wpd.SnapshotOptions) wpd.SnapshotInfo {
	d.t.Helper()
	info, err := d.log.SaveSnapshot(d.ctx, wpd.Through(last), strings.NewReader(state), o)
	require.NoError(d.t, err)
	return info
}

func TestNoSnapshotLiesBeforeAnExpiredTombstone(t *testing.T) {
	onTable(t, func(t *testing.T, d *database) {
		put(t, d.log, "a=1")
		overtaken := midway(func() {
			put(t, d.log, "a", "b=2")
			expireTombstones(t, d.client, d.log, 2)
		})
		for _, data := range []io.Reader{overtaken, strings.NewReader("late")} {
			_, err := d.log.SaveSnapshot(d.ctx, wpd.Through(1), data, wpd.SnapshotOptions{Keep: 1, Trim: true})
			require.ErrorAs(t, err, new(*wpd.TrimmedError))
			require.ErrorContains(t, err, "compaction by key")
			require.Equal(t, "2", restored(t, d.log))
		}

		keep := wpd.SnapshotOptions{Keep: 3}
		d.saveAt(2, "", keep)
		require.Equal(t, "[]2", restored(t, d.log))
		put(t, d.log, "b", "c=3")
		usable := d.saveAt(4, "", keep)
		newest := d.saveAt(5, "3", keep)
		expireTombstones(t, d.client, d.log, 4)
		require.Equal(t, []wpd.SnapshotInfo{usable, newest}, d.info().Snapshots)
		require.NoError(t, d.log.DeleteSnapshot(d.ctx, newest.ID))
		require.Equal(t, "[]3", restored(t, d.log))
	})
}

func TestRestoreMissesNoDeletion(t *testing.T) {
	onTable(t, func(t *testing.T, d *database) {
		put(t, d.log, "a=1")
		d.saveAt(1, "1", wpd.SnapshotOptions{})
		var newest wpd.SnapshotInfo
		var r replica
		reader, err := d.log.Reader(d.ctx, wpd.Earliest, wpd.Restore(func(s *wpd.Snapshot) error {
			err := r.load(s)
			if r.loads == 1 { // the snapshot is read, and the entries after it are not
				put(t, d.log, "a", "b=2")
				newest = d.saveAt(3, "2", wpd.SnapshotOptions{})
				put(t, d.log, "c=3")
				expireTombstones(t, d.client, d.log, 2)
			}
			return err
		}))
		require.NoError(t, err)
		defer reader.Close()
		e, err := reader.Next(d.ctx)
		require.NoError(t, err)
		require.Equal(t, "[2]3", r.state+string(e.Data))

		require.NoError(t, d.log.DeleteSnapshot(d.ctx, newest.ID))
		resumed, err := d.log.Reader(d.ctx, wpd.From(2), wpd.Restore(r.load))
		require.NoError(t, err)
		defer resumed.Close()
		for range 2 {
			_, err = resumed.Next(d.ctx)
			require.Equal(t, &wpd.MissedDeletionsError{LSN: 2, Tombstone: 2}, err)
		}
		require.Equal(t, "23", restored(t, d.log), "an empty state needs no tombstone")
		require.ErrorAs(t, new(replica).read(d.ctx, d.log, wpd.Earliest, wpd.To(2)), new(*wpd.ReplacedValuesError))

		d.saveAt(4, "23", wpd.SnapshotOptions{})
		_, err = resumed.Next(d.ctx)
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, "[23]", r.state)
	})
}

func TestCursorTakesNoRestore(t *testing.T) {
	onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
		_, err := d.log.CursorReader(d.ctx, "c", wpd.Earliest, wpd.Restore(new(replica).load))
		require.ErrorIs(t, err, wpd.ErrInvalid)
		_, err = d.log.Cursor(d.ctx, "c")
		require.ErrorIs(t, err, wpd.ErrNotFound)
	})
}

func TestTrimmedValueIsRestored(t *testing.T) {
	for _, trim := range []string{"before the open", "after the open", "without a snapshot"} {
		onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
			lsn, err := d.primary.AppendValue(d.ctx, bytes.NewReader(bytes.Repeat(twoChunks, 2)), nil)
			require.NoError(t, err)
			d.write("ab")
			var r replica
			reader, err := d.log.Reader(d.ctx, wpd.Earliest, wpd.LargeValues(), wpd.Restore(r.load))
			require.NoError(t, err)
			defer reader.Close()
			e, err := reader.Next(d.ctx)
			require.NoError(t, err)
			require.Equal(t, lsn, e.LSN)

			opened, err := d.log.OpenValue(d.ctx, lsn)
			require.NoError(t, err)
			defer opened.Close()
			if trim == "without a snapshot" {
				require.NoError(t, d.log.Trim(d.ctx, lsn+1))
			} else {
				d.saveAt(lsn, "value", wpd.SnapshotOptions{Keep: 1, Trim: true})
			}
			if trim == "after the open" {
				_, err = io.ReadAll(opened)
			} else {
				_, err = d.log.OpenValue(d.ctx, lsn)
			}
			require.ErrorAs(t, err, new(*wpd.TrimmedError), trim)

			e, err = reader.Next(d.ctx)
			if trim == "without a snapshot" {
				require.ErrorAs(t, err, new(*wpd.TrimmedError))
				return
			}
			require.NoError(t, err)
			require.Equal(t, "[value]a", r.state+string(e.Data), trim)

			_, err = d.log.OpenValue(d.ctx, lsn)
			require.Error(t, err)
			e, err = reader.Next(d.ctx)
			require.NoError(t, err)
			require.Equal(t, "b", string(e.Data))
			require.Equal(t, 1, r.loads, "a look at an earlier value restores nothing")
		})
	}
}

func TestDamagedSnapshotNamesARemedy(t *testing.T) {
	for remedy, o := range map[string]wpd.SnapshotOptions{
		"to restore from an older snapshot":        {Keep: 2, Trim: true},
		"to replay the log from LSN 1":             {},
		"the log is trimmed and has no older snap": {Keep: 1, Trim: true},
	} {
		bubble.Test(t, func(t *testing.T) {
			mem := blobtest.NewMem()
			start := func() *node.Node {
				n, err := node.Open(t.Context(), node.Config{Store: blobstore.New(mem, blobstore.Options{}), Stateless: true})
				require.NoError(t, err)
				return n
			}
			n := start()
			d := newDatabase(t, n.Client(), wpd.LogConfig{})
			d.write("a")
			d.save(o)
			d.write("b")
			damaged := d.saveAt(2, "the intact state", o)
			require.NoError(t, n.Close())
			for _, key := range mem.Keys("") {
				object, _ := mem.Object(key)
				mem.Put(key, bytes.ReplaceAll(object, []byte("the intact state"), []byte("the broken state")))
			}

			n = start()
			defer n.Close()
			log, err := n.Client().Log(d.ctx, "db")
			require.NoError(t, err)
			err = new(replica).read(d.ctx, log, wpd.Earliest)
			require.ErrorAs(t, err, new(*wpd.DataLossError))
			require.ErrorContains(t, err, fmt.Sprintf(`snapshot %d of log "db"`, damaged.ID))
			require.ErrorContains(t, err, remedy)
			require.NotContains(t, err.Error(), fmt.Sprintf("log %d", damaged.ID))
			if strings.Contains(err.Error(), "delete it") {
				require.NoError(t, log.DeleteSnapshot(d.ctx, damaged.ID))
				require.Contains(t, []string{"[a]b", "ab"}, restored(t, log))
			}
		})
	}
}

func TestFencedTrimOrSnapshotEndsTheWriter(t *testing.T) {
	onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
		d.write("a")
		old := d.primary
		_, err := old.SaveSnapshot(d.ctx, wpd.Through(1), iotest.ErrReader(&wpd.FencedError{}), wpd.SnapshotOptions{})
		require.Error(t, err)
		require.NoError(t, old.Err(), "that fence was another writer's")
		_, err = old.SaveSnapshot(d.ctx, wpd.Through(1), midway(d.promote), wpd.SnapshotOptions{})
		require.ErrorAs(t, err, new(*wpd.FencedError))
		require.ErrorAs(t, old.Err(), new(*wpd.FencedError))

		old = d.primary
		d.promote()
		require.ErrorAs(t, old.Trim(d.ctx, 2), new(*wpd.FencedError))
		require.ErrorAs(t, old.Err(), new(*wpd.FencedError))
	})
}

// A program that repeats Next after ErrUnavailable must get out of its loop when its context ends.
func TestEndedContextStopsARepeatedRestore(t *testing.T) {
	bucket := "file://" + filepath.ToSlash(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		primary, err := node.Open(t.Context(), node.Config{Bucket: bucket, Stateless: true})
		require.NoError(t, err)
		defer func() { require.NoError(t, primary.Close()) }()
		d := newDatabase(t, primary.Client(), wpd.LogConfig{})
		readOnly, err := node.Open(d.ctx, node.Config{Bucket: bucket, ReadOnly: true})
		require.NoError(t, err)
		defer func() { require.NoError(t, readOnly.Close()) }()
		log, err := readOnly.Client().Log(d.ctx, "db")
		require.NoError(t, err)

		diskFull := errors.New("disk full")
		loadErr := diskFull
		var r replica
		follower, err := log.Reader(d.ctx, wpd.From(1), wpd.Follow(), wpd.Linearizable(), wpd.Restore(func(s *wpd.Snapshot) error {
			if loadErr != nil {
				return loadErr
			}
			return r.load(s)
		}))
		require.NoError(t, err)
		defer follower.Close()
		d.write("ab")
		d.save(wpd.SnapshotOptions{Keep: 1, Trim: true})
		d.write("c")
		_, err = log.Tail(d.ctx, wpd.Linearizable()) // the instance learns of the trim
		require.NoError(t, err)
		_, err = follower.Next(d.ctx)
		require.ErrorIs(t, err, diskFull)

		loadErr = nil
		ended, cancel := context.WithCancel(d.ctx)
		cancel()
		for range 20 { // a call with an ended context may fail at any of its steps
			_, err = follower.Next(ended)
			require.ErrorIs(t, err, context.Canceled)
			require.NotErrorIs(t, err, wpd.ErrUnavailable)
		}

		e, err := follower.Next(d.ctx)
		require.NoError(t, err)
		require.Equal(t, "[ab]c", r.state+string(e.Data))
	})
}
