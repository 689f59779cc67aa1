package export

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// fakeLog is a Source whose times, trims and losses a test chooses.
type fakeLog struct {
	mu      sync.Mutex
	entries []wpd.Entry // the trimmed ones too
	trimmed wpd.LSN     // how many
	lost    Range
	cleaned ranges  // removed by compaction by key
	dropped wpd.LSN // the last tombstone among them
	down    bool
	onRead  func(wpd.LSN) // called before an entry is looked up
}

func (l *fakeLog) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (l *fakeLog) add(at time.Time, data string, headers ...wpd.Header) {
	l.change(func() {
		l.entries = append(l.entries, wpd.Entry{LSN: wpd.LSN(len(l.entries) + 1), Time: at, Data: []byte(data), Headers: headers})
	})
}

func logOf(data ...string) *fakeLog {
	l := &fakeLog{}
	for _, d := range data {
		l.add(noon, d)
	}
	return l
}

func (l *fakeLog) Bounds(ctx context.Context) (Range, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		return Range{}, wpd.ErrUnavailable
	}
	return Range{l.trimmed + 1, wpd.LSN(len(l.entries) + 1)}, ctx.Err()
}

func (l *fakeLog) Read(_ context.Context, r Range) iter.Seq2[wpd.Entry, error] {
	return func(yield func(wpd.Entry, error) bool) {
		for lsn := r.From; lsn < r.To; lsn++ {
			if l.onRead != nil {
				l.onRead(lsn)
			}
			l.mu.Lock()
			e, first, lost := l.entries[lsn-1], l.trimmed+1, l.lost
			l.mu.Unlock()
			var err error
			switch {
			case lsn < first:
				yield(wpd.Entry{}, &wpd.TrimmedError{LSN: lsn, First: first})
				return
			case len(l.cleaned.missing(Range{lsn, lsn + 1})) == 0:
				continue
			case lost.From <= lsn && lsn < lost.To:
				e, err, lsn = wpd.Entry{}, &wpd.DataLossError{From: lsn, To: lost.To}, lost.To-1
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

func (l *fakeLog) Cleaned(context.Context) (c wpd.CleaningInfo, _ error) {
	for _, r := range l.cleaned {
		c.To, c.DroppedTombstone = r.To, l.dropped
	}
	return c, nil
}

func (*fakeLog) Incarnation(context.Context) (uint64, error) { return 0, nil }
func (*fakeLog) Skips() bool                                 { return false }
func (*fakeLog) EndsAtTransaction() bool                     { return false }
func (*fakeLog) MayBeIncomplete() bool                       { return false }
func (*fakeLog) Undecided() []Range                          { return nil }
func (*fakeLog) MayLag() bool                                { return false }

// world is a log and a destination.
type world struct {
	*testing.T
	log   *fakeLog
	store *blobstore.Bucket
}

func newWorld(t *testing.T, log *fakeLog) *world {
	store, err := drivers.Open(t.Context(), "mem://", blobstore.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return &world{t, log, store}
}

func (w *world) exporter(c Config) *Exporter {
	c.Identity, c.Source, c.To = cmp.Or(c.Identity, Identity{"c1", "orders", 7}), w.log, cmp.Or(c.To, w.store)
	return New(c)
}

func (w *world) run(c Config) Report {
	w.Helper()
	x := w.exporter(c)
	require.NoError(w, x.Pass(w.Context()))
	return x.Report()
}

func (w *world) fails(c Config, is error, text string) {
	w.Helper()
	err := w.exporter(c).Pass(w.Context())
	require.ErrorIs(w, err, is)
	require.ErrorContains(w, err, text)
}

// keys are what the pattern *.parquet finds.
func (w *world) keys() (keys []string) {
	for key, err := range w.store.List(w.Context(), "", "") {
		require.NoError(w, err)
		if strings.HasSuffix(key, ".parquet") {
			keys = append(keys, key)
		}
	}
	return keys
}

func (w *world) bytes(key string) *bytes.Reader {
	data, _, err := w.store.ReadRange(w.Context(), key, 0, math.MaxInt64)
	require.NoError(w, err)
	return bytes.NewReader(data)
}

func readRows[T any](w *world, key string) []T {
	r := w.bytes(key)
	rows, err := parquet.Read[T](r, r.Size())
	require.NoError(w, err)
	return rows
}

type row struct {
	LSN     int64     `parquet:"lsn"`
	Time    time.Time `parquet:"time,timestamp(microsecond)"`
	Headers []struct {
		Key   []byte `parquet:"key"`
		Value []byte `parquet:"value"`
	} `parquet:"headers,list"`
	Data []byte `parquet:"data"`
}

// exported checks every row against the log and its file's name, and that no LSN is there twice.
func (w *world) exported() (set ranges) {
	w.Helper()
	for _, key := range w.keys() {
		f, ok := place{}.parseFile(key)
		require.True(w, ok, key)
		for _, r := range readRows[row](w, key) {
			e := w.log.entries[r.LSN-1]
			one := Range{e.LSN, e.LSN + 1}
			require.NotEmpty(w, set.missing(one), "LSN %d is there twice", e.LSN)
			set.add(one)
			require.True(w, f.From <= e.LSN && e.LSN < f.To, "LSN %d in %s", e.LSN, key)
			require.Equal(w, e.Time.UTC().Format(time.DateOnly), f.day)
			require.True(w, e.Time.Equal(r.Time) && bytes.Equal(e.Data, r.Data), "LSN %d", e.LSN)
			require.Len(w, r.Headers, len(e.Headers))
			for i, h := range e.Headers {
				require.True(w, h.Key == string(r.Headers[i].Key) && slices.Equal(h.Value, r.Headers[i].Value), "LSN %d", e.LSN)
			}
		}
	}
	return set
}
