package wpd_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logservice/servicetest"
)

// fill appends batches of the given sizes, one second apart; every entry's
// data is its LSN.
func (w *world) fill(codec wpd.Codec, sizes ...int) (times []time.Time) {
	w.t.Helper()
	writer := w.writer(wpd.Compress(codec))
	lsn := 1
	for _, size := range sizes {
		var entries []wpd.Entry
		for range size {
			entries = append(entries, wpd.Entry{Data: fmt.Append(nil, lsn)})
			lsn++
		}
		ack, err := writer.AppendBatch(w.t.Context(), entries)
		if err != nil {
			w.t.Fatal(err)
		}
		times = append(times, ack.Time)
		time.Sleep(time.Second)
	}
	return times
}

// read returns the LSNs of what a read gives.
func (w *world) read(p wpd.Position, opts ...wpd.ReadOption) []wpd.LSN {
	w.t.Helper()
	var lsns []wpd.LSN
	for e, err := range w.log.Read(w.t.Context(), p, opts...) {
		if err != nil {
			w.t.Fatal(err)
		}
		if string(e.Data) != fmt.Sprint(e.LSN) {
			w.t.Fatalf("LSN %d has %q", e.LSN, e.Data)
		}
		lsns = append(lsns, e.LSN)
	}
	return lsns
}

func TestPositionsAndEnds(t *testing.T) {
	for _, codec := range []wpd.Codec{wpd.CodecNone, wpd.CodecS2} {
		inWorld(t, func(t *testing.T, w *world) {
			at := w.fill(codec, 3, 1, 4, 2) // LSNs 1-3, 4, 5-8, 9-10
			if err := w.log.Trim(t.Context(), 2); err != nil {
				t.Fatal(err)
			}
			for _, test := range []struct {
				name     string
				p        wpd.Position
				opts     []wpd.ReadOption
				from, to wpd.LSN
			}{
				{"earliest", wpd.Earliest, nil, 2, 11},
				{"from", wpd.From(6), nil, 6, 11},
				{"from the tail", wpd.From(11), nil, 11, 11},
				{"last", wpd.Last(3), nil, 8, 11},
				{"last of more than there is", wpd.Last(100), nil, 2, 11},
				{"tail", wpd.Tail, nil, 11, 11},
				{"at", wpd.At(at[2]), nil, 5, 11},
				{"just after", wpd.At(at[2].Add(time.Nanosecond)), nil, 9, 11},
				{"to", wpd.From(3), []wpd.ReadOption{wpd.To(7)}, 3, 7},
				{"until", wpd.From(3), []wpd.ReadOption{wpd.Until(at[2])}, 3, 5},
				{"until just after", wpd.From(3), []wpd.ReadOption{wpd.Until(at[2].Add(1))}, 3, 9},
				{"limit", wpd.From(3), []wpd.ReadOption{wpd.Limit(4)}, 3, 7},
				{"limit of more than there is", wpd.From(3), []wpd.ReadOption{wpd.Limit(400)}, 3, 11},
				{"follow to", wpd.From(3), []wpd.ReadOption{wpd.Follow(), wpd.To(11)}, 3, 11},
			} {
				var want []wpd.LSN
				for lsn := test.from; lsn < test.to; lsn++ {
					want = append(want, lsn)
				}
				if got := w.read(test.p, test.opts...); !slices.Equal(got, want) {
					t.Errorf("%s: got %d, want %d", test.name, got, want)
				}
			}
		})
	}
}

func TestReader(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		at := w.fill(wpd.CodecNone, 3, 1, 4)
		r, err := w.log.Reader(t.Context(), wpd.From(2), wpd.To(8))
		if err != nil {
			t.Fatal(err)
		}
		check := func(want ...wpd.LSN) {
			t.Helper()
			if r.Position() != want[0] {
				t.Errorf("Position() = %d, want %d", r.Position(), want[0])
			}
			entries, err := r.NextBatch(t.Context())
			var got []wpd.LSN
			for _, e := range entries {
				got = append(got, e.LSN)
			}
			if !slices.Equal(got, want) || err != nil {
				t.Errorf("NextBatch: %d, %v; want %d", got, err, want)
			}
		}
		check(2, 3)
		e, err := r.Next(t.Context())
		if e.LSN != 4 || !e.Time.Equal(at[1]) || err != nil {
			t.Errorf("Next: %v, %v; want LSN 4 at %v", e, err, at[1])
		}
		if e, err = r.Next(t.Context()); e.LSN != 5 || err != nil {
			t.Errorf("Next: %v, %v; want LSN 5", e, err)
		}
		check(6, 7)
		if tail, _ := r.Tail(); tail != 9 {
			t.Errorf("Tail() = %d, want 9", tail)
		}
		for range 2 {
			if _, err := r.Next(t.Context()); err != io.EOF {
				t.Errorf("Next: %v, want io.EOF", err)
			}
			if _, err := r.NextBatch(t.Context()); err != io.EOF {
				t.Errorf("NextBatch: %v, want io.EOF", err)
			}
		}
		if r.Position() != 8 {
			t.Errorf("Position() = %d, want 8", r.Position())
		}
		for range 2 {
			if err := r.Close(); err != nil {
				t.Error(err)
			}
		}
		if _, err := r.Next(t.Context()); err != wpd.ErrClosed {
			t.Errorf("Next: %v, want ErrClosed", err)
		}
	})
}

func TestFollow(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		r, err := w.log.Reader(t.Context(), wpd.Tail, wpd.Follow())
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := r.Next(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Next: %v, want DeadlineExceeded", err)
		}
		got := make(chan wpd.Entry)
		go func() {
			for range 2 {
				e, err := r.Next(t.Context())
				if err != nil {
					t.Error(err)
				}
				got <- e
			}
		}()
		writer := w.writer()
		for lsn := range wpd.LSN(2) {
			w.async(writer, "x")
			if e := <-got; e.LSN != lsn+1 {
				t.Errorf("got LSN %d, want %d", e.LSN, lsn+1)
			}
		}
	})
}

func TestReadErrors(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.fill(wpd.CodecNone, 3)
		if err := w.log.Trim(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		var trimmed *wpd.TrimmedError
		if _, err := w.log.Reader(t.Context(), wpd.From(1)); !errors.As(err, &trimmed) || trimmed.First != 3 {
			t.Errorf("%v, want a TrimmedError", err)
		}
		var beyond *wpd.BeyondTailError
		if _, err := w.log.Reader(t.Context(), wpd.From(5)); !errors.As(err, &beyond) || beyond.Tail != 4 {
			t.Errorf("%v, want a BeyondTailError", err)
		}
		if _, err := w.log.Reader(t.Context(), wpd.From(0)); !errors.Is(err, wpd.ErrInvalid) {
			t.Errorf("%v, want ErrInvalid", err)
		}
		if _, err := w.log.Tail(t.Context(), wpd.Limit(1)); !errors.Is(err, wpd.ErrInvalid) {
			t.Errorf("%v, want ErrInvalid", err)
		}
		n := 0
		for _, err := range w.log.Read(t.Context(), wpd.From(1)) {
			if n++; !errors.As(err, &trimmed) {
				t.Errorf("%v, want a TrimmedError", err)
			}
		}
		if n != 1 {
			t.Errorf("Read gave %d things, want the error", n)
		}
	})
}

// What is lost, or was damaged on the way, is said to be lost; the rest is
// read. Limit counts what was returned.
func TestDataLoss(t *testing.T) {
	type got struct {
		lsns []wpd.LSN
		lost [][2]wpd.LSN
	}
	for _, test := range []struct {
		name string
		harm func(w *world)
		opts []wpd.ReadOption
		want got
	}{
		{name: "lost", harm: func(w *world) { w.lost[4] = true },
			want: got{[]wpd.LSN{2, 3, 7, 8}, [][2]wpd.LSN{{4, 7}}}},
		{name: "damaged", harm: func(w *world) {
			b := w.logs[1].batches[1].Bytes()
			b[len(b)-1] ^= 1
		}, want: got{[]wpd.LSN{2, 3, 7, 8}, [][2]wpd.LSN{{4, 7}}}},
		{name: "of another log", harm: func(w *world) {
			w.logs[1].batches[0].Stamp(fragment.Stamp{Log: 2, From: 1})
		}, want: got{[]wpd.LSN{4, 5, 6, 7, 8}, [][2]wpd.LSN{{2, 4}}}},
		{name: "left out", harm: func(w *world) { w.logs[1].batches[1] = w.logs[1].batches[2] },
			want: got{[]wpd.LSN{2, 3, 7, 8}, [][2]wpd.LSN{{4, 7}}}},
		{name: "damaged at the limit", harm: func(w *world) {
			b := w.logs[1].batches[1].Bytes()
			b[len(b)-1] ^= 1
		}, opts: []wpd.ReadOption{wpd.Limit(2)}, want: got{[]wpd.LSN{2, 3}, nil}},
		{name: "lost, with a filter", harm: func(w *world) { w.lost[4] = true },
			opts: []wpd.ReadOption{wpd.Where("lsn % 2 == 0")}, want: got{[]wpd.LSN{2, 8}, [][2]wpd.LSN{{4, 7}}}},
		{name: "damaged, with a filter", harm: func(w *world) {
			b := w.logs[1].batches[1].Bytes()
			b[len(b)-1] ^= 1
		}, opts: []wpd.ReadOption{wpd.Where("lsn % 2 == 0")}, want: got{[]wpd.LSN{2, 8}, [][2]wpd.LSN{{4, 7}}}},
	} {
		t.Run(test.name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.fill(wpd.CodecNone, 3, 3, 2) // LSNs 1-3, 4-6, 7-8
				test.harm(w)
				var have got
				for e, err := range w.log.Read(t.Context(), wpd.From(2), test.opts...) {
					var loss *wpd.DataLossError
					switch {
					case errors.As(err, &loss):
						have.lost = append(have.lost, [2]wpd.LSN{loss.From, loss.To})
					case err != nil:
						t.Fatal(err)
					default:
						have.lsns = append(have.lsns, e.LSN)
					}
				}
				if !slices.Equal(have.lsns, test.want.lsns) || !slices.Equal(have.lost, test.want.lost) {
					t.Errorf("got %v, want %v", have, test.want)
				}
			})
		})
	}
}

func TestClient(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		if _, err := w.client.Create(t.Context(), "log", wpd.LogConfig{}); !errors.Is(err, wpd.ErrExists) {
			t.Errorf("Create: %v, want ErrExists", err)
		}
		if _, err := w.client.Log(t.Context(), "none"); !errors.Is(err, wpd.ErrNotFound) {
			t.Errorf("Log: %v, want ErrNotFound", err)
		}
		var want, got []string
		for i := range 8 {
			want = append(want, fmt.Sprint("many/", i))
			if _, err := w.client.Create(t.Context(), want[i], wpd.LogConfig{}); err != nil {
				t.Fatal(err)
			}
		}
		for info, err := range w.client.Logs(t.Context(), "many/") {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, info.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("Logs: %q, want %q", got, want)
		}
		for range w.client.Logs(t.Context(), "") { //nolint:errcheck // only the early end is tested
			break
		}
		rivals := 3
		err := w.log.Configure(t.Context(), func(c *wpd.LogConfig) {
			if rivals--; rivals > 0 {
				if err := w.log.Configure(t.Context(), func(c *wpd.LogConfig) { c.EntryBytesMax++ }); err != nil {
					t.Error(err)
				}
			}
			c.EntryBytesMax += 100
		})
		if info, _ := w.log.Info(t.Context()); info.Config.EntryBytesMax != 102 || err != nil {
			t.Errorf("Configure: %v, the limit is %d; want 102", err, info.Config.EntryBytesMax)
		}
		var limit *wpd.LimitError
		if _, err := w.writer().Append(t.Context(), make([]byte, 103)); !errors.As(err, &limit) || limit.Limit != 102 {
			t.Errorf("Append: %v, want a LimitError", err)
		}
	})
}

// Close of the client flushes its writers before what they stand on goes.
func TestClientClose(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		p := w.writer(wpd.Linger(time.Hour)).AppendAsync(t.Context(), wpd.Entry{})
		q := w.writer(wpd.Linger(time.Hour)).AppendAsync(t.Context(), wpd.Entry{})
		synctest.Wait()
		if err := w.client.Close(); err != nil {
			t.Error(err)
		}
		for _, p := range []*wpd.Pending{p, q} {
			if _, err := p.Wait(t.Context()); err != nil {
				t.Error(err)
			}
		}
		if _, err := w.log.Writer(t.Context()); err != wpd.ErrClosed {
			t.Errorf("Writer: %v, want ErrClosed", err)
		}
		if _, err := w.log.Tail(t.Context()); err != wpd.ErrClosed {
			t.Errorf("Tail: %v, want ErrClosed", err)
		}
	})
}

// untilCaughtUp follows a log until OnCaughtUp is called, and returns what it has read by then.
func untilCaughtUp(t *testing.T, log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) (seen []string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	opts = append(opts, wpd.Follow(), wpd.OnCaughtUp(func(next wpd.LSN) {
		seen = append(seen, fmt.Sprint("at ", uint64(next)))
		cancel()
	}))
	for e, err := range log.Read(ctx, from, opts...) {
		if err != nil {
			require.ErrorIs(t, err, context.Canceled)
			break
		}
		seen = append(seen, string(e.Data))
	}
	return seen
}

func TestCaughtUpComesOnceBetweenOldAndNewEntries(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		require.Equal(t, []string{"at 1"}, untilCaughtUp(t, w.log, wpd.Earliest))
		writer := w.writer()
		w.wantLSN(writer.AppendBatchAsync(t.Context(), entriesOf("a", "b")), 1)
		require.Equal(t, []string{"at 3"}, untilCaughtUp(t, w.log, wpd.Tail))
		require.Equal(t, []string{"a", "at 3"}, untilCaughtUp(t, w.log, wpd.Earliest, wpd.Where(`text == "a"`)))

		var seen []string
		note := wpd.OnCaughtUp(func(wpd.LSN) { seen = append(seen, "caught up") })
		for e, err := range w.log.Read(t.Context(), wpd.Earliest, wpd.Follow(), wpd.Limit(4), note) {
			require.NoError(t, err)
			seen = append(seen, string(e.Data))
			w.wantLSN(w.async(writer, "new"), e.LSN+2)
		}
		require.Equal(t, []string{"a", "b", "caught up", "new", "new"}, seen)

		for _, err := range w.log.Read(t.Context(), wpd.Earliest, wpd.To(3), wpd.OnCaughtUp(func(wpd.LSN) { t.Error("the read ended earlier") })) {
			require.NoError(t, err)
		}
	})
}

// beforeRead is a service that calls a function before it opens a stream.
type beforeRead struct {
	logservice.Service
	call func()
}

func (s *beforeRead) Read(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	s.call()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return s.Service.Read(ctx, r)
}

func TestCancelledCheckOfTheEndIsNoWarning(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		times := w.fill(wpd.CodecNone, 1, 1)
		service := &beforeRead{Service: w.model, call: func() {}}
		log, err := wpd.NewClient(service).Log(t.Context(), "log")
		require.NoError(t, err)
		r, err := log.Reader(t.Context(), wpd.Earliest, wpd.Until(times[1]), wpd.OnWarning(func(err error) { t.Errorf("warned: %v", err) }))
		require.NoError(t, err)
		defer r.Close()
		_, err = r.Next(t.Context())
		require.NoError(t, err)

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		service.call = cancel
		_, err = r.Next(ctx)
		require.ErrorIs(t, err, context.Canceled)
		_, err = r.Next(t.Context())
		require.ErrorIs(t, err, io.EOF)
	})
}

// scripted is a service whose reads all give the same batches.
type scripted struct {
	servicetest.Stub
	batches []fragment.Batch
}

func (scripted) Lookup(context.Context, string) (logservice.Found, error) {
	return logservice.Found{ID: 1}, nil
}
func (scripted) Position() wpd.LSN { return 1 }
func (scripted) Close() error      { return nil }

func (s scripted) Read(context.Context, api.ReadRequest) (api.Stream, error) { return &s, nil }

func (s scripted) Filter(ctx context.Context, r api.FilterRequest) (api.FilterStream, error) {
	return filter.Open(ctx, s, r)
}

func (s *scripted) Next(context.Context) (api.Chunk, error) {
	if len(s.batches) == 0 {
		return api.Chunk{}, io.EOF
	}
	b := s.batches[0]
	s.batches = s.batches[1:]
	return api.Chunk{Batches: []fragment.Batch{b}, From: b.From(), To: b.To(), Tail: 100}, nil
}

func TestLossIsNotTakenForCleaning(t *testing.T) {
	sparse := func(from, to wpd.LSN, kept ...wpd.LSN) fragment.Batch {
		var b fragment.SparseBuilder
		b.Reset(from)
		for _, lsn := range kept {
			b.Add(lsn, fragment.Micros(lsn), fragment.Entry{Data: []byte("x")})
		}
		return b.Finish(1, to, fragment.BatchMeta{})
	}
	damaged := sparse(30, 40, 39)
	damaged.Bytes()[damaged.Len()-1]++
	client := wpd.NewClient(scripted{batches: []fragment.Batch{sparse(1, 10, 3, 6, 9), sparse(20, 30, 25), damaged, sparse(40, 50), sparse(50, 60, 50)}})
	defer client.Close()
	log, err := client.Log(t.Context(), "table")
	require.NoError(t, err)

	for _, where := range []string{"", "true"} {
		read := func(from wpd.Position, limit uint64) string {
			var got []string
			for e, err := range log.Read(t.Context(), from, wpd.Where(where), wpd.Limit(limit)) {
				if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
					got = append(got, fmt.Sprintf("lost:%d-%d", loss.From, loss.To))
					continue
				}
				require.NoError(t, err)
				require.EqualValues(t, e.LSN, e.Time.UnixMicro())
				got = append(got, fmt.Sprint(e.LSN))
			}
			return strings.Join(got, " ")
		}
		require.Equal(t, "3 6 9 lost:10-20 25 lost:30-40 50", read(wpd.Earliest, 0))
		require.Equal(t, "3 6", read(wpd.Earliest, 2))
		require.Equal(t, "6", read(wpd.At(time.UnixMicro(4)), 1))
	}
}

func TestReadFromTailStartsAtTheCall(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		writer := w.writer()
		w.wantLSN(w.async(writer, "before"), 1)
		entries := w.log.Read(ctx, wpd.Tail, wpd.Follow(), wpd.Limit(1))
		w.wantLSN(w.async(writer, "after"), 2)

		var got []string
		for e, err := range entries {
			require.NoError(t, err)
			got = append(got, string(e.Data))
		}
		require.Equal(t, []string{"after"}, got)
	})
}

// oneCursor adds a single cursor to a model.
type oneCursor struct {
	*model
	next fragment.LSN
}

func (c *oneCursor) OpenCursor(context.Context, fragment.LogID, string, api.CursorStart) (api.Cursor, error) {
	return api.Cursor{Next: c.next}, nil
}

func (c *oneCursor) CommitCursor(_ context.Context, r logservice.Commit) (api.Cursor, error) {
	c.next = max(c.next, r.Next)
	return api.Cursor{Next: c.next}, nil
}

func TestCommitStopsAtALoss(t *testing.T) {
	lose := func(w *world) { w.lost[4] = true }
	damage := func(w *world) {
		b := w.logs[1].batches[1].Bytes()
		b[len(b)-1] ^= 1
	}
	for name, test := range map[string]struct {
		harm func(*world)
		opt  wpd.ReadOption
		want wpd.LSN
	}{
		"lost":      {lose, wpd.Limit(0), 4},
		"damaged":   {damage, wpd.Limit(0), 4},
		"malformed": {malformSecondEntry, wpd.Limit(0), 5},
		"filtered":  {lose, wpd.Where("lsn == 1"), 4},
		"skipped":   {lose, wpd.SkipLost(), 9},
	} {
		t.Run(name, func(t *testing.T) {
			inWorldOf(t, "embedded", func(t *testing.T, w *world) {
				w.fill(wpd.CodecNone, 3, 3, 2) // LSNs 1-3, 4-6, 7-8
				test.harm(w)
				cursor := &oneCursor{model: w.model, next: 1}
				client := wpd.NewClient(cursor)
				defer func() { require.NoError(t, client.Close()) }()
				log, err := client.Log(t.Context(), "log")
				require.NoError(t, err)
				r, err := log.CursorReader(t.Context(), "c", wpd.Earliest, test.opt)
				require.NoError(t, err)
				defer r.Close()
				var losses []error
				for !errors.Is(err, io.EOF) {
					if _, err = r.NextBatch(t.Context()); err != nil && !errors.Is(err, io.EOF) {
						require.ErrorAs(t, err, new(*wpd.DataLossError))
						losses = append(losses, err)
					}
				}
				require.Len(t, losses, 1)
				if err := r.Commit(t.Context()); test.want == r.Position() {
					require.NoError(t, err)
				} else {
					require.ErrorIs(t, err, losses[0])
				}
				require.Equal(t, test.want, cursor.next)
				require.NoError(t, r.CommitTo(t.Context(), test.want))
			})
		})
	}
}

// malformSecondEntry makes the length of LSN 5 too large, under checksums that are right.
func malformSecondEntry(w *world) {
	const prefixLen, offPayloadSum, offCount, entryLen = 16, 16, 56, 2 // as docs/internals/format.md has them
	batch := w.logs[1].batches[1]
	b := batch.Bytes()
	headerLen := len(b) - batch.RawLen()
	b[headerLen+entryLen] = 100
	binary.LittleEndian.PutUint32(b[offPayloadSum:], fragment.Checksum(b[headerLen:], b[:prefixLen], b[offCount:headerLen]))
	batch.Stamp(fragment.Stamp{Log: 1, From: batch.From(), Time: batch.Time()})
	require.NoError(w.t, batch.Verify(1))
}
