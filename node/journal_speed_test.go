package node_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// timedSite is a stateless node whose buckets all have a latency that a test sets.
type timedSite struct {
	*journalWriter
	in    *instance
	zones []*zonalBucket
	main  atomic.Int64 // in nanoseconds
}

func newTimedSite(t *testing.T, members, budget int) *timedSite {
	s := &timedSite{journalWriter: &journalWriter{t: t}, zones: newZonalBuckets(members)}
	b := newStatelessBucket(t)
	b.config.RequestBudget = budget
	b.config.CloseTimeout = time.Minute
	s.in = b.connectZones(s.zones)
	s.in.faults = blobtest.NewFaults(b.mem)
	s.in.faults.Hook(func(ctx context.Context, _ blobtest.Op) error { return retry.Sleep(ctx, time.Duration(s.main.Load())) })
	s.in.store = blobstore.New(s.in.faults, blobstore.Options{})
	s.setMillis(5)
	require.NoError(t, b.open(s.in))
	t.Cleanup(func() { require.NoError(t, s.in.Close()) })
	s.moveTo(s.in)
	require.Zero(t, s.putFor(10 * time.Second)[wpd.DurabilityBucket])
	return s
}

func (s *timedSite) setMillis(main int64, journals ...int64) {
	s.main.Store(main * int64(time.Millisecond))
	for i, millis := range journals {
		s.zones[i].delay.Store(millis * int64(time.Millisecond))
	}
}

// putFor appends steadily, and returns how much of the time went to each kind of acknowledgement.
func (w *journalWriter) putFor(d time.Duration) map[wpd.Durability]time.Duration {
	spent := make(map[wpd.Durability]time.Duration)
	for end := time.Now().Add(d); time.Now().Before(end); {
		began := time.Now()
		time.Sleep(200 * time.Millisecond)
		durability := w.put(1)
		spent[durability] += time.Since(began)
	}
	return spent
}

type latencyCase struct {
	main     int64
	journals []int64
	budget   int
}

func TestSlowJournalBucketsFallBack(t *testing.T) {
	for name, c := range map[string]latencyCase{
		"one of two":         {40, []int64{600, 0}, 0},
		"with a budget":      {40, []int64{600, 0}, 100},
		"two of three":       {40, []int64{600, 0, 300}, 0},
		"all":                {40, []int64{600, 600, 600}, 0},
		"a fast main bucket": {5, []int64{100}, 0},
		"a slow main bucket": {200, []int64{800, 0}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newTimedSite(t, len(c.journals), c.budget)
				s.setMillis(c.main, c.journals...)
				first := s.putFor(15 * time.Second)[wpd.DurabilityJournal]
				require.Less(t, first, 12*time.Second)
				require.Regexp(t, "store-1: .*it is slow: a write took", s.in.Logs().JournalStatus().Reason)
				later := s.putFor(3 * time.Minute)[wpd.DurabilityJournal]
				t.Logf("slow for %v at first, and for %v of the next 3 minutes", first, later)
				require.Less(t, later, 50*time.Second)

				s.setMillis(c.main, make([]int64, len(c.journals))...)
				time.Sleep(3 * time.Minute)
				require.Equal(t, wpd.DurabilityJournal, s.put(2))
				require.Equal(t, s.entries, s.in.get(t, "fast"))
			})
		})
	}
}

func TestJournalBucketsThatKeepUpStay(t *testing.T) {
	for name, c := range map[string]latencyCase{
		"one of three is slow":  {40, []int64{600, 0, 0}, 0},
		"all buckets slow down": {600, []int64{600, 600}, 0},
		"twice the main bucket": {200, []int64{400, 400}, 0},
		"a local main bucket":   {0, []int64{20, 20}, 0},
		"a small budget":        {5, []int64{0}, 20},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newTimedSite(t, len(c.journals), c.budget)
				s.setMillis(c.main, c.journals...)
				require.Zero(t, s.putFor(time.Minute)[wpd.DurabilityBucket])
				require.Empty(t, s.in.Logs().JournalStatus().Slow)
			})
		})
	}
}

func TestSlowJournalBucketStillBridgesOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newTimedSite(t, 2, 0)
		time.AfterFunc(time.Minute, s.in.pause())
		s.setMillis(5, 600)
		require.Zero(t, s.putFor(50 * time.Second)[wpd.DurabilityBucket])
		require.Regexp(t, "607ms at journal bucket store-1, 7ms at journal bucket store-2", s.in.Logs().JournalStatus().Slow)
	})
}

func TestMostlySlowJournalBucketIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newTimedSite(t, 2, 0)
		for range 10 {
			s.setMillis(5, 600)
			s.put(3)
			s.setMillis(5, 0)
			require.Equal(t, wpd.DurabilityJournal, s.put(1))
		}
		require.Regexp(t, "607ms at journal bucket store-1", s.in.Logs().JournalStatus().Slow)
		time.Sleep(11 * time.Minute)
		require.Empty(t, s.in.Logs().JournalStatus().Slow, "the chain is idle")
	})
}

func TestSlowJournalDiskIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		c := node.Config{Store: blobstore.New(blobtest.LikeS3(blobtest.NewMem(), 1), blobstore.Options{}), JournalCopies: 1}
		c.Log.UploadInterval = 10 * time.Minute
		c.JournalWrite = func(write func() error) error {
			time.Sleep(time.Duration(delay.Load()))
			return write()
		}
		n, err := node.Open(t.Context(), c)
		require.NoError(t, err)
		defer func() { require.NoError(t, n.Close()) }()
		w := &journalWriter{t: t}
		w.moveTo(&instance{Node: n})
		reportWith := func(d time.Duration) []string {
			delay.Store(int64(d))
			require.Zero(t, w.putFor(15 * time.Second)[wpd.DurabilityBucket])
			status, err := n.Status(t.Context())
			require.NoError(t, err)
			return status.GetJournals().GetSlow()
		}
		require.Empty(t, reportWith(80*time.Millisecond))
		require.Regexp(t, "a commit takes 600ms, .* 600ms at node n1", reportWith(600*time.Millisecond))
		require.Empty(t, reportWith(0))
	})
}
