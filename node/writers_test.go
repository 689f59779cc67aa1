package node_test

import (
	"fmt"
	"io"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// appendOnce opens a writer, appends an entry and closes the writer.
func appendOnce(t *testing.T, log *wpd.Log, data string, opts ...wpd.AppendOption) (wpd.LSN, error) {
	w, err := log.Writer(t.Context())
	if err != nil {
		return 0, err
	}
	if w.Stored() != 0 {
		t.Errorf("a new anonymous writer has stored %d entries", w.Stored())
	}
	lsn, err := w.Append(t.Context(), []byte(data), opts...)
	if err := w.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
	return lsn, err
}

func dataOf(t *testing.T, log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) (all []string) {
	for e, err := range log.Read(t.Context(), from, opts...) {
		if err != nil {
			t.Errorf("Read: %v", err)
			break
		}
		all = append(all, string(e.Data))
	}
	return all
}

// One writer per request: no more producers are stored than writers were open at once.
func TestWriterPerRequest(t *testing.T) {
	const together = 20
	rounds := 5000
	if testenv.FullSize() && !testing.Short() { // TestStores sets -short: fake-gcs-server slows down with each object
		rounds = 100_000
	}
	bubble.Test(t, func(t *testing.T) {
		w, mem := newWorld(t)
		w.Config.Log.CutFragments = 64
		p := start(t, w)
		log := create(t, p, "log")
		var wg sync.WaitGroup
		for g := range together {
			wg.Go(func() {
				for i := g; i < rounds; i += together {
					if _, err := appendOnce(t, log, strconv.Itoa(i)); err != nil {
						t.Errorf("round %d: %v", i, err)
						return
					}
				}
			})
		}
		wg.Wait()
		seen := map[string]bool{}
		for _, data := range dataOf(t, log, wpd.Earliest) {
			require.False(t, seen[data], data)
			seen[data] = true
		}
		require.Len(t, seen, rounds)
		stop(t, p)
		most := 0
		for _, key := range mem.Keys("index/") {
			b, _ := mem.Object(key)
			for _, state := range statesIn(t, key, b) {
				most = max(most, len(state.Producers))
			}
		}
		require.Positive(t, most)
		require.LessOrEqual(t, most, together)
	})
}

// statesIn returns the logs' states in an index or in a part of one. A root has none.
func statesIn(t *testing.T, key string, b []byte) (states []fragment.LogState) {
	if _, _, isPart := checked.ParsePartKey(key); isPart {
		blocks, err := indexstore.DecodePart(key, b)
		require.NoError(t, err)
		for _, block := range blocks {
			states = append(states, block.States...)
		}
		return states
	}
	f, err := fragment.Decode(b)
	require.NoError(t, err)
	if f.Directory.Index == nil {
		return nil
	}
	return f.Directory.Index.States
}

// Closed writers do not count at any node, after a refused append, or after a take-over.
func TestWriterPerRequestInCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithConfig(func(_ int, c *node.Config) { c.Log.AnonymousProducersMax = 2 }))
		_, err := c.Client().Create(t.Context(), "log", wpd.LogConfig{})
		require.NoError(t, err)
		var want []string
		loop := func(client *wpd.Client) {
			log, err := client.Log(t.Context(), "log")
			require.NoError(t, err)
			for range 5 {
				want = append(want, strconv.Itoa(len(want)))
				_, err := appendOnce(t, log, want[len(want)-1])
				require.NoError(t, err)
				_, err = appendOnce(t, log, "refused", wpd.IfTail(1))
				requireAs[*wpd.TailError](t, err)
			}
			require.Equal(t, want, dataOf(t, log, wpd.Earliest, wpd.Linearizable()))
		}
		loop(c.Client())
		for _, i := range c.All() {
			loop(c.Node(i).Client())
		}
		first := c.Writer("log")
		c.Kill(first)
		time.Sleep(20 * time.Second)
		loop(c.Client())
		require.NotEqual(t, first, c.Writer("log"))
	})
}

func (s *scene) closeProducer(o api.Opened) {
	s.Helper()
	require.NoError(s, s.service().CloseProducer(s.Context(), s.log, o.ID, o.Epoch))
}

// Late copies of a closed writer's batches and of its Close do no harm.
func TestReusedProducer(t *testing.T) {
	inScenes(t, func(s *scene) {
		reuse := api.OpenRequest{Reuse: true}
		a := s.producer(reuse)
		require.True(s, a.Closable)
		s.fill(a, 1, "a")
		s.closeProducer(a)
		s.closeProducer(a)
		require.NotEqual(s, a.ID, s.producer(api.OpenRequest{}).ID, "a released client starts at sequence 1")
		b := s.producer(reuse)
		require.Equal(s, a.ID, b.ID)
		require.EqualValues(s, 1, b.Last)
		s.closeProducer(a)
		require.NotEqual(s, a.ID, s.producer(reuse).ID, "b has it")
		s.send(text(a, 1, "a")).at(1)

		s.reopen() // nothing durable tells that b has it
		s.send(text(a, 1, "a")).at(1)
		s.closeProducer(a)
		require.NotEqual(s, a.ID, s.producer(reuse).ID, "b still has it")
		s.send(text(b, 2, "a")).at(2)
		s.reopen()
		s.send(text(a, 1, "a")).at(1)
		s.send(text(b, 2, "a")).at(2)
		_ = fails[*api.FencedError](s.send(text(a, 3, "zombie")))
		require.Equal(s, []string{"a", "a"}, s.read())
	})
}

func TestProducerWithBatchInFlightIsNotReused(t *testing.T) {
	inScene(t, func(s *scene) {
		a := s.producer(api.OpenRequest{Reuse: true})
		s.fill(a, 1, "a")
		held := s.hold(s.chain())
		late := s.send(text(a, 2, "b"))
		late.waits()
		s.closeProducer(a)
		require.NotEqual(s, a.ID, s.producer(api.OpenRequest{Reuse: true}).ID)
		held.Release()
		late.at(2)
	})
}

func TestReleaseExclusive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 3)
		log, err := c.Client().Create(ctx, "log", wpd.LogConfig{})
		require.NoError(t, err)
		open := func(opts ...wpd.WriterOption) *wpd.Writer {
			w, err := log.Writer(ctx, opts...)
			require.NoError(t, err)
			_, err = w.Append(ctx, []byte("x"))
			require.NoError(t, err)
			return w
		}
		fenced := func(w *wpd.Writer) {
			t.Helper()
			_, err := w.Append(ctx, []byte("fenced"))
			requireAs[*wpd.FencedError](t, err)
		}
		exclusive := func() bool {
			info, err := log.Info(ctx)
			require.NoError(t, err)
			return info.Exclusive
		}
		before := open()
		require.NoError(t, log.ReleaseExclusive(ctx))
		_, err = before.Append(ctx, []byte("x"))
		require.NoError(t, err, "the log was not exclusive")

		owner := open(wpd.Exclusive())
		require.True(t, exclusive())
		_, err = log.Writer(ctx)
		require.ErrorContains(t, err, "wpd log release LOG --exclusive")
		elsewhere, err := c.Node((c.Writer("log")+1)%3).Client().Log(ctx, "log")
		require.NoError(t, err)
		require.NoError(t, elsewhere.ReleaseExclusive(ctx))
		require.False(t, exclusive())
		fenced(owner)
		fenced(before)
		after, named := open(), open(wpd.ProducerID("p"))
		require.NoError(t, log.ReleaseExclusive(ctx))

		c.Kill(c.Writer("log"))
		_, err = after.Append(ctx, []byte("x"))
		require.NoError(t, err)
		open()
		open(wpd.Exclusive())
		require.True(t, exclusive())
		fenced(after)
		fenced(named)
		require.NotContains(t, dataOf(t, log, wpd.Earliest, wpd.Linearizable()), "fenced")
	})
}

// Time bounds hold at the log's writer, at another node and over the network.
func TestTimeBounds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 3)
		log, err := c.Client().Create(ctx, "log", wpd.LogConfig{})
		require.NoError(t, err)
		_, err = appendOnce(t, log, "old")
		require.NoError(t, err)
		began := time.Now()
		at := func(seconds float64) time.Time { return began.Add(time.Duration(seconds * float64(time.Second))) }
		var wg sync.WaitGroup
		for _, client := range []*wpd.Client{c.Client(), c.Node(0).Client(), c.Node(1).Client(), c.Node(2).Client()} {
			log, err := client.Log(ctx, "log")
			require.NoError(t, err)
			expect := func(want string, ends float64, from wpd.Position, opts ...wpd.ReadOption) {
				wg.Go(func() {
					got := fmt.Sprint(dataOf(t, log, from, append(opts, wpd.Follow())...))
					if late := time.Since(at(ends)); got != want || late < 0 || late > time.Second {
						t.Errorf("got %s, %v after second %v; want %s", got, late, ends, want)
					}
				})
			}
			expect("[3 4]", 4, wpd.At(at(2.5)), wpd.Limit(2))
			expect("[3 4]", 6, wpd.At(at(2.5)), wpd.Until(at(6)))
			expect("[]", 7, wpd.At(at(6)), wpd.Until(at(7)))
			expect("[]", 1, wpd.At(at(2.5)), wpd.To(3))
			expect("[old 1]", 1.5, wpd.Earliest, wpd.Until(at(1.5)))
			expect("[old]", 0, wpd.Earliest, wpd.Until(began.Add(time.Microsecond)))
			expect("[]", 0, wpd.Earliest, wpd.Until(time.Unix(0, 0)))
		}
		unfollowed, err := log.Reader(ctx, wpd.At(at(60)))
		require.NoError(t, err)
		for i := 1; i <= 4; i++ {
			time.Sleep(time.Until(at(float64(i))))
			_, err := appendOnce(t, log, strconv.Itoa(i))
			require.NoError(t, err)
		}
		wg.Wait()
		_, err = unfollowed.Next(ctx)
		require.Equal(t, io.EOF, err)
		require.NoError(t, unfollowed.Close())
	})
}

// An entry from before Until is returned although it becomes durable after it.
func TestUntilWaitsForWhatIsInFlight(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 3, testcluster.WithLinks(testcluster.Link{}, testcluster.Link{Delay: 200 * time.Millisecond}))
		log, err := c.Client().Create(ctx, "log", wpd.LogConfig{})
		require.NoError(t, err)
		_, err = appendOnce(t, log, "old")
		require.NoError(t, err)
		until := time.Now().Add(5 * time.Second)
		var wg sync.WaitGroup
		for _, i := range c.All() {
			log, err := c.Node(i).Client().Log(ctx, "log")
			require.NoError(t, err)
			wg.Go(func() {
				if got := fmt.Sprint(dataOf(t, log, wpd.Earliest, wpd.Follow(), wpd.Until(until))); got != "[old slow]" {
					t.Errorf("node %d gave %s", i, got)
				}
			})
		}
		time.Sleep(time.Until(until) - 50*time.Millisecond)
		_, err = appendOnce(t, log, "slow")
		require.NoError(t, err)
		require.True(t, time.Now().After(until), "the store was not slow")
		wg.Wait()
	})
}
