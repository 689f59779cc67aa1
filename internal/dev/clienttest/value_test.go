package clienttest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A log with smallEntries stores a value in chunks of chunkBytes.
var smallEntries = wpd.LogConfig{EntryBytesMax: 263}

const chunkBytes = 200

// valueLog is a log with a writer.
type valueLog struct {
	*wpd.Log
	t *testing.T
	w *wpd.Writer
}

func newValueLog(t *testing.T, client *wpd.Client, name string, config wpd.LogConfig, opts ...wpd.WriterOption) valueLog {
	log, err := client.Create(t.Context(), name, config)
	require.NoError(t, err)
	return valueLog{Log: log, t: t}.withWriter(opts...)
}

func (l valueLog) withWriter(opts ...wpd.WriterOption) valueLog {
	w, err := l.Writer(l.t.Context(), opts...)
	require.NoError(l.t, err)
	l.w = w
	return l
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)}).Read(data) // it never fails
	return data
}

// during is a reader without bytes that calls a function when a value has got so far.
type during func()

func (f during) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

// halves returns a value of 4 chunks, and calls f once the first 2 are durable.
func (l valueLog) halves(f func()) io.Reader {
	data := randomBytes(4 * chunkBytes)
	tail := l.tail()
	return io.MultiReader(bytes.NewReader(data[:2*chunkBytes]), during(func() {
		_, err := l.Tail(l.t.Context(), wpd.AtLeast(tail+1))
		require.NoError(l.t, err)
		f()
	}), bytes.NewReader(data[2*chunkBytes:]))
}

func (l valueLog) tail() wpd.LSN {
	tail, err := l.Tail(l.t.Context(), wpd.Linearizable())
	require.NoError(l.t, err)
	return tail
}

func (l valueLog) append(data string) {
	_, err := l.w.Append(l.t.Context(), []byte(data))
	require.NoError(l.t, err)
}

func (l valueLog) appendValue(r io.Reader, headers ...wpd.Header) wpd.LSN {
	lsn, err := l.w.AppendValue(l.t.Context(), r, headers)
	require.NoError(l.t, err)
	return lsn
}

// abandon leaves 2 chunks without a final entry.
func (l valueLog) abandon() {
	broken := iotest.ErrReader(io.ErrUnexpectedEOF)
	_, err := l.w.AppendValue(l.t.Context(), io.MultiReader(bytes.NewReader(randomBytes(2*chunkBytes+1)), broken), nil)
	require.ErrorIs(l.t, err, io.ErrUnexpectedEOF)
	if l.w.Err() == nil { // a named writer has stopped
		require.NoError(l.t, l.w.Flush(l.t.Context()))
	}
}

func (l valueLog) wantValue(lsn wpd.LSN, want []byte) {
	l.t.Helper()
	v, err := l.OpenValue(l.t.Context(), lsn)
	require.NoError(l.t, err)
	got, err := io.ReadAll(v)
	require.NoError(l.t, err)
	require.NoError(l.t, v.Close())
	require.EqualValues(l.t, len(want), v.Size())
	require.True(l.t, bytes.Equal(want, got), "the value at LSN %d differs", lsn)
}

// seen describes what a read returns: an entry's data, a large value's size, or ! and the LSN of a *LargeValueError.
func (l valueLog) seen(from wpd.Position, opts ...wpd.ReadOption) string {
	l.t.Helper()
	var all []string
	for e, err := range l.Read(l.t.Context(), from, append(opts, wpd.Linearizable())...) {
		size, large := e.LargeValue()
		switch stop, stopped := errors.AsType[*wpd.LargeValueError](err); {
		case stopped:
			all = append(all, fmt.Sprint("!", uint64(stop.LSN)))
		case large:
			all = append(all, fmt.Sprint(size))
		default:
			require.NoError(l.t, err)
			all = append(all, string(e.Data))
		}
	}
	return strings.Join(all, " ")
}

func TestReadersOfLargeValues(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 1)
		l := newValueLog(t, c.Client(), "log", smallEntries, wpd.Compress(wpd.CodecZstd))
		other := l.withWriter()
		l.append("a")
		l.abandon()
		l.append("b")
		require.Equal(t, "a b", l.seen(wpd.Earliest, wpd.Limit(2)))
		name := wpd.Header{Key: "name", Value: []byte("outer")}
		var inner wpd.LSN
		outer := l.appendValue(l.halves(func() {
			l.append("c")
			inner = other.appendValue(bytes.NewReader(randomBytes(300)))
		}), name)
		l.append("d")
		l.abandon()
		require.Equal(t, []wpd.LSN{10, 13}, []wpd.LSN{inner, outer})
		l.wantValue(outer, randomBytes(800))
		l.wantValue(inner, randomBytes(300))
		for _, chunk := range []wpd.LSN{2, 12} {
			_, err := l.OpenValue(ctx, chunk)
			require.ErrorIs(t, err, wpd.ErrNoEntry)
		}
		_, err := l.Get(ctx, outer)
		require.Equal(t, &wpd.LargeValueError{LSN: outer, Size: 800}, err)

		all := []string{"a", "b", "c", "300", "800", "d"}
		for _, where := range []wpd.ReadOption{wpd.Where(""), wpd.Where("true")} {
			require.Equal(t, "a b c !10", l.seen(wpd.Earliest, where))
			require.Equal(t, "!13", l.seen(wpd.From(13), where))
			require.Equal(t, "800 d", l.seen(wpd.From(12), where, wpd.LargeValues()))
			for n := 1; n <= 7; n++ {
				require.Equal(t, strings.Join(all[:min(n, 6)], " "), l.seen(wpd.Earliest, where, wpd.LargeValues(), wpd.Limit(uint64(n))))
				require.Equal(t, strings.Join(all[max(0, 6-n):], " "), l.seen(wpd.Last(uint64(n)), where, wpd.LargeValues()))
			}
		}
		require.Equal(t, "d", l.seen(wpd.Last(1)))

		require.Equal(t, "800", l.seen(wpd.Earliest, wpd.LargeValues(), wpd.Where(`size > 300 && headers["name"] == "outer"`)))
		for _, where := range []string{`text == ""`, `text.contains("x")`, `json.x == 1`} {
			r, err := l.Reader(ctx, wpd.Earliest, wpd.Where(where))
			require.NoError(t, err)
			_, err = r.Next(ctx)
			require.ErrorIs(t, err, io.EOF)
			require.EqualValues(t, 2, r.Counts().Failed, where)
			require.Contains(t, r.Warnings()[0], "the one at LSN 10")
			require.NoError(t, r.Close())
		}
		count, err := l.Reader(ctx, wpd.Earliest, wpd.CountOnly(), wpd.Limit(7))
		require.NoError(t, err)
		defer count.Close()
		_, err = count.Next(ctx)
		require.ErrorIs(t, err, io.EOF)
		require.EqualValues(t, 6, count.Counts().Matched)

		r, err := l.Reader(ctx, wpd.From(outer), wpd.LargeValues())
		require.NoError(t, err)
		defer r.Close()
		e, err := r.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, name, e.Headers[0])
		_, err = other.w.AppendAsync(ctx, e).Wait(ctx)
		require.ErrorIs(t, err, wpd.ErrInvalid, "a copy of the entry would lack the data")
		_, err = other.w.AppendBatch(ctx, []wpd.Entry{e})
		require.ErrorIs(t, err, wpd.ErrInvalid)
		_, err = c.Client().AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: l.Log, Entries: []wpd.Entry{e}}}})
		require.ErrorIs(t, err, wpd.ErrInvalid)
		for err = nil; err == nil; {
			_, err = r.Next(ctx)
		}
		_, err = l.w.AppendValue(ctx, bytes.NewReader(randomBytes(300)), nil, wpd.IfTail(r.Position()))
		require.NoError(t, err, "the position has passed the abandoned chunks")
		require.ErrorIs(t, other.w.Close(), wpd.ErrInvalid)
	})
}

func TestCursorsAtLargeValues(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		l := newValueLog(t, testcluster.New(t, 1).Client(), "log", smallEntries)
		consume := func(cursor string, opts ...wpd.ReadOption) wpd.LSN {
			r, err := l.CursorReader(ctx, cursor, wpd.Earliest, opts...)
			require.NoError(t, err)
			defer r.Close()
			for err == nil {
				_, err = r.NextBatch(ctx)
			}
			require.NoError(t, r.Commit(ctx))
			c, err := l.Cursor(ctx, cursor)
			require.NoError(t, err)
			return c.Next
		}
		l.append("a")
		consume("held")
		_, err := l.HoldCursor(ctx, "held", true)
		require.NoError(t, err)
		lsn := l.appendValue(l.halves(func() {
			require.EqualValues(t, 2, consume("held", wpd.LargeValues()), "the hold keeps the chunks")
		}))
		require.Equal(t, lsn, consume("unaware"), "the cursor does not pass a value that was not returned")
		require.EqualValues(t, 2, consume("held"))
		require.Equal(t, lsn+1, consume("held", wpd.LargeValues()))
	})
}

func TestInterruptedValue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) {
			c.Cluster.Heartbeat, c.Cluster.LeaseTTL = 6*time.Second, 30*time.Second // the idle hours cost fewer ticks
		}))
		for _, producer := range []string{"", "named"} {
			l := newValueLog(t, c.Client(), "log"+producer, smallEntries, wpd.ProducerID(producer), wpd.Exclusive(), wpd.ContinueOnError())
			fails := func(ctx context.Context, f func(), opts ...wpd.AppendOption) error {
				tail := l.tail()
				_, err := l.w.AppendValue(ctx, l.halves(f), nil, opts...)
				require.Error(t, err)
				require.NotErrorIs(t, err, wpd.ErrUncertain)
				require.Equal(t, l.w.Err(), l.w.Flush(t.Context()), "only the caller gets the error of a chunk")
				require.GreaterOrEqual(t, l.tail(), tail+2)
				return err
			}
			ctx, cancel := context.WithCancel(t.Context())
			require.ErrorIs(t, fails(ctx, cancel), context.Canceled)
			ctx = t.Context()
			require.ErrorAs(t, fails(ctx, func() { expireAndTrim(t, c, l) }), new(*wpd.TrimmedError))
			require.ErrorAs(t, fails(ctx, func() { l.append("a") }, wpd.IfTail(l.tail())), new(*wpd.TailError))
			require.ErrorAs(t, fails(ctx, func() {}, wpd.IfTail(l.tail()+1)), new(*wpd.TailError))
			var successor valueLog
			require.ErrorAs(t, fails(ctx, func() { successor = l.withWriter(wpd.Exclusive()) }), new(*wpd.FencedError))
			l = successor
			compact := func() { require.NoError(t, l.Configure(ctx, func(c *wpd.LogConfig) { c.Compaction.Enabled = true })) }
			require.ErrorIs(t, fails(ctx, compact), wpd.ErrInvalid)
			require.Equal(t, "a", l.seen(wpd.Earliest, wpd.LargeValues()))
		}
	})
}

func TestValueCountsOnceForStored(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		for name, exclusive := range map[string][]wpd.WriterOption{"shared": nil, "exclusive": {wpd.Exclusive()}} {
			opts := append(exclusive, wpd.ProducerID("import"))
			l := newValueLog(t, c.Client(), name, smallEntries, opts...)
			l.append("a")
			l.wantValue(l.appendValue(bytes.NewReader(randomBytes(900))), randomBytes(900))
			l.abandon()
			_, err := l.w.Append(t.Context(), []byte("too early"))
			require.ErrorIs(t, err, wpd.ErrStopped)
			require.EqualValues(t, 2, l.withWriter(opts...).w.Stored())
		}
	})
}

func TestValueThroughATakeover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		config := smallEntries
		config.Durability = wpd.DurabilityJournal
		l := newValueLog(t, c.Client(), "log", config, wpd.ProducerID("named"), wpd.Exclusive())
		first := c.Writer("log")
		lsn := l.appendValue(l.halves(func() { c.Kill(first) }))
		require.NotEqual(t, first, c.Writer("log"))
		require.EqualValues(t, 5, lsn)
		l.wantValue(lsn, randomBytes(800))
	})
}

func TestValueInATrimmedForkedOrCompactedLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 1)
		l := newValueLog(t, c.Client(), "log", smallEntries)
		lsn := l.appendValue(l.halves(func() { put(t, l.Log, "k=1", "k=2") }))
		fork := func(name string, at wpd.LSN) valueLog {
			log, err := l.Fork(ctx, name, wpd.ForkOptions{At: at})
			require.NoError(t, err)
			return valueLog{Log: log, t: t}
		}
		require.Equal(t, "1 2", fork("cut", lsn).seen(wpd.Earliest))
		whole := fork("whole", lsn+1)

		require.NoError(t, l.Configure(ctx, func(c *wpd.LogConfig) { c.Compaction = forgetful }))
		_, err := c.Client().RunGC(ctx)
		require.NoError(t, err)
		require.Equal(t, "2 800", l.seen(wpd.Earliest, wpd.LargeValues()))
		l.wantValue(lsn, randomBytes(800))

		require.NoError(t, l.Trim(ctx, 2))
		require.Equal(t, "2 800", l.seen(wpd.Earliest, wpd.LargeValues()))
		l.wantValue(lsn, randomBytes(800))
		require.NoError(t, l.Trim(ctx, lsn+1))
		_, err = l.OpenValue(ctx, lsn)
		require.ErrorAs(t, err, new(*wpd.TrimmedError))
		whole.wantValue(lsn, randomBytes(800))
	})
}

func TestPrimaryDoesNotTrimThroughItsValues(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		l := newValueLog(t, testcluster.New(t, 1).Client(), "log", smallEntries, wpd.Exclusive())
		wantFirst := func(want wpd.LSN) {
			t.Helper()
			info, err := l.Info(ctx)
			require.NoError(t, err)
			require.Equal(t, want, info.First)
		}
		save := func(last wpd.LSN, keep int) {
			_, err := l.w.SaveSnapshot(ctx, wpd.Through(last), strings.NewReader("state"), wpd.SnapshotOptions{Trim: true, Keep: keep})
			require.NoError(t, err)
		}
		l.append("a")
		lsn := l.appendValue(l.halves(func() { // the chunks are at 2, 3, 5 and 6
			l.append("b")
			save(4, 1)
			wantFirst(2)
		}))
		require.NoError(t, l.w.Trim(ctx, 5))
		save(lsn, 2) // the oldest boundary is still inside the value
		wantFirst(2)
		l.wantValue(lsn, randomBytes(800))

		l.abandon()
		l.append("c")
		save(l.tail()-1, 1)
		wantFirst(l.tail())
	})
}

// hugeInput has a size beyond the limit, and must not be read.
type hugeInput struct{ io.ReaderAt }

func TestValueIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 1)
		large := randomBytes(2000)
		for why, config := range map[string]wpd.LogConfig{
			"compacted": {EntryBytesMax: 1000, Compaction: forgetful},
			"content":   {EntryBytesMax: 1000, ContentType: "application/json"},
			"final":     {EntryBytesMax: 100},
		} {
			l := newValueLog(t, c.Client(), "log-"+why[:3], config)
			_, err := l.w.AppendValue(ctx, bytes.NewReader(large), nil)
			require.ErrorContains(t, err, why)
			require.EqualValues(t, 1, l.tail())
		}
		l := newValueLog(t, c.Client(), "log", smallEntries)
		_, err := l.w.AppendValue(ctx, bytes.NewReader(large), wpd.Keyed([]byte("k"), nil).Headers)
		require.ErrorIs(t, err, wpd.ErrInvalid)
		_, err = l.w.AppendValue(ctx, io.NewSectionReader(hugeInput{}, 0, wpd.ValueBytesMax+1), nil)
		require.ErrorAs(t, err, new(*wpd.LimitError))
		l.append("a")
		_, err = l.w.AppendValue(ctx, bytes.NewReader(large), nil, wpd.IfTail(1))
		require.ErrorAs(t, err, new(*wpd.TailError))
		synctest.Wait()
		require.EqualValues(t, 2, l.tail())

		own := []wpd.Header{{Key: "wpd.chunk", Value: []byte("1")}, {Key: "wpd.value", Value: []byte("mine")}}
		l.appendValue(strings.NewReader("b"), own...)
		require.Equal(t, "a b", l.seen(wpd.Earliest), "an application may use the names of the headers")
	})
}
