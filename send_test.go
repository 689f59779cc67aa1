package wpd_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func TestRetry(t *testing.T) {
	for _, f := range []fault{notTaken, turnedAway, dropped, replyLost, late} {
		for _, codec := range []wpd.Codec{wpd.CodecNone, wpd.CodecS2, wpd.CodecZstd} {
			t.Run(fmt.Sprint(f, codec), func(t *testing.T) {
				inWorld(t, func(t *testing.T, w *world) {
					writer := w.writer(wpd.Linger(0), wpd.Compress(codec))
					text := string(bytes.Repeat([]byte("text "), 100))
					w.first(fine, f, fine, f, f)
					var pending []*wpd.Pending
					for i := range 5 {
						pending = append(pending, w.async(writer, text+fmt.Sprint(i)))
					}
					for i, p := range pending {
						w.wantLSN(p, wpd.LSN(i+1))
					}
					w.wantContents(text+"0", text+"1", text+"2", text+"3", text+"4")
				})
			})
		}
	}
}

// What followed a refused batch is stored all the same, under a raised epoch.
func TestRefusedMidPipeline(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer(wpd.Linger(0))
		a := w.async(writer, "a")
		refused := make(chan error)
		go func() {
			_, err := writer.Append(t.Context(), []byte("b"), wpd.IfTail(7))
			refused <- err
		}()
		synctest.Wait()
		c, d := w.async(writer, "c"), w.async(writer, "d")
		var tail *wpd.TailError
		if err := <-refused; !errors.As(err, &tail) || tail.Tail != 2 || tail.Want != 7 {
			t.Errorf("Append: %v, want a TailError", err)
		}
		w.wantLSN(a, 1)
		w.wantLSN(c, 2)
		w.wantLSN(d, 3)
		w.wantContents("a", "c", "d")
		if n := len(w.opens); n != 2 || w.opens[1].Epoch != 2 {
			t.Errorf("%d opens, want a raise to epoch 2", n)
		}
		if lsn, err := writer.Append(t.Context(), []byte("e"), wpd.IfTail(4)); lsn != 4 || err != nil {
			t.Errorf("Append: %d, %v", lsn, err)
		}
	})
}

// A batch whose first attempt may have landed, or may still, is refused only
// once a raised epoch keeps it out; if the log has it by then, it is
// acknowledged.
func TestRefusedAfterUnknown(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer(wpd.Linger(0))
		for lsn := range wpd.LSN(3) {
			w.wantLSN(w.async(writer, "a"), lsn+1)
		}
		w.first(late) // comes upon the tail 4 as well
		refused := make(chan error, 1)
		go func() {
			_, err := writer.Append(t.Context(), []byte("x"), wpd.IfTail(9))
			refused <- err
		}()
		synctest.Wait()
		y := w.async(writer, "y")
		var tail *wpd.TailError
		if err := <-refused; !errors.As(err, &tail) || tail.Tail != 4 {
			t.Errorf("Append: %v, want a TailError", err)
		}
		w.wantLSN(y, 4)
		w.mu.Lock()
		defer w.mu.Unlock()
		if len(w.opens) != 2 {
			t.Errorf("%d opens, want a raise before the refusal", len(w.opens))
		}
	})
}

func TestLandsAfterRefusal(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.delay = time.Millisecond
		other, writer := w.writer(wpd.Linger(0)), w.writer(wpd.Linger(0))
		w.lateness = 4 * time.Millisecond
		w.first(late)
		result := make(chan error, 1)
		var lsn wpd.LSN
		go func() {
			var err error
			lsn, err = writer.Append(t.Context(), []byte("x"), wpd.IfTail(2))
			result <- err
		}()
		synctest.Wait()
		// The second attempt, at 2 to 3 ms, comes upon tail 1. Its raise is
		// held up until the tail is 2, and the first attempt has landed.
		w.setOpenFail(func(api.OpenRequest) (before, after error) {
			if len(w.logs[1].batches) < 2 {
				return api.ErrUnavailable, nil
			}
			return nil, nil
		})
		time.Sleep(3500 * time.Microsecond)
		w.wantLSN(w.async(other, "o"), 1)
		if err := <-result; lsn != 2 || err != nil {
			t.Errorf("Append: %d, %v; want 2", lsn, err)
		}
		w.wantLSN(w.async(writer, "y"), 3)
		w.wantContents("o", "x", "y")
	})
}

// An outage that ends with a refusal has had no acknowledgement, but is over too.
func TestBackoffBeginsAnewAfterARefusal(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer(wpd.Linger(0))
		w.first(slices.Repeat([]fault{turnedAway}, 12)...)
		if _, err := writer.Append(t.Context(), []byte("x"), wpd.IfTail(9)); !errors.As(err, new(*wpd.TailError)) {
			t.Errorf("Append: %v, want a TailError", err)
		}
		time.Sleep(time.Minute)
		w.first(turnedAway)
		began := time.Now()
		w.wantLSN(w.async(writer, "a"), 1)
		if took := time.Since(began); took >= 500*time.Millisecond {
			t.Errorf("one retry took %v, which is a pause of the earlier outage", took)
		}
	})
}

func TestFenced(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		old := w.writer(wpd.ProducerID("p"), wpd.Linger(0))
		w.wantLSN(w.async(old, "a"), 1)
		w.first(replyLost)
		unknown := w.async(old, "b")
		w.setFault(nil)
		young := w.writer(wpd.ProducerID("p"))
		if n := young.Stored(); n != 2 {
			t.Errorf("Stored() = %d, want 2", n)
		}
		surely := w.async(old, "c")
		w.wantLSN(unknown, 2) // it was stored before the fence
		var fenced *wpd.FencedError
		if _, err := surely.Wait(t.Context()); !errors.As(err, &fenced) || errors.Is(err, wpd.ErrUncertain) {
			t.Errorf("Wait: %v, want a FencedError", err)
		}
		if _, err := old.Append(t.Context(), nil); !errors.As(err, &fenced) {
			t.Errorf("Append: %v, want a FencedError", err)
		}
		if err := old.Close(); !errors.As(err, &fenced) {
			t.Errorf("Close: %v, want the FencedError of an AppendAsync", err)
		}
		w.wantLSN(w.async(young, "d"), 3)
		w.wantContents("a", "b", "d")
	})
}

func TestFencedUnknown(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		old := w.writer(wpd.Linger(0))
		w.first(dropped)
		unknown := w.async(old, "a")
		w.writer(wpd.Exclusive())
		if _, err := unknown.Wait(t.Context()); !errors.Is(err, wpd.ErrUncertain) {
			t.Errorf("Wait: %v, want ErrUncertain", err)
		}
		if err := old.Flush(t.Context()); !errors.Is(err, wpd.ErrUncertain) {
			t.Errorf("Flush: %v, want ErrUncertain", err)
		}
	})
}

func TestForgottenProducer(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer(wpd.Linger(0))
		w.wantLSN(w.async(writer, "a"), 1)
		w.first(forget) // idle for long, say
		b, c := w.async(writer, "b"), w.async(writer, "c")
		w.wantLSN(b, 2) // neither can have been stored
		w.wantLSN(c, 3)
		w.first(replyLost, fine, forget)
		d, e := w.async(writer, "d"), w.async(writer, "e")
		w.wantErr(d, wpd.ErrUncertain)
		w.wantLSN(e, 5) // acknowledged before the producer went
		w.wantContents("a", "b", "c", "d", "e")
		_ = writer.Flush(t.Context())
	})
}

// An exclusive writer stays exclusive when its producer is forgotten.
func TestForgottenExclusive(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer(wpd.Exclusive(), wpd.Linger(0))
		w.first(forget)
		w.wantLSN(w.async(writer, "a"), 1)
		w.first(forget)
		b := w.async(writer, "b")
		other := w.writer(wpd.Exclusive())
		var fenced *wpd.FencedError
		if _, err := b.Wait(t.Context()); !errors.As(err, &fenced) {
			t.Errorf("Wait: %v, want a FencedError", err)
		}
		w.wantLSN(w.async(other, "c"), 2)
		if _, err := w.log.Writer(t.Context()); !errors.As(err, &fenced) {
			t.Errorf("Writer: %v, want a FencedError", err)
		}
		_ = writer.Flush(t.Context())
	})
}

func TestForgottenNamedProducer(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer(wpd.ProducerID("p"))
		w.first(forget)
		w.wantErr(w.async(writer, "a"), wpd.ErrUnknownProducer)
		if err := writer.Close(); !errors.Is(err, wpd.ErrUnknownProducer) {
			t.Errorf("Close: %v", err)
		}
	})
}

// The reply to a raise is lost. An anonymous producer goes on. A named one
// can't know whether it was itself that raised the epoch, or a rival, and must
// not fence a rival.
func TestRaiseReplyLost(t *testing.T) {
	for _, name := range []string{"", "p"} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				writer := w.writer(wpd.ProducerID(name))
				if _, err := writer.Append(t.Context(), nil, wpd.IfTail(9)); err == nil {
					t.Fatal("Append: no error")
				}
				lost := 0
				w.setOpenFail(func(api.OpenRequest) (before, after error) {
					if lost++; lost > 2 {
						return nil, nil
					}
					return nil, errors.New("the reply was lost")
				})
				p := w.async(writer, "a")
				if name == "" {
					w.wantLSN(p, 1)
					return
				}
				var fenced *wpd.FencedError
				if _, err := p.Wait(t.Context()); !errors.As(err, &fenced) {
					t.Errorf("Wait: %v, want a FencedError", err)
				}
				_ = writer.Close()
			})
		})
	}
}

func TestRaiseAgainstRival(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer(wpd.ProducerID("p"))
		if _, err := writer.Append(t.Context(), nil, wpd.IfTail(9)); err == nil {
			t.Fatal("Append: no error")
		}
		rival := w.writer(wpd.ProducerID("p"))
		var fenced *wpd.FencedError
		if _, err := writer.Append(t.Context(), nil); !errors.As(err, &fenced) {
			t.Errorf("Append: %v, want a FencedError", err)
		}
		w.wantLSN(w.async(rival, "a"), 1)
	})
}

// countingChecks is a service whose claims all hold.
type countingChecks struct {
	*model
	calls, claims atomic.Int64
}

func (s *countingChecks) CheckFences(_ context.Context, claims []logservice.Claim, _ bool) (logservice.ClaimResults, error) {
	s.calls.Add(1)
	s.claims.Add(int64(len(claims)))
	return logservice.ClaimResults{Errors: make([]error, len(claims))}, nil
}

func TestWatchedWritersShareCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &countingChecks{model: newModel()}
		client := wpd.NewClient(s, s.close)
		defer client.Close()
		log, err := client.Create(t.Context(), "log", wpd.LogConfig{})
		require.NoError(t, err)
		writers := make([]*wpd.Writer, 10_000)
		for i := range writers {
			writers[i], err = log.Writer(t.Context())
			require.NoError(t, err)
		}
		time.Sleep(time.Second)
		require.Zero(t, s.calls.Load(), "Done was not called")

		for _, w := range writers {
			w.Done()
		}
		synctest.Wait()
		s.calls.Store(0)
		s.claims.Store(0)
		time.Sleep(300 * time.Millisecond) // one round
		require.EqualValues(t, 10, s.calls.Load())
		require.EqualValues(t, len(writers), s.claims.Load())
	})
}

// The model's checks report no fence.
func TestRefusedAppendClosesDone(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		old := w.writer(wpd.Exclusive())
		old.Done()
		w.writer(wpd.Exclusive())
		time.Sleep(time.Second)
		require.NoError(t, old.Err())
		_, err := old.Append(t.Context(), nil)
		require.ErrorAs(t, err, new(*wpd.FencedError))
		select {
		case <-old.Done():
		case <-time.After(9 * time.Second): // below the limit of a connection's keepalive
			t.Fatal("the writer has not ended")
		}
		require.Equal(t, err, old.Err())
	})
}
