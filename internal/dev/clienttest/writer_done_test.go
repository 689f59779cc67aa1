package clienttest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// watched opens a writer of a log, which it creates if necessary, and calls Done.
func watched(t *testing.T, client *wpd.Client, name string, opts ...wpd.WriterOption) (*wpd.Log, *wpd.Writer) {
	t.Helper()
	log, err := client.CreateOrOpen(t.Context(), name, wpd.LogConfig{})
	require.NoError(t, err)
	w, err := log.Writer(t.Context(), opts...)
	require.NoError(t, err)
	w.Done()
	return log, w
}

// endOf waits for a writer's end. Its limit is fake time, and below that of a connection's keepalive.
func endOf(t *testing.T, w *wpd.Writer) error {
	t.Helper()
	select {
	case <-w.Done():
	case <-time.After(9 * time.Second):
		t.Fatal("the writer has not ended")
	}
	return w.Err()
}

func requireUnfenced(t *testing.T, writers ...*wpd.Writer) {
	t.Helper()
	time.Sleep(time.Second) // several checks
	for _, w := range writers {
		require.NoError(t, w.Confirm(t.Context()))
	}
}

func TestIdleWriterLearnsOfItsEnd(t *testing.T) {
	exclusive, named := wpd.Exclusive(), wpd.ProducerID("p")
	open := func(opt wpd.WriterOption) func(context.Context, *wpd.Client, *wpd.Log) error {
		return func(ctx context.Context, _ *wpd.Client, log *wpd.Log) error {
			_, err := log.Writer(ctx, opt)
			return err
		}
	}
	cases := []struct {
		opt  wpd.WriterOption
		end  func(context.Context, *wpd.Client, *wpd.Log) error
		want string
	}{
		{exclusive, open(exclusive), "fenced: generation"},
		{wpd.Linger(0), open(exclusive), "an exclusive writer took the log"},
		{named, open(named), "fenced: producer epoch"},
		{exclusive, func(ctx context.Context, _ *wpd.Client, log *wpd.Log) error { return log.ReleaseExclusive(ctx) }, "fenced: generation"},
		{named, func(ctx context.Context, _ *wpd.Client, log *wpd.Log) error { return log.DeleteProducer(ctx, "p") }, `producer "p" was deleted`},
		{named, func(ctx context.Context, c *wpd.Client, log *wpd.Log) error { return c.Delete(ctx, log.Name()) }, "log deleted"},
	}
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 3)
		for i, client := range []*wpd.Client{c.Client(), c.Node(0).Client(), c.Node(1).Client()} {
			_, bystander := watched(t, client, fmt.Sprint("bystander", i), exclusive, named)
			for j, x := range cases {
				log, w := watched(t, client, fmt.Sprint("log", i, "-", j), x.opt)
				_, err := w.Append(ctx, []byte("a"))
				require.NoError(t, err)
				require.NoError(t, w.Confirm(ctx))
				require.NoError(t, x.end(ctx, client, log))
				require.ErrorContains(t, endOf(t, w), x.want)
				_, err = w.Append(ctx, []byte("b"))
				require.Equal(t, w.Err(), err)
				require.NoError(t, w.Close())

				// Confirm needs no Done, and does not lag.
				log, err = client.Create(ctx, log.Name()+"-confirm", wpd.LogConfig{})
				require.NoError(t, err)
				w, err = log.Writer(ctx, x.opt)
				require.NoError(t, err)
				require.NoError(t, x.end(ctx, client, log))
				require.ErrorContains(t, w.Confirm(ctx), x.want)
				require.ErrorContains(t, w.Err(), x.want)
			}
			requireUnfenced(t, bystander)
			require.NoError(t, bystander.Close())
			require.ErrorIs(t, endOf(t, bystander), wpd.ErrClosed)
		}
	})
}

func TestWatchOutlastsFaults(t *testing.T) {
	for name, fault := range map[string]func(c *testcluster.Cluster, home int){
		"kill":  func(c *testcluster.Cluster, home int) { c.Kill(home) },
		"stop":  func(c *testcluster.Cluster, home int) { c.Stop(home) },
		"pause": func(c *testcluster.Cluster, home int) { c.Pause(home) },
		"cut off": func(c *testcluster.Cluster, home int) {
			c.Partition(c.Names(home), c.Names((home+1)%3, (home+2)%3))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 3)
				client := c.Dial("primary") // it asks node 0
				opts := map[string]wpd.WriterOption{"exclusive": wpd.Exclusive(), "named": wpd.ProducerID("p"), "kept": wpd.ProducerID("p")}
				writers := map[string]*wpd.Writer{}
				for log, opt := range opts {
					_, writers[log] = watched(t, client, log, opt)
					_, err := c.Node(0).Node().MoveLog(t.Context(), log, c.Node(0).Name)
					require.NoError(t, err)
				}
				requireUnfenced(t, writers["exclusive"], writers["named"])

				fault(c, 0)
				for _, name := range []string{"exclusive", "named"} {
					log, err := c.Node(1).Client().Log(t.Context(), name)
					require.NoError(t, err)
					c.Await("the successor", func() bool {
						_, err := log.Writer(t.Context(), opts[name])
						return err == nil
					})
					require.ErrorAs(t, endOf(t, writers[name]), new(*wpd.FencedError))
				}
				requireUnfenced(t, writers["kept"])
			})
		})
	}
}

// The log has no writer when the client is back, so only the bucket has the producer's epoch.
func TestWatchFindsAFenceFromBeforeARestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		_, w := watched(t, c.Dial("primary"), "log", wpd.ProducerID("p"))
		c.Cut(testcluster.Broken, "primary", c.Node(0).Name)
		watched(t, c.Node(0).Client(), "log", wpd.ProducerID("p"))
		c.Kill(0)
		c.Start(0)
		require.NoError(t, w.Err())
		c.Heal()
		require.ErrorAs(t, endOf(t, w), new(*wpd.FencedError))
	})
}

func TestCutOffPrimaryIsNotConfirmed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		old := c.Leader()
		_, w := watched(t, c.Node(old).Client(), "log", wpd.Exclusive())
		c.Partition(c.Names(old), c.Names((old+1)%3, (old+2)%3))
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		require.ErrorIs(t, w.Confirm(ctx), wpd.ErrUnavailable)
		require.NoError(t, w.Err())
		c.Heal()
		requireUnfenced(t, w)
	})
}

// A refused batch makes a Writer raise its own epoch.
func TestWriterIsNotFencedByItself(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		c := testcluster.New(t, 1)
		_, w := watched(t, c.Client(), "log", wpd.ProducerID("p"))
		confirming := make(chan error)
		go func() {
			var err error
			for err == nil {
				err = w.Confirm(ctx)
			}
			confirming <- err
		}()
		for range 30 {
			_, err := w.Append(ctx, nil, wpd.IfTail(99))
			require.ErrorAs(t, err, new(*wpd.TailError))
		}
		cancel()
		require.ErrorIs(t, <-confirming, context.Canceled)
		requireUnfenced(t, w)
	})
}

func TestEmbeddedWriterEndsWithItsNode(t *testing.T) {
	broken := errors.New("the disk is broken")
	for _, cause := range []error{broken, fmt.Errorf("%w: %w", wpd.ErrClosed, broken)} {
		bubble.Test(t, func(t *testing.T) {
			n, err := node.Open(t.Context(), node.Config{Bucket: "mem://"})
			require.NoError(t, err)
			defer n.Close() //nolint:errcheck // it has failed
			_, w := watched(t, n.Client(), "log", wpd.Exclusive())
			n.Logs().Fail(cause)
			pending := w.AppendAsync(t.Context(), wpd.Entry{})
			require.ErrorIs(t, endOf(t, w), broken)
			_, err = pending.Wait(t.Context())
			require.ErrorContains(t, err, broken.Error())
			require.ErrorIs(t, w.Err(), wpd.ErrClosed)
		})
	}
}

// countingReads counts the requests by which a node could learn of a fence.
type countingReads struct {
	blobstore.Raw
	reads atomic.Int64
}

func (s *countingReads) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	s.reads.Add(1)
	return s.Raw.ReadRange(ctx, key, offset, length)
}

func TestWatchingIsFreeOfRequestsToTheBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := blobtest.NewMem()
		store := &countingReads{Raw: mem}
		c := testcluster.New(t, 1, testcluster.WithStore(store), testcluster.WithConfig(func(_ int, c *node.Config) { c.Jobs = jobs.Held() }))
		watched(t, c.Client(), "exclusive", wpd.Exclusive())
		watched(t, c.Client(), "named", wpd.ProducerID("p"))
		keys, reads := mem.Keys(""), store.reads.Load()
		time.Sleep(2 * time.Second)
		require.Equal(t, keys, mem.Keys(""))
		require.Equal(t, reads, store.reads.Load())
	})
}

func TestWriterEndsWithItsStatelessNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := blobstore.New(blobtest.NewMem(), blobstore.Options{})
		defer store.Close()
		old, err := node.Open(t.Context(), node.Config{Store: store, Stateless: true})
		require.NoError(t, err)
		defer old.Close() //nolint:errcheck // it is superseded
		_, idle := watched(t, old.Client(), "idle", wpd.Exclusive())
		_, serving := watched(t, old.Client(), "serving", wpd.Exclusive())
		require.NoError(t, serving.Confirm(t.Context()))

		successor, err := node.Open(t.Context(), node.Config{Store: store, Stateless: true})
		require.NoError(t, err)
		defer successor.Close()
		require.ErrorIs(t, serving.Confirm(t.Context()), wpd.ErrClosed)
		require.ErrorIs(t, endOf(t, idle), wpd.ErrClosed)
	})
}
