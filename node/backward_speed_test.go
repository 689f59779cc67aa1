package node_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
)

// logShape is how the log "a" of a site is written.
type logShape struct {
	name             string
	entries, bytes   int // of the log, and of each entry
	oneAtATime       bool
	transactions     bool // each entry has one, and so a marker
	compacted, keyed bool // into packs; by key
}

// write fills a site whose store is near.
func (shape logShape) write(t *testing.T) *distantSite {
	s := newDistantSite(t, siteShape{cutFragments: 100}, func(raw blobstore.Raw) blobstore.Raw { return raw })
	s.start()
	config := wpd.LogConfig{}
	if shape.keyed {
		config.Compaction = alwaysDue
	}
	log, err := s.node.Client().Create(t.Context(), "a", config)
	require.NoError(t, err)
	other, err := s.node.Client().Create(t.Context(), "b", config)
	require.NoError(t, err)
	w := openWriter(t, log)
	data := make([]byte, shape.bytes+shape.entries)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	for i := range shape.entries {
		e := wpd.Entry{Data: data[i : i+shape.bytes]}
		if shape.keyed {
			e = wpd.Keyed(fmt.Append(nil, i-i%3/2), e.Data)
		}
		if shape.transactions {
			parts := []wpd.Part{{Log: log, Entries: []wpd.Entry{e}}, {Log: other, Entries: []wpd.Entry{e}}}
			require.NoError(t, errOf(s.node.Client().AppendAtomic(t.Context(), wpd.Atomic{Parts: parts})))
			continue
		}
		w.AppendAsync(t.Context(), e)
		if shape.oneAtATime {
			require.NoError(t, w.Flush(t.Context()))
		}
	}
	require.NoError(t, w.Close())
	if shape.compacted || shape.keyed {
		s.stop()
		s.start()
		report, err := s.node.Client().Service().RunGC(t.Context(), logservice.EmptyingCycle)
		require.NoError(t, err)
		require.True(t, report.CleanedLogs > 0 || len(s.raw.(*blobtest.Mem).Keys("packs/")) > 0)
	}
	return s
}

// coldLog restarts the node, and returns the log "a".
func (s *distantSite) coldLog() *wpd.Log {
	s.stop()
	s.start()
	log, err := s.node.Client().Log(s.t.Context(), "a")
	require.NoError(s.t, err)
	return log
}

// coldDialledLog is coldLog with a client that dials.
func (s *distantSite) coldDialledLog() *wpd.Log {
	s.coldLog()
	client, err := wpd.Dial(s.t.Context(), s.node.Addr().String())
	require.NoError(s.t, err)
	s.t.Cleanup(func() { require.NoError(s.t, client.Close()) })
	log, err := client.Log(s.t.Context(), "a")
	require.NoError(s.t, err)
	return log
}

func countEntries(t testing.TB, log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) (n int) {
	for _, err := range log.Read(t.Context(), from, opts...) {
		if err != nil {
			require.NoError(t, err)
		}
		n++
	}
	return n
}

func TestRoundTripsOfColdPage(t *testing.T) {
	const delay = time.Second // as in roundTrips
	fixed := cloudmodel.Latency{P50: delay, P95: delay, P99: delay, P999: delay}
	profile := cloudmodel.Profile{Create: fixed, Read: fixed, List: fixed, Delete: fixed}
	for _, shape := range []logShape{
		{name: "one at a time", entries: 600, bytes: 200, oneAtATime: true},
		{name: "one at a time, compacted", entries: 600, bytes: 200, oneAtATime: true, compacted: true},
		{name: "in transactions", entries: 300, bytes: 200, transactions: true},
		{name: "in bulk", entries: 20_000, bytes: 1000},
		{name: "cleaned by key", entries: 10_000, bytes: 1000, keyed: true},
	} {
		t.Run(shape.name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				s := shape.write(t)
				s.raw = cloudmodel.New(s.raw, profile, 1)
				// trips measures a read of 50 entries, at a node that has the indexes and nothing else.
				trips := func(from wpd.Position, opts ...wpd.ReadOption) int {
					log := s.coldLog()
					_, err := log.Info(t.Context())
					require.NoError(t, err)
					require.NoError(t, errOf(node.Logs(s.node).Rows(t.Context(), log.ID(), 1, 1))) // a cleaned part's directory
					return int(timeOf(func() { require.Equal(t, 50, countEntries(t, log, from, opts...)) }) / delay)
				}
				page := []wpd.ReadOption{wpd.Backward(), wpd.Limit(50)}
				all := []int{trips(wpd.Last(50)), trips(wpd.Tail, page...)}
				for _, depth := range []int{shape.entries * 7 / 8, shape.entries/2 + 20, 120} {
					all = append(all, trips(wpd.From(wpd.LSN(depth)), page...))
				}
				log := s.coldLog()
				withIndexes := timeOf(func() { countEntries(t, log, wpd.From(120), page...) }) / delay
				t.Logf("round trips: %v, and %d with those of the indexes", all, withIndexes)
				assert.LessOrEqual(t, slices.Max(all), 3)
			})
		})
	}
}

var replayedShapes = []logShape{
	{name: "one at a time", entries: 3000, bytes: 200, oneAtATime: true},
	{name: "one at a time, compacted", entries: 3000, bytes: 200, oneAtATime: true, compacted: true},
	{name: "in bulk", entries: 200_000, bytes: 1000},
	{name: "small entries in bulk", entries: 1_000_000, bytes: 50},
	{name: "cleaned by key", entries: 150_000, bytes: 1000, keyed: true},
}

// backwardSpeed returns the median ratio of the speeds of cold reads of a whole log, backward to forward.
func backwardSpeed(s *distantSite, rounds int, coldLog func() *wpd.Log) float64 {
	var ratios []float64
	for range rounds {
		var n int
		log := coldLog()
		forward := timeOf(func() { n = countEntries(s.t, log, wpd.Earliest) })
		log = coldLog()
		backward := timeOf(func() { require.Equal(s.t, n, countEntries(s.t, log, wpd.Tail, wpd.Backward())) })
		s.t.Logf("forward %v, backward %v", forward, backward)
		ratios = append(ratios, float64(forward)/float64(backward))
	}
	slices.Sort(ratios)
	s.t.Logf("median ratio %.2f of %.2f", ratios[rounds/2], ratios)
	return ratios[rounds/2]
}

// Each start of a node has its own indexes.
func TestRoundTripsOfBackwardReplayWithManyChains(t *testing.T) {
	t.Parallel()
	const chains = 100
	replay := func(s *distantSite) func() {
		log := s.coldLog()
		return func() { require.Equal(s.t, chains, countEntries(s.t, log, wpd.Tail, wpd.Backward())) }
	}
	require.LessOrEqual(t, roundTrips(t, siteShape{entries: chains * len(siteLogs), chains: chains}, replay), chains/5)
}

func TestBackwardSpeedOnS3Profile(t *testing.T) {
	for _, shape := range testenv.Cases([]logShape{{name: "short", entries: 800, bytes: 200, oneAtATime: true}}, replayedShapes) {
		t.Run(shape.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := shape.write(t)
				s.raw = blobtest.LikeS3(s.raw, 1)
				require.GreaterOrEqual(t, backwardSpeed(s, 5, s.coldLog), 0.5)
			})
		})
	}
}

// TestBackwardSpeedInRealTime only logs the ratios, on the model of S3 and on a store without delays.
func TestBackwardSpeedInRealTime(t *testing.T) {
	testenv.FullOnly(t, "it measures real time")
	for _, shape := range replayedShapes {
		t.Run(shape.name, func(t *testing.T) {
			s := shape.write(t)
			t.Log("in memory")
			backwardSpeed(s, 7, s.coldLog)
			t.Log("in memory, over gRPC")
			s.config.Listen = "127.0.0.1:0"
			backwardSpeed(s, 7, s.coldDialledLog)
			t.Log("on the model of S3")
			s.raw = blobtest.LikeS3(s.raw, 1)
			backwardSpeed(s, 5, s.coldLog)
		})
	}
}
