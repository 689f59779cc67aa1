package clienttest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// database is a log with a primary. Its state is its entries, joined.
type database struct {
	t       *testing.T
	ctx     context.Context
	client  *wpd.Client
	log     *wpd.Log
	primary *wpd.Writer
	state   string
}

func newDatabase(t *testing.T, client *wpd.Client, config wpd.LogConfig) *database {
	d := &database{t: t, ctx: t.Context(), client: client}
	var err error
	d.log, err = client.Create(d.ctx, "db", config)
	require.NoError(t, err)
	d.promote()
	return d
}

// onNode runs a test on fake time, with a database on an embedded node.
func onNode(t *testing.T, config node.Config, test func(*testing.T, *node.Node, *database)) {
	bubble.Test(t, func(t *testing.T) {
		config.Bucket = "mem://"
		n, err := node.Open(t.Context(), config)
		require.NoError(t, err)
		defer func() { require.NoError(t, n.Close()) }()
		test(t, n, newDatabase(t, n.Client(), wpd.LogConfig{}))
	})
}

func (d *database) promote() {
	var err error
	d.primary, err = d.log.Writer(d.ctx, wpd.Exclusive())
	require.NoError(d.t, err)
}

// write appends an entry for each letter.
func (d *database) write(letters string) {
	for _, letter := range letters {
		_, err := d.primary.Append(d.ctx, []byte{byte(letter)})
		require.NoError(d.t, err)
	}
	d.state += letters
}

func (d *database) save(o wpd.SnapshotOptions) wpd.SnapshotInfo {
	d.t.Helper()
	info, err := d.primary.SaveSnapshot(d.ctx, wpd.Through(wpd.LSN(len(d.state))), strings.NewReader(d.state), o)
	require.NoError(d.t, err)
	return info
}

func (d *database) info() wpd.LogInfo {
	info, err := d.log.Info(d.ctx)
	require.NoError(d.t, err)
	return info
}

// liveBytes returns what the bucket holds of the log and its snapshots, after a cycle of garbage collection.
func (d *database) liveBytes() int {
	_, err := d.client.Service().RunGC(d.ctx, logservice.EmptyingCycle)
	require.NoError(d.t, err)
	usage, err := d.client.Usage(d.ctx, "")
	require.NoError(d.t, err)
	require.Len(d.t, usage.Logs, 1)
	require.Equal(d.t, usage.LiveBytes, usage.Logs[0].LiveBytes)
	require.Less(d.t, usage.Bytes, usage.LiveBytes+100<<10)
	return int(usage.LiveBytes)
}

// replica builds a database's state. It shows a snapshot in brackets.
type replica struct {
	state    string
	loads    int
	whenLoad func() // runs once, after a snapshot was opened
}

func (r *replica) load(s *wpd.Snapshot) error {
	r.loads++
	if f := r.whenLoad; f != nil {
		r.whenLoad = nil
		f()
	}
	data, err := io.ReadAll(s)
	if err != nil {
		return errors.New("a decoder that hides the cause")
	}
	r.state = "[" + string(data) + "]"
	return s.Close()
}

func (r *replica) read(ctx context.Context, log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) error {
	for e, err := range log.Read(ctx, from, append(opts, wpd.Restore(r.load), wpd.Linearizable())...) {
		if err != nil {
			return err
		}
		r.state += string(e.Data)
	}
	return nil
}

func restored(t *testing.T, log *wpd.Log, opts ...wpd.ReadOption) string {
	t.Helper()
	var r replica
	require.NoError(t, r.read(t.Context(), log, wpd.Earliest, opts...))
	return r.state
}

// twoChunks is a state that is a little larger than a chunk, and does not compress.
var twoChunks = func() []byte {
	data := make([]byte, 700<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	return data
}()

// midway is twoChunks, and runs f before the last byte.
func midway(f func()) io.Reader {
	last := len(twoChunks) - 1
	return io.MultiReader(bytes.NewReader(twoChunks[:last]), pause(f), bytes.NewReader(twoChunks[last:]))
}

type pause func()

func (f pause) Read([]byte) (int, error) {
	time.Sleep(time.Second) // fake time passes once the chunks so far are stored
	f()
	return 0, io.EOF
}

func TestSnapshotAndRestore(t *testing.T) {
	onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
		_, err := d.log.OpenSnapshot(d.ctx)
		require.ErrorIs(t, err, wpd.ErrNotFound)
		require.Empty(t, restored(t, d.log))
		empty := d.save(wpd.SnapshotOptions{Keep: 1, Trim: true})
		require.Equal(t, wpd.SnapshotInfo{Next: 1, KeepFrom: 1, ID: empty.ID, Time: empty.Time}, empty)
		require.Equal(t, "[]", restored(t, d.log))

		d.write("ab")
		older := d.save(wpd.SnapshotOptions{})
		d.write("cd")
		newer := d.save(wpd.SnapshotOptions{Keep: 2, Trim: true, Codec: wpd.CodecZstd})
		d.write("e")
		require.Equal(t, []wpd.SnapshotInfo{older, newer}, d.info().Snapshots)
		require.EqualValues(t, 3, d.info().First)
		require.Equal(t, "[abcd]e", restored(t, d.log))
		require.Equal(t, "[ab]c", restored(t, d.log, wpd.To(4)))
		for from, want := range map[wpd.LSN]string{2: "[abcd]e", 3: "cde"} {
			var r replica
			require.NoError(t, r.read(d.ctx, d.log, wpd.From(from)))
			require.Equal(t, want, r.state)
		}
		require.ErrorIs(t, new(replica).read(d.ctx, d.log, wpd.Last(1)), wpd.ErrInvalid)
		_, err = d.log.Reader(d.ctx, wpd.Earliest, wpd.Restore(func(*wpd.Snapshot) error { return io.EOF }))
		require.ErrorContains(t, err, "load snapshot")
		require.NotErrorIs(t, err, io.EOF)

		require.ErrorContains(t, d.primary.Trim(d.ctx, 6), "newest snapshot")
		require.NoError(t, d.primary.Trim(d.ctx, 4))
		require.Equal(t, []wpd.SnapshotInfo{newer}, d.info().Snapshots)
		require.NoError(t, d.log.DeleteSnapshot(d.ctx, newer.ID))
		require.Equal(t, &wpd.TrimmedError{LSN: 1, First: 4}, new(replica).read(d.ctx, d.log, wpd.Earliest))
	})
}

func TestTrimKeepsTwoSnapshotsByDefault(t *testing.T) {
	onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
		var saved []wpd.SnapshotInfo
		for _, entries := range []string{"ab", "cd", "ef"} {
			d.write(entries)
			saved = append(saved, d.save(wpd.SnapshotOptions{Trim: true}))
		}
		require.Equal(t, saved[1:], d.info().Snapshots)
		require.NoError(t, d.log.DeleteSnapshot(d.ctx, saved[2].ID))
		require.Equal(t, "[abcd]ef", restored(t, d.log))
	})
}

func TestRefusedSnapshotReadsNoData(t *testing.T) {
	onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
		save := func(w *wpd.Writer, at wpd.Boundary, keep int) error {
			_, err := w.SaveSnapshot(d.ctx, at, pause(func() { t.Error("the data was read") }), wpd.SnapshotOptions{Keep: keep})
			return err
		}
		d.write("abc")
		require.NoError(t, d.primary.Trim(d.ctx, 2))
		require.ErrorAs(t, d.primary.Trim(d.ctx, 5), new(*wpd.BeyondTailError))
		require.ErrorAs(t, save(d.primary, wpd.Through(4), 0), new(*wpd.BeyondTailError))
		require.ErrorAs(t, save(d.primary, wpd.Before(1), 0), new(*wpd.TrimmedError))
		require.ErrorIs(t, save(d.primary, wpd.Boundary{}, 0), wpd.ErrInvalid)
		require.ErrorAs(t, save(d.primary, wpd.Through(3), 9), new(*wpd.LimitError))
		d.save(wpd.SnapshotOptions{})
		require.ErrorAs(t, save(d.primary, wpd.Through(2), 0), new(*wpd.StaleError))

		require.NoError(t, d.log.ReleaseExclusive(d.ctx))
		require.ErrorAs(t, save(d.primary, wpd.Through(3), 0), new(*wpd.FencedError))
		ordinary, err := d.log.Writer(d.ctx)
		require.NoError(t, err)
		require.ErrorIs(t, save(ordinary, wpd.Through(3), 0), wpd.ErrInvalid)
		require.ErrorIs(t, ordinary.Trim(d.ctx, 3), wpd.ErrInvalid)
	})
}

func TestInterruptedSnapshotIsNeverSeen(t *testing.T) {
	onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
		d.write("ab")
		save := func(ctx context.Context, data io.Reader) error {
			_, err := d.primary.SaveSnapshot(ctx, wpd.Through(2), data, wpd.SnapshotOptions{Keep: 1, Trim: true})
			require.Equal(t, "ab", restored(t, d.log))
			require.Less(t, d.liveBytes(), 1000)
			require.NotErrorIs(t, err, wpd.ErrUncertain)
			return err
		}
		require.ErrorIs(t, save(d.ctx, io.MultiReader(midway(func() {}), iotest.ErrReader(io.ErrUnexpectedEOF))), io.ErrUnexpectedEOF)
		ctx, cancel := context.WithCancel(d.ctx)
		require.ErrorIs(t, save(ctx, midway(cancel)), context.Canceled)
		require.ErrorAs(t, save(d.ctx, midway(d.promote)), new(*wpd.FencedError))

		// To the node, a program that hangs looks like one that was killed.
		err := save(d.ctx, midway(func() {
			time.Sleep(59 * time.Minute)
			require.Greater(t, d.liveBytes(), 600<<10)
			time.Sleep(12 * time.Minute)
			usage, err := d.client.Usage(d.ctx, "")
			require.NoError(t, err)
			require.Less(t, usage.LiveBytes, uint64(1000), "the background deletes it")
		}))
		require.ErrorContains(t, err, "no data for an hour")
		require.NotErrorIs(t, err, wpd.ErrNotFound)

		// Of two saves, the one that ends later must not take the log back.
		_, err = d.primary.SaveSnapshot(d.ctx, wpd.Through(1), midway(func() { d.save(wpd.SnapshotOptions{}) }), wpd.SnapshotOptions{})
		require.ErrorAs(t, err, new(*wpd.StaleError))
		require.Equal(t, "[ab]", restored(t, d.log))
		require.Less(t, d.liveBytes(), 1000)
	})
}

func TestOvertakenRestoreStartsAgain(t *testing.T) {
	onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
		overtake := func() {
			d.write("xy")
			d.save(wpd.SnapshotOptions{Keep: 1, Trim: true})
			d.write("z")
		}
		d.write("ab")
		d.save(wpd.SnapshotOptions{Keep: 1, Trim: true})
		r := replica{whenLoad: overtake}
		require.NoError(t, r.read(d.ctx, d.log, wpd.Earliest))
		require.Equal(t, replica{state: "[abxy]z", loads: 2}, r)
		s, err := d.log.OpenSnapshot(d.ctx)
		require.NoError(t, err)
		defer s.Close()
		require.NoError(t, d.log.DeleteSnapshot(d.ctx, s.Info().ID)) // a newer one would not replace it
		_, err = io.ReadAll(s)
		require.ErrorIs(t, err, wpd.ErrSnapshotGone)

		follower, err := d.log.Reader(d.ctx, wpd.From(6), wpd.Follow(), wpd.Restore(r.load))
		require.NoError(t, err)
		defer follower.Close()
		overtake()
		e, err := follower.Next(d.ctx)
		require.NoError(t, err)
		require.Equal(t, "[abxyzxy]z", r.state+string(e.Data))
		require.EqualValues(t, 8, e.LSN)

		s, err = d.log.OpenSnapshot(d.ctx)
		require.NoError(t, err)
		defer s.Close()
		require.NoError(t, d.client.Delete(d.ctx, "db"))
		_, err = d.client.EmptyTrash(d.ctx) // like a fork, it would keep the snapshot readable
		require.NoError(t, err)
		_, err = io.ReadAll(s)
		require.ErrorIs(t, err, wpd.ErrDeleted)
		require.Empty(t, newDatabase(t, d.client, wpd.LogConfig{}).info().Snapshots)
	})
}

func TestSnapshotKeepsALargeValueAcrossItsBoundary(t *testing.T) {
	for _, test := range []struct {
		by             string
		valueEndsFirst bool
	}{{"primary", true}, {"primary", false}, {"successor", true}, {"replica", true}, {"replica", false}} {
		onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
			var applied wpd.LSN
			save := func() {
				if test.by == "successor" {
					d.promote()
				}
				saver := d.primary.SaveSnapshot
				if test.by == "replica" {
					saver = d.log.SaveSnapshot
				}
				_, err := saver(d.ctx, wpd.Through(applied), strings.NewReader("state"), wpd.SnapshotOptions{Keep: 1, Trim: true})
				require.NoError(t, err)
			}
			d.write("ab")
			interleave := pause(func() {
				var err error
				applied, err = d.primary.Append(d.ctx, []byte("c"))
				require.NoError(t, err)
			})
			value := io.MultiReader(midway(func() {}), midway(func() {}), interleave, midway(func() {
				if !test.valueEndsFirst {
					save()
				}
			}))
			lsn, err := d.primary.AppendValue(d.ctx, value, nil)
			require.NoError(t, err, "%+v", test)
			if test.valueEndsFirst {
				save()
			}
			require.ErrorAs(t, d.log.Trim(d.ctx, 4), new(*wpd.HeldError), "%+v", test)
			whole, err := d.log.OpenValue(d.ctx, lsn)
			require.NoError(t, err, "%+v", test)
			require.NoError(t, whole.Close())

			applied = lsn
			save()
			require.Equal(t, lsn+1, d.info().First, "%+v", test)
		})
	}
}

func TestSnapshotIsVerified(t *testing.T) {
	onNode(t, node.Config{}, func(t *testing.T, n *node.Node, d *database) {
		client := wpd.NewClient(wrongChecksum{n.Client().Service()})
		defer client.Close()
		log, err := client.Log(d.ctx, "db")
		require.NoError(t, err)
		d.write("ab")
		d.save(wpd.SnapshotOptions{})
		_, err = log.Reader(d.ctx, wpd.Earliest, wpd.Restore(func(*wpd.Snapshot) error { return nil }))
		require.ErrorAs(t, err, new(*wpd.DataLossError), "also if the program does not read to the end")

		request := api.SnapshotRequest{Log: log.ID(), Snapshot: wpd.SnapshotInfo{Next: 3, Size: 1, Chunks: 1}}
		request.Snapshot.ID, err = n.Logs().Snapshots().BeginSnapshot(d.ctx, request)
		require.NoError(t, err)
		_, err = n.Logs().Snapshots().CommitSnapshot(d.ctx, request)
		require.ErrorContains(t, err, "has 0 entries, want 1")
	})
}

type wrongChecksum struct{ logservice.Service }

func (s wrongChecksum) ListSnapshots(ctx context.Context, r logservice.SnapshotListing) ([]wpd.SnapshotInfo, error) {
	all, err := s.Service.ListSnapshots(ctx, r)
	all[0].Checksum++
	return all, err
}

func TestRetentionAndCleaningStopAtTheNewestSnapshot(t *testing.T) {
	onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
		d.write("ab")
		d.save(wpd.SnapshotOptions{})
		d.write("cd")
		require.NoError(t, d.log.Configure(d.ctx, func(c *wpd.LogConfig) { c.Compaction = forgetful }))
		d.liveBytes()
		require.EqualValues(t, 3, d.info().Cleaning.To)
		require.NoError(t, d.log.Configure(d.ctx, func(c *wpd.LogConfig) { c.RetentionAge = time.Second }))
		time.Sleep(time.Minute)
		d.liveBytes()
		require.EqualValues(t, 3, d.info().First)
		require.Equal(t, "[ab]cd", restored(t, d.log, wpd.Strict()))
	})
}

func TestBackupHasTheSnapshot(t *testing.T) {
	onNode(t, node.Config{}, func(t *testing.T, n *node.Node, d *database) {
		d.write("ab")
		d.save(wpd.SnapshotOptions{Keep: 1, Trim: true, Metadata: binaryMetadata})
		d.write("c")
		d.liveBytes()
		copied := blobstore.New(blobtest.NewMem(), blobstore.Options{})
		_, err := d.primary.SaveSnapshot(d.ctx, wpd.Through(3), midway(func() {
			report, err := node.Backup(d.ctx, n, node.BackupConfig{ToStore: copied})
			require.NoError(t, err)
			require.Equal(t, []backup.Range{{Log: "db", First: 3, End: 4}}, report.Logs)
		}), wpd.SnapshotOptions{Keep: 1, Trim: true})
		require.NoError(t, err)

		dir := t.TempDir()
		recovery, err := node.OpenRecovery(d.ctx, node.RecoverConfig{Store: copied, DataDir: dir})
		require.NoError(t, err)
		_, err = recovery.Run(d.ctx)
		require.NoError(t, errors.Join(err, recovery.Close()))
		recovered, err := node.Open(d.ctx, node.Config{Store: copied, DataDir: dir, NoSync: true})
		require.NoError(t, err)
		defer recovered.Close()
		log, err := recovered.Client().Log(d.ctx, "db")
		require.NoError(t, err)
		require.Equal(t, "[ab]c", restored(t, log))
		require.Equal(t, []string{binaryMetadata}, metadataOf(t, log))
	})
}

func TestSnapshotOutlivesAStatelessInstance(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := blobtest.NewMem()
		start := func() *node.Node {
			n, err := node.Open(t.Context(), node.Config{Store: blobstore.New(mem, blobstore.Options{}), Stateless: true})
			require.NoError(t, err)
			return n
		}
		old := start()
		d := newDatabase(t, old.Client(), wpd.LogConfig{})
		d.write("ab")
		d.save(wpd.SnapshotOptions{Keep: 1, Trim: true, Metadata: binaryMetadata})
		d.write("c")
		var successor *node.Node
		_, err := d.primary.SaveSnapshot(d.ctx, wpd.Through(3), midway(func() { successor = start() }), wpd.SnapshotOptions{Keep: 1, Trim: true})
		require.Error(t, err)
		require.Error(t, d.primary.Trim(d.ctx, 3))
		_ = old.Close() // it reports that it was superseded
		defer successor.Close()

		d.client = successor.Client()
		d.log, err = d.client.Log(d.ctx, "db")
		require.NoError(t, err)
		require.Equal(t, "[ab]c", restored(t, d.log))
		require.Equal(t, []string{binaryMetadata}, metadataOf(t, d.log))
		d.promote()
		require.Less(t, d.liveBytes(), 1000)
	})
}

func TestSnapshotsInACluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithEncryption())
		d := newDatabase(t, c.Client(), wpd.LogConfig{Encrypt: true, Durability: wpd.DurabilityJournal})
		d.write("ab")
		killed := c.Writer("db")
		info, err := d.primary.SaveSnapshot(d.ctx, wpd.Through(2), midway(func() { c.Kill(killed) }), wpd.SnapshotOptions{Keep: 1, Trim: true})
		require.NoError(t, err)
		require.EqualValues(t, len(twoChunks), info.Size)
		c.Start(killed)
		c.AwaitReady()
		d.write("c")
		mem := c.Store.(*blobtest.Mem)
		for _, key := range mem.Keys("") {
			object, _ := mem.Object(key)
			require.False(t, bytes.Contains(object, twoChunks[:32]), "%s has the snapshot in plain text", key)
		}

		fenced := d.primary
		d.promote()
		require.ErrorAs(t, fenced.Trim(d.ctx, 3), new(*wpd.FencedError))
		_, err = d.log.Fork(d.ctx, "fork", wpd.ForkOptions{At: 3})
		require.NoError(t, err)
		d.save(wpd.SnapshotOptions{Keep: 1, Trim: true})
		require.ErrorContains(t, d.client.Erase(d.ctx, "db"), "a snapshot of its own")
		require.NoError(t, d.client.Delete(d.ctx, "db"))
		_, err = d.client.Service().RunGC(d.ctx, logservice.EmptyingCycle)
		require.NoError(t, err)
		for _, i := range c.All() {
			fork, err := c.Dial("replica", i).Log(d.ctx, "fork")
			require.NoError(t, err)
			require.True(t, "["+string(twoChunks)+"]" == restored(t, fork), "node %d", i)
		}
	})
}
