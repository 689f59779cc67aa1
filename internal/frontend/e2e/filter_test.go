package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const where = `json.status >= 500 && headers["region"] == "eu"`

// requestEntries returns entries for the LSNs [from, from+n). The last digit of an LSN says what
// becomes of it: 0 matches, 1 lacks the field, 2 is not JSON, and 3 fails.
func requestEntries(from, n int) (entries []wpd.Entry) {
	for lsn := from; lsn < from+n; lsn++ {
		data := `{"status":200}`
		if lsn%10 < 4 {
			data = []string{`{"status":500,"pad":"` + strings.Repeat("x", 2000) + `"}`, `{}`, `text`, `{"status":"500"}`}[lsn%10]
		}
		entries = append(entries, wpd.Entry{Data: []byte(data), Headers: []wpd.Header{{Key: "region", Value: []byte("eu")}, {Key: "\xff"}}})
	}
	return entries
}

func wantCounts(t *testing.T, r *wpd.Reader, scanned uint64) {
	t.Helper()
	c, tenth := r.Counts(), scanned/10
	require.Equal(t, wpd.FilterCounts{Scanned: scanned, ScannedBytes: c.ScannedBytes, Matched: tenth, MissingField: tenth, NotJSON: tenth, Failed: tenth}, c)
}

func add(t *testing.T, log *wpd.Log, entries ...wpd.Entry) {
	t.Helper()
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	_, err = w.AppendBatch(t.Context(), entries)
	require.NoError(t, errors.Join(err, w.Close()))
}

func openReader(t *testing.T, log *wpd.Log, p wpd.Position, opts ...wpd.ReadOption) *wpd.Reader {
	t.Helper()
	r, err := log.Reader(t.Context(), p, append(opts, wpd.Linearizable())...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	return r
}

func rest(t *testing.T, r *wpd.Reader) (lsns []wpd.LSN) {
	t.Helper()
	for {
		e, err := r.Next(t.Context())
		if errors.Is(err, io.EOF) {
			return lsns
		}
		require.NoError(t, err)
		lsns = append(lsns, e.LSN)
	}
}

// eachClient runs a test on an empty log, with an embedded client and with a dialled one.
func eachClient(t *testing.T, test func(*testing.T, *wpd.Log)) {
	for _, name := range []string{"embedded", "dialled"} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 1)
				client := c.Client()
				if name == "embedded" {
					client = c.Node(0).Client()
				}
				log, err := client.Create(t.Context(), "a", wpd.LogConfig{EntryBytesMax: 8 << 20})
				require.NoError(t, err)
				test(t, log)
			})
		})
	}
}

func TestWhere(t *testing.T) {
	eachClient(t, func(t *testing.T, log *wpd.Log) {
		for _, wrong := range []string{"size >", "size", "\xff", strings.Repeat(" ", 2<<20)} {
			_, err := log.Reader(t.Context(), wpd.Earliest, wpd.Where(wrong))
			require.ErrorIs(t, err, wpd.ErrInvalid, "also on an empty log")
			require.ErrorContains(t, err, "filter")
		}
		_, err := log.Tail(t.Context(), wpd.Where("true"))
		require.ErrorIs(t, err, wpd.ErrInvalid)

		add(t, log, requestEntries(1, 1000)...)
		r := openReader(t, log, wpd.Earliest, wpd.Where(where))
		e, err := r.Next(t.Context())
		require.NoError(t, err)
		require.Equal(t, requestEntries(10, 1)[0].Data, e.Data)
		require.Equal(t, "\xff", e.Headers[1].Key)
		require.WithinDuration(t, time.Now(), e.Time, time.Minute)
		require.EqualValues(t, 11, r.Position(), "not past matches that were only fetched")
		require.Len(t, rest(t, r), 99)
		wantCounts(t, r, 1000)
		require.Equal(t, []string{"the filter compares json.status with a number, but at LSN 3 it is a string"}, r.Warnings())

		r = openReader(t, log, wpd.From(15), wpd.Where(where), wpd.Limit(2))
		require.Equal(t, []wpd.LSN{20, 30}, rest(t, r))
		require.EqualValues(t, 31, r.Position())
		r = openReader(t, log, wpd.Last(25), wpd.Where(where), wpd.To(995))
		require.Equal(t, []wpd.LSN{980, 990}, rest(t, r))
		require.EqualValues(t, 995, r.Position())

		for want, opt := range map[uint64]wpd.ReadOption{100: wpd.Where(where), 1000: wpd.Where(""), 7: wpd.Limit(7)} {
			r = openReader(t, log, wpd.Earliest, wpd.CountOnly(), opt)
			require.Empty(t, rest(t, r))
			require.Equal(t, want, r.Counts().Matched)
		}
		require.NoError(t, r.Close())
		_, err = r.Next(t.Context())
		require.ErrorIs(t, err, wpd.ErrClosed)
	})
}

func TestCostlyEntryEndsTheRead(t *testing.T) {
	eachClient(t, func(t *testing.T, log *wpd.Log) {
		for _, size := range []int{1, 5 << 20, 1} {
			add(t, log, wpd.Entry{Data: make([]byte, size)})
		}
		r := openReader(t, log, wpd.Earliest, wpd.Where(`!text.matches("x{50}")`))
		e, err := r.Next(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 1, e.LSN)
		for range 2 {
			_, err = r.Next(t.Context())
			require.ErrorIs(t, err, wpd.ErrInvalid)
			require.ErrorContains(t, err, "costs too much for the entry at LSN 2")
			require.EqualValues(t, 2, r.Position())
			require.EqualValues(t, 1, r.Counts().Scanned)
		}
		require.Equal(t, []wpd.LSN{2}, rest(t, openReader(t, log, wpd.Earliest, wpd.Where("size > 1"))))
	})
}

// TestScanWithoutMatches: a long scan of one batch reports progress, and obeys its context.
func TestScanWithoutMatches(t *testing.T) {
	eachClient(t, func(t *testing.T, log *wpd.Log) {
		entries := make([]wpd.Entry, 100)
		for i := range entries {
			entries[i].Data = make([]byte, 4000)
		}
		add(t, log, entries...)
		r := openReader(t, log, wpd.Earliest, wpd.Where(`text.matches("x{500}")`))
		ctx, cancel := context.WithCancel(t.Context())
		none, err := r.NextBatch(ctx)
		require.NoError(t, err)
		require.Empty(t, none)
		require.Greater(t, r.Position(), wpd.LSN(1))
		require.Less(t, r.Position(), wpd.LSN(20))
		cancel()
		_, err = r.Next(ctx)
		require.ErrorIs(t, err, context.Canceled)
		require.Empty(t, rest(t, r))
		require.EqualValues(t, 100, r.Counts().Scanned)
	})
}

func TestCursorMovesWhileNothingMatches(t *testing.T) {
	eachClient(t, func(t *testing.T, log *wpd.Log) {
		r, err := log.CursorReader(t.Context(), "c", wpd.Earliest, wpd.Where(where), wpd.Follow())
		require.NoError(t, err)
		defer r.Close()
		_, err = log.CursorReader(t.Context(), "c", wpd.Earliest, wpd.Where("size >"))
		require.ErrorIs(t, err, wpd.ErrInvalid)

		add(t, log, requestEntries(1, 9)...)
		none, err := r.NextBatch(t.Context())
		require.NoError(t, err)
		require.Empty(t, none)
		require.NoError(t, r.Commit(t.Context()), "the wrong expression has fenced nothing")
		cursor, err := log.Cursor(t.Context(), "c")
		require.NoError(t, err)
		require.EqualValues(t, 10, cursor.Next)
	})
}

// TestResume kills the node that filters, in the middle of a read.
func TestResume(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		log, err := c.Client().Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		restart := func() {
			c.Kill(0)
			c.Start(0)
			c.AwaitReady()
		}
		future := time.Now().Add(2 * time.Minute)
		later := openReader(t, log, wpd.At(future), wpd.Where("true"), wpd.Follow(), wpd.Limit(1))
		for i := range 4 {
			add(t, log, requestEntries(1+1000*i, 1000)...)
		}
		r := openReader(t, log, wpd.Earliest, wpd.Where(where), wpd.Follow(), wpd.Limit(401))
		for i := 1; i <= 401; i++ {
			e, err := r.Next(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, 10*i, e.LSN)
			switch i {
			case 5, 390:
				restart()
			case 400:
				add(t, log, requestEntries(4001, 20)...)
			}
		}
		require.Empty(t, rest(t, r))
		wantCounts(t, r, 4010)

		waiting, cancel := context.WithDeadline(t.Context(), future)
		defer cancel()
		e, err := later.Next(waiting)
		require.ErrorIs(t, err, context.DeadlineExceeded, fmt.Sprint("LSN ", e.LSN, " is too early, also after resuming"))
		add(t, log, requestEntries(4021, 1)...)
		require.Equal(t, []wpd.LSN{4021}, rest(t, later))
	})
}
