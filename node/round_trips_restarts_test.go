package node_test

import (
	"cmp"
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/streams"
)

var restarts = flag.Int("restarts", 0, "of TestRoundTripsAfterRestarts; 0: 40, or 400 at full size")

// firstCalls are calls on a log that each start has written to. They are the first of a process, so no index is cached.
var firstCalls = []struct {
	name string
	log  string
	call func(*distantSite, *wpd.Log) error
}{
	{"info", "a", func(s *distantSite, log *wpd.Log) error {
		info, err := log.Info(s.t.Context())
		assert.Len(s.t, info.Extents, s.chains)
		return err
	}},
	{"info of a fork", "fork", func(s *distantSite, log *wpd.Log) error {
		info, err := log.Info(s.t.Context())
		assert.Positive(s.t, info.Fork.SharedBytes)
		return err
	}},
	{"list", "a", func(s *distantSite, _ *wpd.Log) error {
		for _, err := range s.node.Client().Logs(s.t.Context(), "") {
			if err != nil {
				return err
			}
		}
		return nil
	}},
	{"config", "a", func(s *distantSite, log *wpd.Log) error {
		before := node.StoreRequests(s.node)
		_, err := log.Config(s.t.Context())
		assert.LessOrEqual(s.t, node.StoreRequests(s.node)-before, uint64(5))
		return err
	}},
	{"HTTP's HEAD", "a", func(s *distantSite, log *wpd.Log) error {
		return errOf(node.Logs(s.node).Streams().Do(s.t.Context(), streams.Request{Log: log.ID()}))
	}},
	{"Kafka's offset by time", "a", func(s *distantSite, log *wpd.Log) error {
		tail, err := log.Tail(s.t.Context())
		if err == nil {
			_, _, err = node.Logs(s.node).RowsByRecordTime(s.t.Context(), log.ID(), 1, tail, time.Now().UnixMilli())
		}
		return err
	}},
	{"configure", "a", func(s *distantSite, log *wpd.Log) error {
		return log.Configure(s.t.Context(), func(c *wpd.LogConfig) { c.EntryBytesMax = 4096 })
	}},
	{"read from a time", "a", func(s *distantSite, log *wpd.Log) error {
		for _, err := range log.Read(s.t.Context(), wpd.At(time.Unix(1, 0)), wpd.Limit(1)) {
			return err
		}
		return nil
	}},
	{"read the last entries", "a", func(s *distantSite, log *wpd.Log) error {
		for _, err := range log.Read(s.t.Context(), wpd.Last(uint64(s.entries/len(siteLogs)/2))) {
			if err != nil {
				return err
			}
		}
		return nil
	}},
	{"walk the rows", "a", func(s *distantSite, log *wpd.Log) error { // as retention by size, cleaning and previews do
		for next := wpd.LSN(1); next <= wpd.LSN(s.entries/len(siteLogs)); {
			rows, err := node.Logs(s.node).Rows(s.t.Context(), log.ID(), next, 1024)
			if err != nil {
				return err
			}
			next = rows[len(rows)-1].End()
		}
		return nil
	}},
	{"fork", "a", func(s *distantSite, log *wpd.Log) error {
		return errOf(log.Fork(s.t.Context(), "other-fork", wpd.ForkOptions{}))
	}},
	{"append", "b", func(s *distantSite, log *wpd.Log) error {
		if _, err := log.Config(s.t.Context()); err != nil { // as wpd append does
			return err
		}
		w := openWriter(s.t, log)
		put(s.t, w, "entry")
		return w.Close()
	}},
	{"delete", "b", func(s *distantSite, log *wpd.Log) error { return s.node.Client().Delete(s.t.Context(), log.Name()) }},
}

func TestRoundTripsAfterRestarts(t *testing.T) {
	t.Parallel()
	chains := cmp.Or(*restarts, testenv.Pick(40, 400))
	most, mostWithCuts := 10, 30
	if chains > 40 {
		most, mostWithCuts = 20, 80
	}
	t.Run("one index each", func(t *testing.T) {
		checkFirstCalls(t, siteShape{entries: 2 * chains * len(siteLogs), chains: chains}, most)
	})
	// A search among the extents then searches among the cuts of each that it visits.
	t.Run("with cuts", func(t *testing.T) {
		checkFirstCalls(t, siteShape{entries: 4 * chains * len(siteLogs), chains: chains, cutFragments: 3}, mostWithCuts)
	})
}

func checkFirstCalls(t *testing.T, shape siteShape, most int) {
	const delay = time.Second // as in roundTrips
	fixed := cloudmodel.Latency{P50: delay, P95: delay, P99: delay, P999: delay}
	profile := cloudmodel.Profile{Create: fixed, Read: fixed, List: fixed, Delete: fixed}
	bubble.Test(t, func(t *testing.T) {
		s := newDistantSite(t, shape, func(raw blobstore.Raw) blobstore.Raw { return cloudmodel.New(raw, profile, 1) })
		s.fill()
		source, err := s.node.Client().Log(t.Context(), "c")
		require.NoError(t, err)
		require.NoError(t, errOf(source.Fork(t.Context(), "fork", wpd.ForkOptions{})))

		for _, c := range firstCalls {
			s.stop()
			s.start()
			log, err := s.node.Client().Log(t.Context(), c.log)
			require.NoError(t, err)
			trips := int(timeOf(func() { require.NoError(t, c.call(s, log), c.name) }) / delay)
			t.Logf("%s: %d round trips after %d restarts", c.name, trips, shape.chains)
			assert.LessOrEqual(t, trips, most, c.name)
		}
	})
}
