package topicio_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/api"
)

var errInjected = errors.New("injected")

// fill appends batches of many sizes. Several partitions often have the same append time.
func fill(w *world, rnd *rand.Rand) {
	for range 30 {
		time.Sleep(time.Duration(rnd.IntN(2)) * time.Microsecond)
		n := rnd.IntN(len(w.partitions))
		for range 1 + rnd.IntN(1<<rnd.IntN(6)) {
			padding := strings.Repeat("x", rnd.IntN(1<<rnd.IntN(13)))
			w.store(n, fragment.Entry{Data: fmt.Appendf(nil, "%d@%d%s", n, w.partitions[n].tail, padding)})
		}
	}
}

// sorted returns what a query must give, by sorting all records. from has the start of each partition.
func sorted(w *world, q topicio.Query, from map[int]wpd.LSN) (words []string) {
	var all []record
	for n, l := range w.partitions {
		if q.Partitions == nil || slices.Contains(q.Partitions, n) {
			all = append(all, l.from(from[n])...)
		}
	}
	slices.SortStableFunc(all, func(a, b record) int { return cmp.Compare(a.time, b.time) })
	for _, r := range all {
		t := time.UnixMicro(int64(r.time))
		inTime := !t.Before(q.Since) && (q.Until.IsZero() || t.Before(q.Until))
		inRange := q.To == 0 || r.lsn < q.To
		inLimit := q.Limit == 0 || uint64(len(words)) < q.Limit
		if inTime && inRange && inLimit && strings.Contains(string(r.Data), q.Where) {
			words = append(words, string(r.Data))
		}
	}
	return words
}

func TestRandomQueriesGiveTheSortedRecords(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inWorld(t, 1+int(seed), func(w *world) {
				rnd := rand.New(rand.NewPCG(seed, 0))
				start := time.Now()
				fill(w, rnd)
				sometimes := func() bool { return rnd.IntN(4) == 0 }
				for range 15 {
					var q topicio.Query
					from := map[int]wpd.LSN{}
					if sometimes() {
						q.Partitions = rnd.Perm(len(w.partitions))[len(w.partitions)/2:]
					}
					if sometimes() {
						q.Since = start.Add(time.Duration(rnd.IntN(8)) * time.Microsecond)
					} else if sometimes() {
						from[0] = 1 + wpd.LSN(rnd.IntN(int(w.partitions[0].tail)))
						q.FromEach = map[int]wpd.Position{0: wpd.From(from[0])}
					}
					if sometimes() {
						q.Until = start.Add(time.Duration(5+rnd.IntN(10)) * time.Microsecond)
					}
					if sometimes() {
						q.To = wpd.LSN(1 + rnd.IntN(30))
					}
					if sometimes() {
						q.Limit = uint64(1 + rnd.IntN(80))
					}
					if sometimes() {
						q.Where = "1x"
					}
					want := sorted(w, q, from)
					for _, q.BufferBytes = range bufferSizes {
						_, out := w.merge(q)
						require.True(w, slices.Equal(want, out.words), "%+v:\nwant %.8q\ngot  %.8q", q, want, out.words)
					}
				}
			})
		})
	}
}

func TestMergeKeepsToItsBuffer(t *testing.T) {
	inWorld(t, 20, func(w *world) {
		const bufferBytes, recordBytes = 200_000, 500
		for range 100 {
			for n := range w.partitions {
				w.append(n, strings.Repeat("x", recordBytes))
			}
		}
		_, out := w.merge(topicio.Query{BufferBytes: bufferBytes})
		require.Len(w, out.words, 2000)
		require.LessOrEqual(w, out.waited, bufferBytes)
	})
}

func TestProgressSaysWhereToResume(t *testing.T) {
	withEachBuffer(t, 2, func(w *world, q topicio.Query) {
		w.append(0, "a b")
		w.append(1, "c d e")
		w.append(0, "f")
		q.From, q.Limit = wpd.From(2), 2
		r, out := w.merge(q)
		require.Equal(w, "b d", out.String())
		require.Equal(w, []topicio.Progress{
			{Partition: 0, Start: 2, Next: 3, End: 4, Stable: 4, Tail: 4},
			{Partition: 1, Start: 2, Next: 3, End: 4, Stable: 4, Tail: 4},
		}, r.Progress())
	})
}

func TestMergeEndsWhereTheTopicDid(t *testing.T) {
	withEachBuffer(t, 2, func(w *world, q topicio.Query) {
		w.append(0, "a open")
		w.append(1, "b")
		w.change(0, func(l *fakeLog) { l.unstable = 2 })
		r, out := w.reader(q)
		q.Linearizable = true
		waiting, all := w.reader(q)
		w.append(1, "later")

		require.NoError(w, r.Merge(w.Context()))
		require.Equal(w, "a b", out.String())

		time.AfterFunc(time.Minute, func() { w.change(0, func(l *fakeLog) { l.unstable = 0 }) })
		require.NoError(w, waiting.Merge(w.Context()))
		require.Equal(w, "a open b", all.String())
	})
}

func TestMergeGoesOnAfterLostRecords(t *testing.T) {
	withEachBuffer(t, 2, func(w *world, q topicio.Query) {
		w.append(1, "a b c d")
		w.append(0, "e")
		w.change(1, func(l *fakeLog) { l.lost = api.DataLossError{From: 2, To: 4, Err: errInjected} })
		_, out := w.merge(q)
		require.Equal(w, "a (partition 1: offsets 1 to 2 are lost: injected) d e", out.String())

		r, out := w.reader(q)
		out.lostErr = api.ErrInvalid
		require.ErrorIs(w, r.Merge(w.Context()), api.ErrInvalid)
	})
}

func TestMergeFails(t *testing.T) {
	withEachBuffer(t, 2, func(w *world, q topicio.Query) {
		w.append(0, "a b")
		w.append(1, "c d")

		r, out := w.reader(q)
		out.encodeErr = errInjected
		require.ErrorIs(w, r.Merge(w.Context()), errInjected)
		require.Empty(w, out.words)

		r, out = w.reader(q)
		out.recordsErr = errInjected
		require.ErrorIs(w, r.Merge(w.Context()), errInjected)

		r, _ = w.reader(q)
		canceled, cancel := context.WithCancel(w.Context())
		cancel()
		require.ErrorIs(w, r.Merge(canceled), context.Canceled)

		r, _ = w.reader(q)
		w.change(1, func(l *fakeLog) { l.first = 2 })
		const trimmed = "partition 1: offset 0 is trimmed; the first offset left is 1"
		require.EqualError(w, r.Merge(w.Context()), trimmed)

		q.From = wpd.From(1)
		_, err := topicio.NewReader(w.Context(), w.open(), q, out)
		require.EqualError(w, err, trimmed)
	})
}

func TestMergeWaitsTwoMinutesForTheCluster(t *testing.T) {
	withEachBuffer(t, 1, func(w *world, q topicio.Query) {
		w.append(0, "a b")
		r, out := w.reader(q)
		w.service.outage = time.Now().Add(119 * time.Second)
		require.NoError(w, r.Merge(w.Context()))
		require.Equal(w, "a b", out.String())
		require.NotZero(w, out.outages)

		r, _ = w.reader(q)
		w.service.outage = time.Now().Add(123 * time.Second)
		require.ErrorIs(w, r.Merge(w.Context()), wpd.ErrUnavailable)
	})
}

// The cleaning removes a value before the read's end, because a newer one lies after it.
func TestMergeFollowsACleaningPastItsEnd(t *testing.T) {
	withEachBuffer(t, 2, func(w *world, q topicio.Query) {
		w.append(0, "a=1 b=1")
		w.append(1, "c=1")
		r, out := w.reader(q)
		q.To = 3
		bounded, part := w.reader(q)
		w.append(0, "a=2")
		w.append(1, "c=2")
		w.clean(0, api.CleanedPart{To: 4}, 1)

		require.NoError(w, r.Merge(w.Context()))
		require.ElementsMatch(w, []string{"b=1", "c=1", "a=2"}, out.words)

		require.NoError(w, bounded.Merge(w.Context()))
		require.Equal(w, "b=1 c=1", part.String())
		require.EqualValues(w, 4, bounded.Progress()[0].Cleaning.To, "the caller can warn")
	})
}

func TestMissedDeletionsAreReportedOnce(t *testing.T) {
	withEachBuffer(t, 2, func(w *world, q topicio.Query) {
		w.append(1, "a b tombstone c d")
		w.clean(1, api.CleanedPart{To: 6, DroppedTombstone: 3}, 3)
		var missed []string
		var answer error
		q.MissedDeletions = func(partition int, tombstone wpd.LSN) error {
			missed = append(missed, fmt.Sprintf("%d@%d", partition, tombstone))
			return answer
		}
		w.merge(q)
		require.Empty(w, missed, "a reader from the start holds no deleted value")

		q.FromEach = map[int]wpd.Position{1: wpd.From(2)}
		_, out := w.merge(q)
		require.Equal(w, "b c d", out.String())
		require.Equal(w, []string{"1@3"}, missed)

		answer = errInjected
		r, out := w.reader(q)
		require.ErrorIs(w, r.Merge(w.Context()), errInjected)
		require.Empty(w, out.words)
	})
}

func TestCountsCoverAllPartitions(t *testing.T) {
	withEachBuffer(t, 2, func(w *world, q topicio.Query) {
		w.append(0, "yes no yes yes")
		w.append(1, "no yes yes")
		q.Where = "yes"
		for _, q.CountOnly = range []bool{false, true} {
			r, out := w.merge(q)
			require.Equal(w, wpd.FilterCounts{Scanned: 7, Matched: 5}, r.Counts())
			require.Equal(w, q.CountOnly, len(out.words) == 0)
		}
		q.Limit = 4
		r, _ := w.merge(q)
		require.EqualValues(w, 4, r.Counts().Matched)
	})
}

func TestFieldIsMissingOnlyIfAllPartitionsLackIt(t *testing.T) {
	withEachBuffer(t, 3, func(w *world, q topicio.Query) {
		w.append(0, "a")
		w.append(1, "a")
		w.partitions[0].warnings = []string{"no entry has x", "no entry has y"}
		w.partitions[1].warnings = []string{"no entry has y", "z is a string at LSN 8 but is compared with a number"}
		q.Where = "a"
		r, _ := w.merge(q)
		require.Equal(w, []string{"z is a string at offset 7 of partition 1 but is compared with a number", "no entry has y"}, r.Warnings())
	})
}
