package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// The cluster takes the log after 0.7 s. By then the client is asking.
func TestBatchesFollowTakeoverAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTown(t, 5)
		w.forwards = true
		w.move("n1:1", 7)
		s := w.client("n1:1")
		w.stores(s, 7, 1)
		w.nodes[0].freeze()
		w.nodes[1].freeze()
		o := newOutcomes()
		require.NoError(t, o.append(t.Context(), s, 7, batch(t, 2, 1, 10)))
		time.Sleep(700 * time.Millisecond)
		require.Empty(t, o.in)
		w.move("n3:1", 7)
		moved := time.Now()
		o.wait(t, 1)
		require.ErrorIs(t, o.of(t, 2).err, api.ErrUncertain)
		w.stores(s, 7, 2)
		require.LessOrEqual(t, time.Since(moved), 150*time.Millisecond)
		require.NoError(t, s.Close())
		w.close()
	})
}

// A writer that waits for its flush interval answers probes, so the other nodes hear nothing of it.
func TestSlowWriterCostsFewProbes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTown(t, 3)
		w.move("n1:1", 7)
		w.nodes[0].onHello = func(context.Context) error {
			w.nodes[0].called("hello")
			return nil
		}
		s := w.client("n1:1")
		open := w.nodes[0].hold()
		o := newOutcomes()
		require.NoError(t, o.append(t.Context(), s, 7, batch(t, 1, 1, 10)))
		time.Sleep(1900 * time.Millisecond)
		open()
		o.wait(t, 1)
		require.NoError(t, o.of(t, 1).err)
		time.Sleep(time.Minute)
		require.InDelta(t, 10, w.nodes[0].count("hello"), 2, "five a second, and none while nothing waits")
		require.Zero(t, w.dialled("n2:1")+w.dialled("n3:1"))
		require.NoError(t, s.Close())
		w.close()
	})
}

func TestRepeatableCallLeavesSilentNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTown(t, 3)
		s := w.client("n1:1")
		w.nodes[0].freeze()
		began := time.Now()
		created := make(chan error, 1)
		go func() {
			_, err := s.Create(t.Context(), "a", api.LogConfig{})
			created <- err
		}()
		_, _, err := s.Tail(t.Context(), 7, api.Level{})
		require.NoError(t, err)
		require.Less(t, time.Since(began), 1500*time.Millisecond)
		time.Sleep(5 * time.Second)
		require.Empty(t, created, "a call that cannot be repeated waits for its answer")
		require.ErrorIs(t, <-created, api.ErrUncertain)
		require.NoError(t, s.Close())
		w.close()
	})
}

// A paused node could set the window again after the caller's next change.
func TestOverwritingCallWaitsForSilentNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTown(t, 3)
		s := w.client("n1:1")
		w.nodes[0].freeze()
		set := make(chan error, 1)
		go func() { set <- s.SetTrashWindow(t.Context(), time.Hour) }()
		time.Sleep(5 * time.Second)
		require.Empty(t, set)
		require.NotErrorIs(t, <-set, api.ErrUncertain, "it is repeated once the connection has broken")
		require.NoError(t, s.Close())
		w.close()
	})
}

// If the first attempt took effect after a second one, it would fence the caller.
func TestOpenWaitsForSilentWriterUntilTakeover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTown(t, 3)
		w.forwards = true
		w.move("n1:1", 7)
		s := w.client("n1:1")
		w.nodes[0].freeze()
		opened := make(chan error, 1)
		go func() {
			_, err := s.OpenProducer(t.Context(), api.OpenRequest{Log: 7, Name: "p"})
			opened <- err
		}()
		time.Sleep(3 * time.Second)
		require.Empty(t, opened)
		w.move("n2:1", 7)
		moved := time.Now()
		require.NoError(t, <-opened)
		require.Less(t, time.Since(moved), 600*time.Millisecond)
		require.NoError(t, s.Close())
		w.close()
	})
}

func TestReadLeavesSilentNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTown(t, 3)
		s := w.client("n1:1")
		st, err := s.Read(t.Context(), api.ReadRequest{Log: 7, Follow: true})
		require.NoError(t, err)
		_, err = st.Next(t.Context())
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Zero(t, w.dialled("n2:1")+w.dialled("n3:1"), "an idle log is no reason to leave")
		w.nodes[0].freeze()
		began := time.Now()
		c, err := st.Next(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 2, c.From)
		require.Less(t, time.Since(began), 3500*time.Millisecond)
		require.NoError(t, st.Close())
		require.NoError(t, s.Close())
		w.close()
	})
}

// A stateless instance has no address of its own, and knows no other. Its successor comes before or after the keepalive
// has ended the connection.
func TestSuccessorOfSilentInstance(t *testing.T) {
	for _, after := range []time.Duration{0, 3 * time.Second, 9 * time.Second, 17 * time.Second, 24 * time.Second} {
		bubble.Test(t, func(t *testing.T) {
			w := newTown(t, 2)
			w.forwards = true
			standAlone := func(h *house) { h.self, h.others = "", nil }
			standAlone(w.nodes[0])
			w.nodes[1].kill()
			s := w.client("n1:1", "n2:1")
			w.stores(s, 7, 1)
			w.nodes[0].freeze()
			stored := make(chan time.Time, 2)
			go func() {
				for t.Context().Err() == nil {
					done := make(chan error, 1)
					err := s.Append(t.Context(), api.AppendRequest{Log: 7, Batch: batch(t, 2, 1, 10)}, func(_ api.Ack, err error) { done <- err })
					if err == nil && <-done == nil {
						stored <- time.Now()
						return
					}
					time.Sleep(10 * time.Millisecond)
				}
			}()
			go func() {
				for t.Context().Err() == nil {
					if _, _, err := s.Tail(t.Context(), 7, api.Level{}); err == nil {
						stored <- time.Now()
						return
					}
					time.Sleep(10 * time.Millisecond)
				}
			}()
			time.Sleep(after)
			next := w.nodes[1]
			f := &fake{onAppend: next.append, onTail: next.tail}
			f.onWriter = func(context.Context, *logv1.GetWriterRequest) (*logv1.GetWriterResponse, error) {
				return &logv1.GetWriterResponse{}, nil
			}
			f.serve(t)
			w.mu.Lock()
			next.fake, next.dead = f, false
			w.mu.Unlock()
			ready := time.Now()
			for range 2 {
				took := (<-stored).Sub(ready)
				t.Log(after, took)
				require.Less(t, took, 2*time.Second)
			}
			require.NoError(t, s.Close())
			w.close()
		})
	}
}
