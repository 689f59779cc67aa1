package testcluster

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

// farStore is a bucket 25 ms away.
var farStore = Link{Delay: 12500 * time.Microsecond}

var journalLog = wpd.LogConfig{Durability: wpd.DurabilityJournal}

// journaled is a cluster with one journal log, "a", that node 0 writes at first. Entry n has
// the text n. Nothing is uploaded by the clock.
type journaled struct {
	*testing.T
	*Cluster
	log    *wpd.Log
	writer *wpd.Writer
	count  int // of the entries sent
}

func inJournaled(t *testing.T, nodes int, config func(int, *node.Config), script func(x *journaled)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		x := &journaled{T: t, Cluster: New(t, nodes, WithLinks(Link{Delay: 100 * time.Microsecond}, farStore), WithConfig(func(i int, c *node.Config) {
			c.Log.UploadInterval, c.Cluster.MovesPerSecond = 10*time.Minute, -1
			if config != nil {
				config(i, c)
			}
		}))}
		time.Sleep(time.Second) // each node has heard of the others' leases
		var err error
		x.log, err = x.Client().Create(t.Context(), "a", journalLog)
		require.NoError(t, err)
		if nodes > 1 {
			x.moveTo(0)
		}
		x.writer, err = x.log.Writer(t.Context())
		require.NoError(t, err)
		script(x)
	})
}

func (x *journaled) moveTo(i int) {
	x.Helper()
	_, err := x.Node(i).Node().MoveLog(x.Context(), "a", x.Node(i).Name)
	require.NoError(x, err)
}

func (x *journaled) soon() context.Context {
	ctx, cancel := context.WithTimeout(x.Context(), time.Minute)
	x.Cleanup(cancel)
	return ctx
}

func (x *journaled) send() *wpd.Pending {
	x.count++
	return x.writer.AppendAsync(x.Context(), wpd.Entry{Data: fmt.Append(nil, x.count)})
}

// put appends entries one at a time, and requires what their acknowledgements rest on.
func (x *journaled) put(n int, want wpd.Durability) {
	x.Helper()
	for range n {
		p := x.send()
		lsn, err := p.Wait(x.soon())
		require.NoError(x, err)
		require.EqualValues(x, x.count, lsn)
		require.Equal(x, want, p.Durability())
	}
}

// at returns the log as a node's own client sees it.
func (x *journaled) at(i int) *wpd.Log {
	x.Helper()
	log, err := x.Node(i).Client().Log(x.soon(), "a")
	require.NoError(x, err)
	return log
}

func (x *journaled) info() wpd.LogInfo {
	x.Helper()
	info, err := x.log.Info(x.soon())
	require.NoError(x, err)
	return info
}

// requireAll reads exactly the entries that were sent.
func (x *journaled) requireAll(log *wpd.Log, opts ...wpd.ReadOption) {
	x.Helper()
	n := 0
	for e, err := range log.Read(x.soon(), wpd.Earliest, opts...) {
		require.NoError(x, err)
		n++
		require.Equal(x, fmt.Sprint(n), string(e.Data))
	}
	require.Equal(x, x.count, n)
}

// inBucket counts the entries that a reader of the bucket alone finds.
func (x *journaled) inBucket() int {
	x.Helper()
	b, err := offline.Open(x.Context(), blobstore.New(keepOpen{x.Store}, blobstore.Options{}), offline.Options{})
	require.NoError(x, err)
	logs := b.Logs()
	require.Len(x, logs, 1)
	return int(logs[0].End) - 1
}

func (x *journaled) verify() {
	x.Helper()
	r, err := offline.Verify(x.Context(), blobstore.New(keepOpen{x.Store}, blobstore.Options{}), offline.VerifyOptions{})
	require.NoError(x, err)
	require.True(x, r.OK(), "%v", r.Problems)
}

// chain returns the chain of the log's last extent, as a node knows it.
func (x *journaled) chain() (c *fsm.Chain) {
	x.states(func(s *fsm.State) {
		if l, ok := s.LogByName("a"); ok {
			last, _ := l.Last()
			if next, ok := s.Chain(last.Epoch); ok && (c == nil || next.Epoch > c.Epoch || next.Epoch == c.Epoch && next.State > c.State) {
				c = next
			}
		}
	})
	return c
}

func TestJournalAcknowledgesBeforeTheUpload(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(3, wpd.DurabilityJournal)
		middle := time.Now()
		x.put(1, wpd.DurabilityJournal)
		require.Less(x, time.Since(middle), farStore.Delay, "in fake time, without a request to the bucket")
		require.Zero(x, x.inBucket())
		require.EqualValues(x, 4, x.info().NotUploaded)
		for i := range 3 {
			x.requireAll(x.at(i))
			x.requireAll(x.at(i), wpd.Linearizable())
			r, err := x.at(i).Reader(x.soon(), wpd.At(middle))
			require.NoError(x, err)
			e, err := r.Next(x.soon())
			require.NoError(x, err)
			require.EqualValues(x, 4, e.LSN)
			require.NoError(x, r.Close())
		}
		require.Zero(x, x.inBucket(), "reads upload nothing")

		require.NoError(x, x.at(1).WaitUploaded(x.soon(), 4))
		require.Equal(x, 4, x.inBucket())
		require.Zero(x, x.info().NotUploaded)
		x.put(2, wpd.DurabilityJournal)
		x.requireAll(x.log)
		require.NoError(x, x.at(0).Trim(x.soon(), 6))
		require.Equal(x, 6, x.inBucket(), "a trim point never lies beyond the bucket")
		require.ErrorIs(x, x.log.WaitUploaded(x.soon(), 0), wpd.ErrInvalid)
	})
}

func TestJournalInfoBesideSlowWriter(t *testing.T) {
	inJournaled(t, 3, func(_ int, c *node.Config) { c.Log.CutFragments, c.Log.CacheBytes = 1, -1 }, func(x *journaled) {
		for range 3 {
			x.put(1, wpd.DurabilityJournal)
			require.NoError(x, x.log.WaitUploaded(x.soon(), wpd.LSN(x.count)))
		}
		time.Sleep(time.Second) // the cuts are committed
		x.put(2, wpd.DurabilityJournal)
		slow := x.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Read, Delay: 5 * time.Second})

		info, err := x.at(1).Info(x.soon())
		require.NoError(x, err)
		require.Positive(x, slow.Hits(), "the writer read an index")
		require.EqualValues(x, 6, info.Tail)
		require.EqualValues(x, 2, info.NotUploaded)

		require.NoError(x, AwaitUploads(x.soon(), x.Node(1).Client(), []string{"a"}))
		require.Equal(x, 5, x.inBucket())
	})
}

func TestJournalUploadsOncePerInterval(t *testing.T) {
	inJournaled(t, 3, func(_ int, c *node.Config) { c.Log.UploadInterval = 0 }, func(x *journaled) {
		x.put(1, wpd.DurabilityJournal)
		before := x.Node(0).Node().Logs().Creates()
		for range 60 {
			x.put(1, wpd.DurabilityJournal)
			time.Sleep(50 * time.Millisecond)
		}
		require.InDelta(x, 3, x.Node(0).Node().Logs().Creates()-before, 1)
		time.Sleep(time.Second + 3*farStore.Delay)
		require.Equal(x, x.count, x.inBucket())
	})
}

// Followers at other nodes get each entry without its upload, wherever the log is written.
func TestJournalFollowersReadAtTheWriter(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		require.NoError(x, x.log.Configure(x.soon(), func(c *wpd.LogConfig) { c.Durability = wpd.DurabilityBucket }))
		x.put(1, wpd.DurabilityBucket)
		dialled, err := x.Dial("follower", 2).Log(x.soon(), "a")
		require.NoError(x, err)
		got := make(chan wpd.LSN, 100)
		ctx, cancel := context.WithCancel(x.Context())
		defer cancel()
		followers := 0
		follow := func(log *wpd.Log) {
			r, err := log.Reader(ctx, wpd.From(wpd.LSN(x.count+1)), wpd.Follow())
			require.NoError(x, err)
			followers++
			go func() {
				defer r.Close()
				for e, err := r.Next(ctx); err == nil; e, err = r.Next(ctx) {
					got <- e.LSN
				}
			}()
		}
		prompt := func() {
			x.Helper()
			for i := range 2 { // the first lets the followers find the writer
				x.put(1, wpd.DurabilityJournal)
				acked := time.Now()
				for range followers {
					select {
					case lsn := <-got:
						require.EqualValues(x, x.count, lsn)
					case <-time.After(time.Minute):
						x.Fatal("a follower waits for the upload")
					}
				}
				require.True(x, i == 0 || time.Since(acked) < farStore.Delay)
			}
		}
		follow(dialled)
		follow(x.at(2))
		require.NoError(x, x.log.Configure(x.soon(), func(c *wpd.LogConfig) { c.Durability = wpd.DurabilityJournal }))
		x.Await("the move to a journal chain", func() bool { return x.chain().Kind == fsm.KindJournal })
		prompt()
		follow(dialled)
		x.moveTo(1)
		prompt()
		x.Kill(1)
		prompt()
	})
}

func TestJournalWithOneCopy(t *testing.T) {
	inJournaled(t, 1, func(_ int, c *node.Config) { c.JournalCopies = 1 }, func(x *journaled) {
		x.put(5, wpd.DurabilityJournal)
		x.Kill(0)
		require.Zero(x, x.inBucket())
		x.Start(0)
		x.requireAll(x.at(0))
		require.Equal(x, 5, x.inBucket())
		x.put(5, wpd.DurabilityJournal)
		x.Stop(0)
		require.Equal(x, 10, x.inBucket())
		x.verify()
	})
}

func TestJournalFallsBackWithTooFewNodes(t *testing.T) {
	inJournaled(t, 2, nil, func(x *journaled) {
		x.put(2, wpd.DurabilityBucket)
		require.True(x, x.info().Fallback)
		x.Add()
		x.Await("a journal chain", func() bool { return x.chain().Kind == fsm.KindJournal })
		x.put(2, wpd.DurabilityJournal)
		require.False(x, x.info().Fallback)
		x.requireAll(x.log)
	})
}

// Execution 13: a record is on the writer and one peer, the writer is lost with its disk, and
// the emptier peer answers first.
func TestJournalEmptierPeerAnswersFirst(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(2, wpd.DurabilityJournal)
		x.lead(2)
		x.Cut(Stalled, "n1", "n2")
		x.put(3, wpd.DurabilityJournal)
		x.Kill(0)
		x.Wipe(0)
		x.Heal()
		require.Positive(x, x.Faults()["cut"])
		require.Zero(x, x.inBucket())
		x.put(1, wpd.DurabilityJournal)
		x.requireAll(x.log, wpd.Linearizable())
		x.verify()
	})
}

// Retention goes by what is uploaded, and a backup has what is acknowledged.
func TestJournalWithRetentionAndBackup(t *testing.T) {
	inJournaled(t, 1, func(_ int, c *node.Config) { c.JournalCopies = 1 }, func(x *journaled) {
		require.NoError(x, x.log.Configure(x.soon(), func(c *wpd.LogConfig) { c.RetentionAge = time.Second }))
		x.put(2, wpd.DurabilityJournal)
		require.NoError(x, x.log.WaitUploaded(x.soon(), 2))
		time.Sleep(2 * time.Second)
		x.put(1, wpd.DurabilityJournal)
		_, err := x.Client().RunGC(x.soon())
		require.NoError(x, err)
		require.EqualValues(x, 3, x.info().First)

		x.put(2, wpd.DurabilityJournal)
		require.EqualValues(x, 2, x.info().NotUploaded)
		copied := blobstore.New(blobtest.NewMem(), blobstore.Options{})
		_, err = node.Backup(x.soon(), x.Node(0).Node(), node.BackupConfig{ToStore: copied})
		require.NoError(x, err)
		r, err := node.OpenRecovery(x.soon(), node.RecoverConfig{Store: copied, DataDir: x.TempDir()})
		require.NoError(x, err)
		defer func() { require.NoError(x, r.Close()) }()
		_, err = r.Look(x.soon())
		require.NoError(x, err)
		report, err := r.Run(x.soon())
		require.NoError(x, err, "a copy needs no journals")
		require.Empty(x, report.Lost)
		require.EqualValues(x, 6, report.Logs[0].Tail)
	})
}
