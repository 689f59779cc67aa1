package wpd_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/logservice"
)

func TestAppendContext(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer()
		w.setFault(func(*attempt) fault { return turnedAway })
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Millisecond)
		defer cancel()
		_, err := writer.Append(ctx, []byte("a"))
		if !errors.Is(err, wpd.ErrUncertain) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Append: %v, want ErrUncertain and DeadlineExceeded", err)
		}
		if err := writer.Flush(ctx); !errors.Is(err, wpd.ErrUncertain) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Flush: %v, want ErrUncertain and DeadlineExceeded", err)
		}
		if _, err := writer.Append(ctx, []byte("b")); errors.Is(err, wpd.ErrUncertain) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Append with an ended ctx: %v, want DeadlineExceeded only", err)
		}
		w.setFault(nil)
		if err := writer.Flush(t.Context()); err != nil {
			t.Errorf("Flush: %v", err)
		}
		w.wantContents("a") // it was not withdrawn
	})
}

func TestInFlightRoom(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer(wpd.InFlight(1000))
		a := w.async(writer, string(make([]byte, 5000))) // alone, it may be larger
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		defer cancel()
		start := time.Now()
		p := writer.AppendAsync(ctx, wpd.Entry{Data: []byte("b")})
		if waited := time.Since(start); waited != 5*time.Millisecond {
			t.Errorf("waited %v for room, want 5 ms", waited)
		}
		if _, err := p.Wait(t.Context()); errors.Is(err, wpd.ErrUncertain) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Wait: %v, want DeadlineExceeded only", err)
		}
		if err := writer.Flush(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Flush: %v, want DeadlineExceeded", err)
		}
		w.wantLSN(a, 1)
		for i := range 100 {
			writer.AppendAsync(t.Context(), wpd.Entry{Data: fmt.Append(nil, i)})
		}
		if err := writer.Flush(t.Context()); err != nil {
			t.Error(err)
		}
		if got := w.contents(); len(got) != 101 || got[100] != "99" {
			t.Errorf("%d entries, want 101", len(got))
		}
	})
}

// Many writers don't have more room than their client.
func TestInFlightOfClient(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.cost = true
		mib := wpd.Entry{Data: make([]byte, 1<<20)}
		a, b, c := w.writer(), w.writer(), w.writer()
		for range 63 {
			a.AppendAsync(t.Context(), mib)
			b.AppendAsync(t.Context(), mib)
		}
		c.AppendAsync(t.Context(), mib)
		c.AppendAsync(t.Context(), mib)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := c.AppendAsync(ctx, mib).Wait(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Wait: %v, want DeadlineExceeded", err)
		}
		if err := c.Flush(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Flush: %v, want DeadlineExceeded", err)
		}
		c.AppendAsync(t.Context(), mib)
	})
}

// Batches grow until those that may be in flight hold what InFlight allows. Neither the client nor its connection
// holds them back.
func TestInFlightOfLargeEntries(t *testing.T) {
	entry := wpd.Entry{Data: make([]byte, 512<<10)}
	for _, c := range []struct{ inFlight, entries int }{
		{inFlight: 0, entries: 180},
		{inFlight: 200 << 20, entries: 400},
	} {
		t.Run(fmt.Sprint(c.inFlight), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.cost = true
				writer := w.writer(wpd.InFlight(c.inFlight))
				start := time.Now()
				for range c.entries {
					writer.AppendAsync(t.Context(), entry)
				}
				if err := writer.Flush(t.Context()); err != nil {
					t.Error(err)
				}
				if took := time.Since(start); took != w.delay {
					t.Errorf("took %v, want one round trip of %v", took, w.delay)
				}
			})
		})
	}
}

func TestInFlightBatches(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer(wpd.Linger(0))
		for i := range 200 {
			w.async(writer, fmt.Sprint(i))
		}
		if n := len(w.sent()); n != fragment.InFlightMax {
			t.Errorf("%d batches in flight, want %d", n, fragment.InFlightMax)
		}
		if err := writer.Flush(t.Context()); err != nil {
			t.Error(err)
		}
		if got := w.contents(); len(got) != 200 || got[199] != "199" {
			t.Errorf("%d entries, want 200", len(got))
		}
	})
}

// A writer with a small limit closes a batch at half of it. If it is backlogged under load, the next batch waits to become
// as full, but only until nothing is in flight.
func TestSmallInFlightIsSentInHalves(t *testing.T) {
	const small = 64 << 10
	for name, c := range map[string]struct {
		opts                []wpd.WriterOption
		loadMiB             int
		entries, entryBytes int
		beforeAck, afterAck []int
	}{
		"backlogged":   {[]wpd.WriterOption{wpd.InFlight(small)}, 16, 40, 1024, []int{1, 31}, []int{1, 31, 9}},
		"at its limit": {[]wpd.WriterOption{wpd.InFlight(small)}, 16, 63, 1024, []int{1, 31, 31}, []int{1, 31, 31, 1}},
		"tiny entries": {[]wpd.WriterOption{wpd.InFlight(small)}, 16, 600, 1, []int{1, 512}, []int{1, 512, 88}},
		"quiet":        {[]wpd.WriterOption{wpd.InFlight(small)}, 16, 5, 1024, []int{1, 5}, []int{1, 5}},
		"no load":      {[]wpd.WriterOption{wpd.InFlight(small)}, 0, 40, 1024, []int{1, 31, 9}, []int{1, 31, 9}},
		"own linger":   {[]wpd.WriterOption{wpd.InFlight(small), wpd.Linger(time.Millisecond)}, 16, 40, 1024, []int{1, 31, 9}, []int{1, 31, 9}},
		"large limit":  {nil, 16, 40, 1024, []int{1, 40}, []int{1, 40}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				writer, other := w.writer(c.opts...), w.writer()
				for range c.loadMiB {
					other.AppendBatchAsync(t.Context(), []wpd.Entry{{Data: make([]byte, 1<<20)}})
				}
				synctest.Wait()
				skip := len(w.sent())
				w.async(writer, "alone")
				for range c.entries {
					writer.AppendAsync(t.Context(), wpd.Entry{Data: make([]byte, c.entryBytes)})
				}
				time.Sleep(w.delay / 2)
				if got := w.sent()[skip:]; !slices.Equal(got, c.beforeAck) {
					t.Errorf("batches of %v entries before an acknowledgement, want %v", got, c.beforeAck)
				}
				time.Sleep(w.delay)
				if got := w.sent()[skip:]; !slices.Equal(got, c.afterAck) {
					t.Errorf("batches of %v entries in the end, want %v", got, c.afterAck)
				}
			})
		})
	}
}

// bucketOutage acknowledges only the log "journal", until over is closed.
type bucketOutage struct {
	*model
	journal fragment.LogID
	over    chan struct{}
}

func (o *bucketOutage) Lookup(ctx context.Context, name string) (logservice.Found, error) {
	found, err := o.model.Lookup(ctx, name)
	found.Journal = name == "journal"
	return found, err
}

func (o *bucketOutage) Append(_ context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	ack := api.Ack{From: fragment.LSN(r.Batch.FirstSeq()), To: fragment.LSN(r.Batch.LastSeq() + 1)}
	if r.Log == o.journal {
		ack.Durability = api.DurabilityJournal
	} else {
		<-o.over
	}
	go done(ack, nil)
	return nil
}

func TestJournalLogHasRoomBesideManyStuckLogs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newModel()
		info, err := m.Create(t.Context(), "journal", api.LogConfig{})
		require.NoError(t, err)
		outage := &bucketOutage{model: m, journal: info.ID, over: make(chan struct{})}
		client := wpd.NewClient(outage, m.close)
		defer func() { require.NoError(t, client.Close()) }()
		defer close(outage.over)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		entry := wpd.Entry{Data: make([]byte, 900<<10)}
		var refusal error
		for i := 0; refusal == nil && i < 200; i++ {
			log, err := client.Create(t.Context(), fmt.Sprint("bucket-", i), wpd.LogConfig{})
			require.NoError(t, err)
			w, err := log.Writer(t.Context())
			require.NoError(t, err)
			if w.AppendAsync(ctx, entry); ctx.Err() != nil {
				refusal = w.Flush(t.Context())
			}
		}
		require.ErrorContains(t, refusal, "the client's buffer is full")

		log, err := client.Log(t.Context(), "journal")
		require.NoError(t, err)
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for range 2 {
			_, err = w.Append(ctx, entry.Data)
			require.NoError(t, err)
		}
	})
}

// TestReadyBytes: who appends says how much is ready to be appended, of all
// writers of the client together, so that a fragment is kept open for it.
func TestReadyBytes(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		said := func() []int {
			w.mu.Lock()
			defer w.mu.Unlock()
			s := w.ready
			w.ready = nil
			return s
		}
		writers := []*wpd.Writer{w.writer(), w.writer()}
		for range 3 {
			_, err := writers[0].Append(t.Context(), make([]byte, 1000))
			require.NoError(t, err)
		}
		for _, n := range said() {
			require.InDelta(t, 1000, n, 300, "the batch itself")
		}

		const entries, bytes = 400, 10_000
		for i := range entries {
			writers[i%2].AppendAsync(t.Context(), wpd.Entry{Data: make([]byte, bytes)})
		}
		for _, x := range writers {
			require.NoError(t, x.Flush(t.Context()))
		}
		got := said()
		require.Greater(t, slices.Max(got), entries*bytes/4, "of both writers: %v", got)
		require.Less(t, slices.Max(got), entries*bytes*2, "about: what is under way to the stream may count twice")

		_, err := writers[1].Append(t.Context(), make([]byte, 1000))
		require.NoError(t, err)
		require.InDelta(t, 1000, said()[0], 300, "nothing is left over")
		for _, x := range writers {
			require.NoError(t, x.Close())
		}
	})
}

func TestValueSizes(t *testing.T) {
	test := func(t *testing.T, w *world) {
		ctx := t.Context()
		smallEntries := wpd.LogConfig{EntryBytesMax: 263} // a chunk has 200 bytes
		require.NoError(t, w.log.Configure(ctx, func(c *wpd.LogConfig) { *c = smallEntries }))
		writer := w.writer(wpd.InFlight(1000))
		for size, lsns := range map[int]wpd.LSN{0: 1, 263: 1, 264: 3, 400: 3, 401: 4, 5000: 26} {
			want := make([]byte, size)
			_, _ = rand.NewChaCha8([32]byte{byte(size), byte(size >> 8)}).Read(want) // it never fails
			tail, err := w.log.Tail(ctx, wpd.Linearizable())
			require.NoError(t, err)
			lsn, err := writer.AppendValue(ctx, iotest.HalfReader(bytes.NewReader(want)), nil)
			require.NoError(t, err)
			require.Equal(t, lsns, lsn+1-tail, "%d bytes", size)

			value, err := w.log.OpenValue(ctx, lsn)
			require.NoError(t, err)
			got, err := io.ReadAll(value)
			require.NoError(t, err)
			require.NoError(t, value.Close())
			require.EqualValues(t, size, value.Size())
			require.True(t, bytes.Equal(want, got), "the value of %d bytes differs", size)
		}
	}
	inWorldOf(t, "embedded", test)
	inWorldOf(t, "remote", test)
}

// withoutSpans is a node of a release before 0.6.0, which would take the chunks of a value for entries.
type withoutSpans struct{ *model }

func (withoutSpans) SetValueSpan(context.Context, largevalue.Span) error {
	return fmt.Errorf("%w: upgrade it", wpd.ErrInvalid)
}

func TestOlderNodeGetsNoLargeValue(t *testing.T) {
	inWorldOf(t, "embedded", func(t *testing.T, w *world) {
		older := wpd.NewClient(withoutSpans{w.model})
		defer older.Close()
		log, err := older.Log(t.Context(), "log")
		require.NoError(t, err)
		writer, err := log.Writer(t.Context())
		require.NoError(t, err)
		_, err = writer.AppendValue(t.Context(), bytes.NewReader(make([]byte, 2<<20)), nil)
		require.ErrorIs(t, err, wpd.ErrInvalid)
		require.ErrorContains(t, err, "upgrade it")
		_, err = writer.AppendValue(t.Context(), strings.NewReader("small"), nil)
		require.NoError(t, err)
		w.wantContents("small")
	})
}
