package topicfork_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func TestForkHasTheRecordsBeforeItsTime(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.record(0, 1)
		time.Sleep(time.Microsecond)
		at := proto.Int64(time.Now().UnixMicro())
		w.record(0)
		require.Empty(w, w.fork(&logv1.ForkTopicRequest{AtMicros: at}, 1, 1).Warnings)
	})
}

func TestForkLeavesOutAHalfCommittedTransaction(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.begin(1, 1, 2)
		w.mark(1, true, 2)
		time.Sleep(time.Hour)
		w.begin(2, 0, 1)
		w.mark(2, true, 1)
		w.mark(1, true, 1) // it is left out with the marker before it, and so is the first transaction
		at := moment()
		w.mark(2, true, 0)
		answer := w.fork(&logv1.ForkTopicRequest{AtMicros: at}, 1, 2, 1)
		requireWarning(w, answer, "ends earlier in partitions 1, 2 (offsets left out: 3)")
	})
}

// By the clock of partition 1, the second transaction has not even begun at the time of the fork.
func TestSearchAllowsForAClockThatIsAhead(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.partitions[1].skew = 4 * time.Second
		w.begin(1, 1)
		w.mark(1, true, 1)
		w.begin(2, 0, 1)
		w.mark(2, true, 0, 1)
		w.fork(&logv1.ForkTopicRequest{AtMicros: proto.Int64(time.Now().UnixMicro() + 1)}, 1, 0)
	})
}

func TestForkMaySplitAnAbort(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.begin(1, 0, 1)
		w.mark(1, false, 0)
		at := moment()
		w.mark(1, false, 1)
		w.fork(&logv1.ForkTopicRequest{AtMicros: at}, 2, 1)
	})
}

// commitMarkers has the LSN of a transaction's commit marker in each of its partitions.
type commitMarkers map[int]fragment.LSN

// runTransactions interleaves the records and markers of random transactions, and ends all of them.
func runTransactions(w *world, rnd *rand.Rand) (commits []commitMarkers) {
	type open struct {
		producer int64
		toBegin  []int
		toMark   []int
		markers  commitMarkers // nil: it aborts
	}
	var all []*open
	for producer := int64(1); producer <= 20 || len(all) > 0; {
		time.Sleep(time.Duration(rnd.IntN(3000)) * time.Millisecond)
		i := rnd.IntN(4)
		if i >= len(all) {
			if producer <= 20 {
				in := rnd.Perm(len(w.partitions))[:1+rnd.IntN(len(w.partitions))]
				x := &open{producer: producer, toBegin: in, toMark: in}
				if rnd.IntN(5) > 0 {
					x.markers = commitMarkers{}
					commits = append(commits, x.markers)
				}
				all = append(all, x)
				producer++
			}
			continue
		}
		x := all[i]
		if len(x.toBegin) > 0 {
			w.begin(x.producer, x.toBegin[0])
			x.toBegin = x.toBegin[1:]
			continue
		}
		n := x.toMark[0]
		if x.markers != nil {
			x.markers[n] = w.partitions[n].tail()
		}
		w.mark(x.producer, x.markers != nil, n)
		x.toMark = x.toMark[1:]
		if len(x.toMark) == 0 {
			all = slices.Delete(all, i, i+1)
		}
	}
	return commits
}

// latestEnds returns the latest end offsets before a time that split no commit. It looks at all commits.
func latestEnds(w *world, commits []commitMarkers, t fragment.Micros) (ends []uint64) {
	for _, p := range w.partitions {
		before := slices.DeleteFunc(slices.Clone(p.batches), func(b fragment.Batch) bool { return b.Time() >= t })
		ends = append(ends, uint64(len(before)))
	}
	for range commits { // each round but the last leaves out another one
		for _, markers := range commits {
			leftOut := false
			for n, lsn := range markers {
				leftOut = leftOut || uint64(lsn) > ends[n]
			}
			for n, lsn := range markers {
				if leftOut {
					ends[n] = min(ends[n], uint64(lsn)-1)
				}
			}
		}
	}
	return ends
}

// The search reads only the markers around the time, by clocks that differ. It must find what a look at all finds.
func TestRandomForksSplitNoCommit(t *testing.T) {
	lowered := 0
	for seed := range uint64(30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inWorld(t, 4, func(w *world) {
				rnd := rand.New(rand.NewPCG(seed, 0))
				for _, p := range w.partitions {
					p.skew = time.Duration(rnd.IntN(5)-2) * 1200 * time.Millisecond
				}
				start := time.Now()
				commits := runTransactions(w, rnd)
				for range 10 {
					at := start.UnixMicro() + rnd.Int64N(time.Since(start).Microseconds())
					want := latestEnds(w, commits, fragment.Micros(at))
					w.fork(&logv1.ForkTopicRequest{AtMicros: &at}, want...)
					w.do(fsm.NewDeleteTopic(w.topic("fork").Partitions[0].Log))
					if !slices.Equal(want, latestEnds(w, nil, fragment.Micros(at))) {
						lowered++
					}
				}
			})
		})
	}
	require.Greater(t, lowered, 100, "too few times fell into a commit")
}

func TestTimeMayBeAheadOnlyAsFarAsAClock(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.record(0)
		latest := time.Now().Add(5 * time.Second).UnixMicro()
		err := w.refused(&logv1.ForkTopicRequest{AtMicros: proto.Int64(latest + 1)})
		require.ErrorIs(w, err, api.ErrInvalid)
		require.ErrorContains(w, err, "in the future")
		w.fork(&logv1.ForkTopicRequest{AtMicros: &latest}, 1, 0)
	})
}

func TestMarkerWithoutItsTransactionRefusesEarlierForks(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.record(0)
		at := moment()
		w.store(0, fragment.NewMarker(1, true, 0))
		require.ErrorContains(w, w.refused(&logv1.ForkTopicRequest{AtMicros: at}), "the marker at offset 1 does not name its transaction")
		w.fork(&logv1.ForkTopicRequest{AtMicros: moment()}, 2, 0)
	})
}

func TestForkWarnsOfMissingRecords(t *testing.T) {
	t.Run("none were appended", func(t *testing.T) {
		inWorld(t, 2, func(w *world) {
			at := moment()
			w.record(0, 1)
			requireWarning(w, w.fork(&logv1.ForkTopicRequest{AtMicros: at}, 0, 0), "The fork is empty")
		})
	})
	t.Run("they are trimmed", func(t *testing.T) {
		inWorld(t, 11, func(w *world) {
			all := []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10}
			w.record(all...)
			at := moment()
			w.record(all...)
			for _, p := range w.source.Partitions[1:] {
				w.do(fsm.NewTrim(p.Log, 3, 3))
			}
			answer := w.fork(&logv1.ForkTopicRequest{AtMicros: at}, 1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2)
			requireWarning(w, answer, "trimmed in partitions 1, 2, 3, 4, 5, 6, 7, 8 and 2 more,")
		})
	})
}

func TestForkOfACleanedTopic(t *testing.T) {
	t.Run("in the cleaned part", func(t *testing.T) {
		inWorld(t, 2, func(w *world) {
			w.record(0, 1)
			last := time.Now().UnixMicro()
			w.clean(1)
			err := w.refused(&logv1.ForkTopicRequest{AtMicros: &last})
			require.ErrorIs(w, err, api.ErrInvalid)
			require.ErrorContains(w, err, "no longer has its state")
			w.fork(&logv1.ForkTopicRequest{AtMicros: proto.Int64(last + 1)}, 1, 1)
		})
	})
	t.Run("in a commit whose other marker is cleaned", func(t *testing.T) {
		inWorld(t, 2, func(w *world) {
			w.begin(1, 0, 1)
			w.mark(1, true, 1)
			w.clean(1)
			at := moment()
			w.mark(1, true, 0)
			require.ErrorContains(w, w.refused(&logv1.ForkTopicRequest{AtMicros: at}), "may have cleaned a part of a transaction")
		})
	})
}

func TestExistingForkMustNotHaveLaterRecords(t *testing.T) {
	for _, cleaned := range []bool{false, true} {
		inWorld(t, 2, func(w *world) {
			w.record(0)
			early := moment()
			w.record(1)
			if cleaned {
				w.clean(1)
			}
			at := moment()
			w.record(0)
			w.fork(&logv1.ForkTopicRequest{AtMicros: at}, 1, 1)

			require.True(w, w.fork(&logv1.ForkTopicRequest{AtMicros: at, IfNotExists: true}, 1, 1).Existed)
			_, err := w.try(&logv1.ForkTopicRequest{AtMicros: early, IfNotExists: true})
			require.ErrorIs(w, err, api.ErrExists, "cleaned: %v", cleaned)
		})
	}
}
