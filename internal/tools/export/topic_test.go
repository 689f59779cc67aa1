package export

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records"
)

// topicWorld is a topic and a destination.
type topicWorld struct {
	*world
	logs     []*fakeLog // guarded by log.mu
	warnings []string   // of the last run
}

func newTopicWorld(t *testing.T, logs ...*fakeLog) *topicWorld {
	return &topicWorld{world: newWorld(t, logs[0]), logs: logs}
}

func (w *topicWorld) Partitions(context.Context) (n int, _ error) {
	w.log.change(func() { n = len(w.logs) })
	return n, nil
}

func (w *topicWorld) Partition(_ context.Context, p int) (Source, wpd.LSN, error) {
	return w.logs[p], 0, nil
}

func (w *topicWorld) exporter(c Config) *TopicExporter {
	c.Identity, c.To = cmp.Or(c.Identity, Identity{"c1", "orders", 7}), cmp.Or(c.To, w.store)
	return NewTopic(c, w)
}

func (w *topicWorld) run(c Config) TopicReport {
	w.Helper()
	w.warnings, c.Warn = nil, func(err error) { w.warnings = append(w.warnings, err.Error()) }
	x := w.exporter(c)
	require.NoError(w, x.Pass(w.Context()))
	return x.Report()
}

func (w *topicWorld) refused(c Config, text string) {
	w.Helper()
	before := w.keys()
	err := w.exporter(c).Pass(w.Context())
	require.ErrorIs(w, err, ErrConflict)
	require.ErrorContains(w, err, text)
	require.Equal(w, before, w.keys())
}

type recordHeader struct {
	Key   string  `parquet:"key"`
	Value *string `parquet:"value"`
}

type recordRow struct {
	Partition int32          `parquet:"partition"`
	Offset    int64          `parquet:"offset"`
	Key       *string        `parquet:"key"`
	Timestamp *int64         `parquet:"timestamp"`
	Headers   []recordHeader `parquet:"headers,list"`
	Value     *string        `parquet:"value"`
	Tombstone bool           `parquet:"tombstone"`
	Millis    int64          `parquet:"timestamp_ms"`
}

// requireAll checks that the files have each record once, and no other.
func (w *topicWorld) requireAll() {
	w.Helper()
	var want, got []string
	for p, log := range w.logs {
		for offset, e := range log.entries {
			want = append(want, fmt.Sprint(p, offset, string(e.Data)))
		}
	}
	for _, key := range w.keys() {
		for _, r := range readRows[recordRow](w.world, key) {
			require.Contains(w, key, fmt.Sprintf("part=%d/", r.Partition))
			got = append(got, fmt.Sprint(r.Partition, r.Offset, *r.Value))
		}
	}
	require.ElementsMatch(w, want, got)
}

func TestTopicRowsAndStoredNames(t *testing.T) {
	w, empty, none := newTopicWorld(t, logOf(), logOf()), []byte{}, []recordHeader{}
	for _, r := range []records.Record{
		{Value: []byte("\xff\x00"), Headers: []wpd.Header{{Key: "h", Value: []byte("\xfe")}, {Key: "h"}, {Key: "kafka.key", Value: empty}}},
		{Key: empty, Value: empty, CreateTime: true, Timestamp: 0},
		{CreateTime: true, Timestamp: -1},
		{Key: []byte("\xff"), CreateTime: true, Timestamp: math.MaxInt64},
	} {
		w.logs[1].add(noon, string(r.Value), r.Entry().Headers...)
	}
	r := w.run(Config{})
	require.Equal(t, []PartitionReport{{End: new(uint64(0))}, {Partition: 1, Entries: 4, End: new(uint64(4))}}, r.Partitions)
	const file = "part=1/day=2026-03-01/00000000000000000000-00000000000000000003.parquet"
	require.Equal(t, []string{file}, w.keys())
	require.Equal(t, []recordRow{
		{1, 0, nil, new(noon.UnixMilli()), []recordHeader{{"h", new("\xfe")}, {"h", nil}, {"kafka.key", new("")}}, new("\xff\x00"), false, noon.UnixMilli()},
		{1, 1, new(""), new(int64(0)), none, new(""), false, 0},
		{1, 2, nil, nil, none, nil, false, -1},
		{1, 3, new("\xff"), nil, none, nil, true, math.MaxInt64},
	}, readRows[recordRow](w.world, file))
	for key, want := range map[string]string{
		"_wpd/export.json": `{"version":3,"cluster":"c1","log":"orders","log_id":7}`,
		"_wpd/partitions/0001/claims/00000000000000000001": file,
	} {
		data, err := io.ReadAll(w.bytes(key))
		require.NoError(t, err)
		require.Equal(t, want, strings.Join(strings.Fields(string(data)), ""))
	}
	require.Zero(t, w.run(Config{}).Files, "a tombstone is compared with the log")
}

func TestTopicRefusals(t *testing.T) {
	w := newTopicWorld(t, logOf("a"), logOf(), logOf("c"))
	for i := range 3000 { // several pages, with nulls
		w.logs[1].add(noon, "", wpd.Tombstone([]byte("k")).Headers...)
		w.logs[1].add(noon, fmt.Sprintf("%0300d", i))
	}
	w.run(Config{})
	require.Zero(t, w.run(Config{}).Files)
	w.log.add(noon, "no refused run exports this")
	w.refused(Config{Identity: Identity{"c1", "orders", 8}}, `another topic that had the name "orders"`)
	w.refused(Config{Identity: Identity{"c1", "fork", 8}}, `another topic, "orders"`)
	w.refused(Config{Identity: Identity{"c2", "orders", 7}}, "another cluster")
	w.refused(where(t, "true"), "it holds all entries")
	w.fails(Config{}, ErrConflict, `the topic "orders" as wpd topic export writes it`)

	w.logs[2].entries[0].Time = noon.Add(time.Microsecond)
	w.refused(Config{}, "offset 0 in part=2/")
	w.logs[2].entries = nil
	w.refused(Config{}, "ends before offset 0")
	w.logs = w.logs[:2]
	w.refused(Config{}, "it has partition 2, but the topic's last is 1")

	w = newTopicWorld(t, w.log)
	w.world.run(Config{})
	w.refused(Config{}, `the log "orders" as wpd export writes it`)
}

func TestTopicTrimsAndLosses(t *testing.T) {
	w := newTopicWorld(t, logOf("a", "b", "c"), logOf("d", "e", "f"))
	w.logs[0].lost, w.logs[1].trimmed = Range{2, 3}, 2
	for range 2 {
		r := w.run(Config{})
		require.Equal(t, [][]Offsets{{{1, 2}}, {{0, 2}}}, [][]Offsets{r.Partitions[0].Lost, r.Partitions[1].Trimmed})
		require.Contains(t, w.warnings, "partition 1: offsets 0 to 1 are not in the export: "+errTrimmed.Error())
	}
	w.logs[0].lost, w.logs[1].trimmed = Range{}, 0
	w.run(Config{})
	w.requireAll()
}

func TestExpiredTombstones(t *testing.T) {
	for _, claimed := range []bool{false, true} {
		w := newTopicWorld(t, logOf("a", "b"))
		w.run(Config{})
		w.log.add(noon, "")
		w.log.add(noon, "c")
		if claimed { // as if the run was killed before it stored the tombstone
			w.run(Config{})
			require.NoError(t, w.store.Delete(t.Context(), w.keys()[1]))
		}
		w.log.cleaned, w.log.dropped = ranges{{3, 4}}, 3
		for range 2 {
			require.True(t, w.run(Config{}).Partitions[0].MissedDeletions)
			require.Len(t, w.warnings, 1)
			require.Contains(t, w.warnings[0], "partition 0: the export may have missed deletions: tombstones up to offset 2")
		}

		// An export that began later has none of the deleted values, even if it is interrupted.
		w = newTopicWorld(t, w.log)
		w.run(Config{fileBytes: 1})
		require.NoError(t, w.store.Delete(t.Context(), w.keys()[2]))
		require.Equal(t, 1, w.run(Config{}).Files)
		require.Empty(t, w.warnings)
	}
}

func TestTopicColumnsAndFilter(t *testing.T) {
	w := newTopicWorld(t, logOf(), logOf(`{"value":1}`, `{"value":2}`, "skip"), logOf(`{"data":true,"value":"x"}`))
	w.logs[2].add(noon, "", wpd.Tombstone([]byte("k")).Headers...)
	for _, scanned := range []uint64{5, 1} {
		c := where(t, `text != "skip"`)
		c.Infer = true
		r := w.run(c)
		require.Equal(t, "json_value=value:int,data:bool", FormatColumns(r.Columns))
		require.Equal(t, &Total{Values: Values{Misfits: map[string]uint64{"json_value": 1}}}, r.Total)
		require.Equal(t, scanned, r.Filter.Scanned)
		require.Len(t, w.warnings, 1, "a field that only one partition has is no mistake")
	}
}

// TestTopicRandomRuns has concurrent runs that die at random creates, while the topic grows.
func TestTopicRandomRuns(t *testing.T) {
	deaths := 0
	for seed := range uint64(testenv.Pick(2, 100)) {
		bubble.Test(t, func(t *testing.T) {
			t.Logf("seed %d", seed)
			rnd, w := rand.New(rand.NewPCG(seed, 0)), newTopicWorld(t, logOf())
			for range 3 {
				w.logs = append(w.logs, logOf(), logOf())
				for range 15 {
					w.logs[rnd.IntN(len(w.logs))].add(noon, strings.Repeat("x", rnd.IntN(200)))
				}
				var wg sync.WaitGroup
				errs := make([]error, 2)
				for i := range errs {
					ctx, kill := context.WithTimeout(t.Context(), time.Duration(rnd.IntN(4e9)))
					latency := time.Duration(5e8 + rnd.IntN(1e9))
					x := w.exporter(Config{fileBytes: 300 + rnd.Int64N(1000), To: w.hooked(func(string) error {
						time.Sleep(latency)
						return ctx.Err()
					})})
					wg.Go(func() {
						defer kill()
						errs[i] = x.Pass(ctx)
					})
				}
				wg.Wait()
				for _, err := range errs {
					if err != nil {
						require.ErrorIs(t, err, context.DeadlineExceeded)
						deaths++
					}
				}
			}
			w.run(Config{})
			w.requireAll()
		})
	}
	require.Greater(t, deaths, 3)
}

func TestTopicFollowHasFewWriters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTopicWorld(t, logOf())
		x := w.exporter(Config{Infer: true})
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- x.Follow(ctx, time.Minute) }()
		synctest.Wait()
		w.log.add(noon, `{"n":1}`)
		time.Sleep(90 * time.Second)
		w.requireAll()

		reading, most := 0, 0
		for range 3 * writersMax {
			log := logOf(`{"n":2}`)
			log.onRead = func(wpd.LSN) {
				w.log.change(func() { reading, most = reading+1, max(most, reading+1) })
				time.Sleep(time.Second)
				w.log.change(func() { reading-- })
			}
			w.log.change(func() { w.logs = append(w.logs, log) })
		}
		stop()
		require.NoError(t, <-done)
		w.requireAll()
		require.Equal(t, writersMax, most)
		for _, p := range x.parts {
			require.Nil(t, p.encoder)
		}
	})
}
