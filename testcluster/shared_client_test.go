package testcluster

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// clientPath is a way from a client to node 0, which writes the logs.
type clientPath struct {
	name   string
	nodes  int
	client func(*Cluster) *wpd.Client
}

var clientPaths = []clientPath{
	{"embedded", 1, func(c *Cluster) *wpd.Client { return c.Node(0).Client() }},
	{"dialled", 1, func(c *Cluster) *wpd.Client { return c.Dial("client", 0) }},
	{"dialled in a cluster", 3, func(c *Cluster) *wpd.Client { return c.Dial("client", 0) }},
	{"forwarded", 3, func(c *Cluster) *wpd.Client { return c.Node(1).Client() }},
}

// writerAtFirstNode creates a log that node 0 writes, and opens a writer of it.
func writerAtFirstNode(t *testing.T, c *Cluster, client *wpd.Client, name string, config wpd.LogConfig) *wpd.Writer {
	t.Helper()
	log, err := client.Create(t.Context(), name, config)
	require.NoError(t, err)
	if len(c.All()) > 1 {
		_, err = c.Node(0).Node().MoveLog(t.Context(), name, c.Node(0).Name)
		require.NoError(t, err)
	}
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	return w
}

// fillWriter appends entries of so many bytes until the writer takes no more, and returns their number.
func fillWriter(t *testing.T, w *wpd.Writer, bytes int) (entries int) {
	e := wpd.Entry{Data: make([]byte, bytes)}
	for {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		w.AppendAsync(ctx, e)
		full := ctx.Err() != nil
		cancel()
		if full {
			return entries
		}
		entries++
	}
}

// awaitJournals waits until node 0 has a journal chain. Until its peers are known to run, it acknowledges from the bucket.
func awaitJournals(t *testing.T, c *Cluster) {
	w := writerAtFirstNode(t, c, c.Node(0).Client(), "earliest", wpd.LogConfig{Durability: wpd.DurabilityJournal})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		ack, err := w.AppendBatch(ctx, []wpd.Entry{{}})
		require.NoError(t, err)
		if ack.Durability == wpd.DurabilityJournal {
			require.NoError(t, w.Close())
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// In an outage of the bucket, the logs that wait for it hold nothing that a journal log of the same client needs.
func TestJournalAppendsPassFullBuffer(t *testing.T) {
	const bufferBytes = 16 << 20
	for _, path := range clientPaths {
		t.Run(path.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := New(t, path.nodes, WithConfig(func(_ int, conf *node.Config) {
					conf.Log.BufferBytes = bufferBytes
					conf.JournalCopies = path.nodes
				}))
				client := path.client(c)
				journaled := wpd.LogConfig{Durability: wpd.DurabilityJournal}
				awaitJournals(t, c)
				used := writerAtFirstNode(t, c, client, "used", journaled)
				unused := writerAtFirstNode(t, c, client, "unused", journaled)
				quiet := writerAtFirstNode(t, c, client, "quiet", wpd.LogConfig{})
				first := writerAtFirstNode(t, c, client, "first", wpd.LogConfig{})
				second := writerAtFirstNode(t, c, client, "second", wpd.LogConfig{})
				appendSoon := func(w *wpd.Writer, bytes int) {
					t.Helper()
					ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
					defer cancel()
					ack, err := w.AppendBatch(ctx, []wpd.Entry{{Data: make([]byte, bytes)}})
					require.NoError(t, err)
					require.Equal(t, wpd.DurabilityJournal, ack.Durability)
				}
				appendSoon(used, 10)

				var faults []*blobtest.Rule
				for _, i := range c.All() {
					faults = append(faults, c.Node(i).Faults.Add(blobtest.Fault{Hang: true}))
				}
				taken := fillWriter(t, first, 1<<20) + fillWriter(t, second, 1<<20)
				require.GreaterOrEqual(t, taken, 128, "MiB, which is all that the client's writers share")
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				waiting := quiet.AppendAsync(ctx, wpd.Entry{Data: []byte("waits")})
				for range 20 {
					appendSoon(used, 10)
					appendSoon(unused, 10)
					time.Sleep(300 * time.Millisecond) // past the time after which the node refuses the waiting batches
				}
				appendSoon(used, 1<<20)
				require.Positive(t, faults[0].Hits())

				for _, f := range faults {
					f.Remove()
				}
				_, err := waiting.Wait(t.Context())
				require.NoError(t, err)
				for _, w := range []*wpd.Writer{first, second} {
					require.ErrorIs(t, w.Flush(t.Context()), context.DeadlineExceeded, "of the entry that found no room")
				}
				ends := 0
				for _, w := range []*wpd.Writer{first, second} {
					lsn, err := w.Append(t.Context(), nil)
					require.NoError(t, err)
					ends += int(lsn) - 1
				}
				require.Equal(t, taken, ends)
			})
		})
	}
}

// fillBuffer starts an outage, and fills the buffer of node 0 through that node's own client. end ends the outage.
func fillBuffer(t *testing.T, c *Cluster) (end func()) {
	w := writerAtFirstNode(t, c, c.Node(0).Client(), "bulk", wpd.LogConfig{})
	var faults []*blobtest.Rule
	for _, i := range c.All() {
		faults = append(faults, c.Node(i).Faults.Add(blobtest.Fault{Hang: true}))
	}
	for range 20 {
		w.AppendAsync(t.Context(), wpd.Entry{Data: make([]byte, 1<<20)})
	}
	time.Sleep(300 * time.Millisecond)
	require.Positive(t, faults[0].Hits())
	return func() {
		for _, f := range faults {
			f.Remove()
		}
	}
}

func withSmallBuffers(nodes int) Option {
	return WithConfig(func(_ int, conf *node.Config) {
		conf.Log.BufferBytes = 16 << 20
		conf.Limits.ReceiveBytes = 12 << 20
		conf.JournalCopies = nodes
	})
}

func requireAppendsSoon(t *testing.T, w *wpd.Writer, bytes int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, err := w.Append(ctx, make([]byte, bytes))
	require.NoError(t, err)
}

// The stuck logs are as large as the journal log, so that only its durability sends it around them.
func TestFirstJournalAppendPassesStuckStream(t *testing.T) {
	const bytes = 1 << 20
	for _, path := range clientPaths[2:] {
		t.Run(path.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := New(t, path.nodes, withSmallBuffers(path.nodes))
				client := path.client(c)
				awaitJournals(t, c)
				journaled := writerAtFirstNode(t, c, client, "journaled", wpd.LogConfig{Durability: wpd.DurabilityJournal})
				var stuck []*wpd.Writer
				for i := range 3 {
					stuck = append(stuck, writerAtFirstNode(t, c, client, fmt.Sprint("stuck-", i), wpd.LogConfig{}))
				}
				end := fillBuffer(t, c)
				defer end()
				for _, w := range stuck {
					w.AppendAsync(t.Context(), wpd.Entry{Data: make([]byte, bytes)})
				}
				time.Sleep(100 * time.Millisecond)
				requireAppendsSoon(t, journaled, bytes)
			})
		})
	}
}

func TestStuckStreamsLeaveReceiveMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 1, withSmallBuffers(1))
		journaled := writerAtFirstNode(t, c, c.Dial("client", 0), "journaled", wpd.LogConfig{Durability: wpd.DurabilityJournal})
		requireAppendsSoon(t, journaled, 10)
		var stuck []*wpd.Writer
		for i := range 20 {
			name := fmt.Sprint("stuck-", i)
			stuck = append(stuck, writerAtFirstNode(t, c, c.Dial(name, 0), name, wpd.LogConfig{}))
		}
		end := fillBuffer(t, c)
		defer end()
		for range 20 {
			for _, w := range stuck {
				w.AppendAsync(t.Context(), wpd.Entry{Data: make([]byte, 16<<10)})
			}
			time.Sleep(50 * time.Millisecond)
		}
		requireAppendsSoon(t, journaled, 200<<10)
	})
}

// Followers fill the node's limit on calls. Their client can still open a writer and append.
func TestFollowersLeaveRoomForWrites(t *testing.T) {
	const calls, followers = 64, 100
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 1, WithConfig(func(_ int, conf *node.Config) { conf.Limits.Calls = calls }))
		client := c.Dial("client", 0)
		followed, err := client.Create(t.Context(), "followed", wpd.LogConfig{})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		for range followers {
			wg.Go(func() {
				for _, err := range followed.Read(ctx, wpd.Earliest, wpd.Follow()) {
					if err != nil { // it was refused, or the test is over
						return
					}
				}
			})
		}
		time.Sleep(5 * time.Second)
		briefly, stop := context.WithTimeout(ctx, 5*time.Second)
		defer stop()
		_, err = followed.Reader(briefly, wpd.Earliest, wpd.Follow())
		require.ErrorContains(t, err, "too many calls")
		for i := range 3 {
			log, err := client.Create(ctx, fmt.Sprint("written-", i), wpd.LogConfig{})
			require.NoError(t, err)
			w, err := log.Writer(ctx)
			require.NoError(t, err)
			lsn, err := w.Append(ctx, []byte("x"))
			require.NoError(t, err)
			_, err = log.Get(ctx, lsn)
			require.NoError(t, err)
		}
	})
}
