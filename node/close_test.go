package node_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
)

// embeddedWriter opens a node with a close timeout of 2 s, and a writer that has appended once.
func embeddedWriter(t *testing.T, logs wal.Settings) (*node.Node, *blobtest.Faults, *wpd.Writer) {
	faults := blobtest.NewFaults(blobtest.NewMem())
	n, err := node.Open(t.Context(), node.Config{Store: blobstore.New(faults, blobstore.Options{}), CloseTimeout: 2 * time.Second, Log: logs})
	require.NoError(t, err)
	log, err := n.Client().Create(t.Context(), "a", wpd.LogConfig{})
	require.NoError(t, err)
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	_, err = w.Append(t.Context(), []byte("first"))
	require.NoError(t, err)
	return n, faults, w
}

// TestCloseOnSilentStore: CloseTimeout holds whatever the program's writer is doing.
func TestCloseOnSilentStore(t *testing.T) {
	for _, state := range []string{"idle", "appending", "closing"} {
		t.Run(state, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				n, faults, w := embeddedWriter(t, wal.Settings{})
				silence := faults.Add(blobtest.Fault{Kind: blobtest.Any, Hang: true})
				var pending *wpd.Pending
				if state != "idle" {
					pending = w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("x")})
					require.NoError(t, silence.Wait(t.Context(), 1))
				}
				var owner sync.WaitGroup
				defer owner.Wait()
				if state == "closing" {
					owner.Go(func() { _ = n.Client().Close() })
					time.Sleep(time.Second)
				}
				start := time.Now()
				err := n.Close()
				require.LessOrEqual(t, time.Since(start), 2*time.Second)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.Positive(t, silence.Hits())
				if pending != nil {
					require.ErrorIs(t, err, wpd.ErrUncertain)
					_, err = pending.Wait(t.Context())
					require.ErrorIs(t, err, wpd.ErrUncertain)
				}
			})
		})
	}
}

// TestCloseFlushesAtOnce: an append under way does not wait for a flush interval beyond CloseTimeout.
func TestCloseFlushesAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, _, w := embeddedWriter(t, wal.Settings{FlushInterval: 10 * time.Second})
		pending := w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("x")})
		require.NoError(t, n.Close())
		lsn, err := pending.Wait(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 2, lsn)
	})
}

// TestCloseAfterFailedAppend: the error of an old append is the writer's, not the node's.
func TestCloseAfterFailedAppend(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, _, w := embeddedWriter(t, wal.Settings{})
		_, err := w.AppendAsync(t.Context(), wpd.Entry{Data: make([]byte, fragment.EntryBytesDefault+1)}).Wait(t.Context())
		require.ErrorAs(t, err, new(*wpd.LimitError))
		require.NoError(t, n.Close())
		require.ErrorAs(t, w.Close(), new(*wpd.LimitError))
	})
	bubble.Test(t, func(t *testing.T) {
		n, faults, w := embeddedWriter(t, wal.Settings{})
		faults.Add(blobtest.Fault{Kind: blobtest.Create, Delay: 100 * time.Millisecond})
		w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("under way")})
		late := make(chan *wpd.Pending, 1)
		time.AfterFunc(time.Millisecond, func() { late <- w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("late")}) })
		require.NoError(t, n.Close())
		_, err := (<-late).Wait(t.Context())
		require.ErrorIs(t, err, wpd.ErrClosed)
	})
}

func TestDefaultMuxHasNoProfiles(t *testing.T) {
	_, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, "/debug/pprof/", nil))
	require.Empty(t, pattern)
}

// TestStopWholeCluster: nodes that are stopped together all seal, without an error or a warning.
func TestStopWholeCluster(t *testing.T) {
	for name, killed := range map[string]int{"three": 0, "two of three": 1} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var said lockedBuffer
				c := testcluster.New(t, 3, testcluster.WithLogger(slog.New(slog.NewTextHandler(&said, nil))))
				c.Kill(c.All()[:killed]...)
				for _, durability := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
					log, err := c.Client().Create(t.Context(), durability.String(), wpd.LogConfig{Durability: durability})
					require.NoError(t, err)
					w := openWriter(t, log)
					_, err = w.Append(t.Context(), []byte("x"))
					require.NoError(t, err)
					require.NoError(t, w.Close())
				}
				time.Sleep(time.Duration(killed) * 10 * time.Second) // the takeover ends
				up := c.Up()
				slow := c.Node(up[0]).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Delay: 100 * time.Millisecond})
				before := len(said.String())
				errs := make([]error, len(up))
				var wg sync.WaitGroup
				for i, x := range up {
					wg.Go(func() { errs[i] = c.Node(x).Stop() })
				}
				wg.Wait()
				require.Positive(t, slow.Hits())
				require.Equal(t, make([]error, len(up)), errs)
				require.NotRegexp(t, "level=(WARN|ERROR)|left to the next start", said.String()[before:])
			})
		})
	}
}

// TestStopLastWithoutFlush: without a majority, entries that are not in the bucket are still an error.
func TestStopLastWithoutFlush(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		log, err := c.Client().Create(t.Context(), "a", wpd.LogConfig{Durability: wpd.DurabilityJournal})
		require.NoError(t, err)
		w := openWriter(t, log)
		c.Await("an acknowledgement from journals", func() bool { // a new cluster may fall back to the bucket at first
			ack, err := w.AppendBatch(t.Context(), []wpd.Entry{{Data: []byte("x")}})
			require.NoError(t, err)
			return ack.Durability == wpd.DurabilityJournal
		})
		last := c.Writer("a")
		hang := c.Node(last).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		_, err = w.Append(t.Context(), []byte("y"))
		require.NoError(t, err)
		require.NoError(t, w.Close())
		require.NoError(t, hang.Wait(t.Context(), 1))
		c.Kill((last+1)%3, (last+2)%3)
		time.Sleep(time.Minute) // the chain is stopped for lack of journals
		err = c.Node(last).Stop()
		require.ErrorContains(t, err, "no majority")
		require.ErrorContains(t, err, "in journals only")
		hang.Release()
	})
}

// A deletion whose outcome is unknown is proposed again, also if its caller has gone.
func TestCloseCutsOffADeletion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var network testcluster.Network
		faults := blobtest.NewFaults(blobtest.NewMem())
		store := blobstore.New(faults, blobstore.Options{})
		n, err := node.Open(t.Context(), node.Config{Store: store, Stateless: true, Listener: network.Listen(), CloseTimeout: 2 * time.Second})
		require.NoError(t, err)
		client := dialInMemory(t, &network)
		log, err := client.Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)

		silence := faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "metadata/", Hang: true})
		ctx, cancel := context.WithCancel(t.Context())
		var deleting sync.WaitGroup
		defer deleting.Wait()
		defer cancel()
		deleting.Go(func() { assert.Error(t, client.Delete(ctx, log.Name())) })
		require.NoError(t, silence.Wait(t.Context(), 1))
		start := time.Now()
		require.Error(t, n.Close())
		require.LessOrEqual(t, time.Since(start), 2*time.Second)
	})
}
