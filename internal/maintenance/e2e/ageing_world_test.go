package e2e

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

const (
	nodes = 3
	week  = 7 * 24 * time.Hour
	// retained keeps the entries of this week and the last.
	retained  = week + week/2
	tableKeys = 3
	// raftSnapshotWait is how long a node may run before it shortens its Raft log.
	raftSnapshotWait = 20 * time.Second

	probe    = "probe"    // keeps everything, and gets the record that the measured operations follow
	expiring = "expiring" // has an age limit
	table    = "table"    // is cleaned
	events   = "events"   // a topic with an age limit, and another Kafka producer each week
)

// kept are logs that keep everything. They are all the live data that grows.
var kept = []string{"kept-0", "kept-1", "kept-2"}

// ageingWorld is a cluster and its backup. Entry n of a log holds the log's name and n.
type ageingWorld struct {
	*testing.T
	*kafkatest.Cluster
	meter          *meter
	bucket, backup *metered
	weeks          int
	times          map[string][]time.Time // of each log's entries
}

func newAgeingWorld(t *testing.T) *ageingWorld {
	m := new(meter)
	w := &ageingWorld{T: t, meter: m, bucket: newMetered(m), backup: newMetered(m), times: make(map[string][]time.Time)}
	w.Cluster = kafkatest.Start(t, nodes, func(c *node.Config) {
		// Logs move and cycles run only when the test asks, so that a measurement has one operation.
		c.Cluster.MovesPerSecond = -1
		c.GC.Interval = -1
		c.Log.ScrubBytesPerSec = -1
		c.SnapshotEntries = 64 // every start reads the Raft log
	}, testcluster.WithStore(w.bucket))
	for _, name := range kept {
		w.create(name, wpd.LogConfig{})
	}
	w.create(probe, wpd.LogConfig{Dedicated: true}) // so that its indexes do not depend on where other logs are
	w.create(expiring, wpd.LogConfig{RetentionAge: retained})
	w.create(table, wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true}})
	w.CreateTopic(events, 1, "retention.ms", fmt.Sprint(retained.Milliseconds()))
	return w
}

func (w *ageingWorld) client() *wpd.Client { return w.Node(w.Up()[0]).Client() }

func (w *ageingWorld) create(name string, config wpd.LogConfig) {
	_, err := w.client().Create(w.Context(), name, config)
	require.NoError(w, err)
}

func paddedEntry(log string, lsn wpd.LSN) []byte { return fmt.Appendf(nil, "%s %06d", log, lsn) }

// append stores an entry through a new anonymous producer.
func (w *ageingWorld) append(name string) {
	w.Helper()
	log, err := w.client().Log(w.Context(), name)
	require.NoError(w, err)
	var writer *wpd.Writer
	w.Await("a writer", func() bool {
		writer, err = log.Writer(w.Context())
		return !errors.Is(err, wpd.ErrUnavailable)
	})
	require.NoError(w, err)
	w.times[name] = append(w.times[name], time.Now())
	next := wpd.LSN(len(w.times[name]))
	e := wpd.Entry{Data: paddedEntry(name, next)}
	if name == table {
		e = wpd.Keyed(fmt.Append(nil, next%tableKeys), e.Data)
	}
	lsn, err := writer.AppendAsync(w.Context(), e).Wait(w.Context())
	require.NoError(w, err)
	require.Equal(w, next, lsn)
	require.NoError(w, writer.Close())
}

func (w *ageingWorld) move(name string, to int) {
	_, err := w.Node(to).Node().MoveLog(w.Context(), name, w.Node(to).Name)
	require.NoError(w, err)
}

// kafka sends a request to one node after the other, until one serves it. ask returns the error code.
func (w *ageingWorld) kafka(what string, ask func(*kafkatest.Conn) int16) {
	w.Helper()
	attempt := 0
	w.Await(what, func() bool {
		attempt++
		conn := w.Conn(attempt % nodes)
		defer conn.Close()
		err := kerr.ErrorForCode(ask(conn))
		if !kerr.IsRetriable(err) {
			require.NoError(w, err, what)
		}
		return err == nil
	})
}

// produce stores a record through a new idempotent producer.
func (w *ageingWorld) produce(topic string) {
	w.times[topic] = append(w.times[topic], time.Now())
	batch := recordtest.Batch(0, recordtest.Record{Time: time.Now().UnixMilli(), Value: paddedEntry(topic, wpd.LSN(len(w.times[topic])))})
	w.kafka("a producer id", func(c *kafkatest.Conn) int16 {
		r := kafkatest.Ask[*kmsg.InitProducerIDResponse](c, &kmsg.InitProducerIDRequest{Version: 1})
		batch.ProducerID, batch.ProducerEpoch, batch.FirstSequence = r.ProducerID, r.ProducerEpoch, 0
		return r.ErrorCode
	})
	w.kafka("a record", func(c *kafkatest.Conn) int16 {
		r := kafkatest.Ask[*kmsg.ProduceResponse](c, kafkatest.ProduceRequest(topic, 0, recordtest.Seal(batch)))
		return r.Topics[0].Partitions[0].ErrorCode
	})
}

func (w *ageingWorld) commit(group, topic string) {
	w.kafka("a coordinator", func(c *kafkatest.Conn) int16 {
		return kafkatest.Ask[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: group}).ErrorCode
	})
	w.kafka("a commit", func(c *kafkatest.Conn) int16 {
		r := kafkatest.Ask[*kmsg.OffsetCommitResponse](c, &kmsg.OffsetCommitRequest{
			Version: 8, Group: group, Generation: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}}}},
		})
		return r.Topics[0].Partitions[0].ErrorCode
	})
}

func (w *ageingWorld) collect() {
	_, err := w.client().Service().RunGC(w.Context(), logservice.EmptyingCycle)
	require.NoError(w, err)
}

func (w *ageingWorld) backUp(recheck bool) *backup.Report {
	r, err := node.Backup(w.Context(), w.Node(0).Node(), node.BackupConfig{ToStore: blobstore.New(w.backup, blobstore.Options{}), Recheck: recheck})
	require.NoError(w, err)
	for _, l := range r.Logs {
		if times, ok := w.times[l.Log]; ok {
			require.EqualValues(w, len(times)+1, l.End, l.Log)
		}
	}
	return r
}

func (w *ageingWorld) start(nodes ...int) {
	w.Start(nodes...)
	w.AwaitReady()
}

// liveWeek is a week's work. The time passes while the nodes are stopped, because idle nodes cost CPU.
func (w *ageingWorld) liveWeek() {
	w.Stop(w.All()...)
	time.Sleep(week)
	w.start(w.All()...)
	w.weeks++

	temporary := fmt.Sprintf("temporary-%03d", w.weeks)
	w.CreateTopic(temporary, 2)
	w.produce(temporary)
	w.produce(events)
	w.commit(fmt.Sprintf("group-%03d", w.weeks), events)
	w.commit("steady", temporary)
	for i := range nodes {
		w.move(kept[i], (i+w.weeks)%nodes)
		for _, name := range []string{kept[i], expiring, table} {
			w.append(name)
		}
		if i == w.weeks%nodes {
			w.Kill(i)
		} else {
			w.Stop(i)
		}
		w.start(i)
	}
	w.kafka("a deletion", func(c *kafkatest.Conn) int16 {
		r := kafkatest.Ask[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{Version: 3, TopicNames: []string{temporary}, TimeoutMillis: 10_000})
		return r.Topics[0].ErrorCode
	})
	delete(w.times, temporary)
	w.collect()
	w.backUp(false)
	if w.weeks%4 == 0 {
		time.Sleep(raftSnapshotWait)
	}
}

// check reads every log, and verifies the bucket and its copy.
func (w *ageingWorld) check() {
	for name, times := range w.times {
		first := 1
		switch name {
		case table:
			first = len(times) - tableKeys + 1
		case expiring, events:
			for time.Since(times[first-1]) > retained {
				first++
			}
		}
		var want, got []string
		for lsn := first; lsn <= len(times); lsn++ {
			want = append(want, fmt.Sprintf("%d: %s", lsn, paddedEntry(name, wpd.LSN(lsn))))
		}
		log, err := w.Node(w.weeks%nodes).Client().Log(w.Context(), name)
		require.NoError(w, err)
		for e, err := range log.Read(w.Context(), wpd.Earliest, wpd.Linearizable()) {
			require.NoError(w, err)
			got = append(got, fmt.Sprintf("%d: %s", e.LSN, e.Data))
		}
		require.Equal(w, want, got, "week %d", w.weeks)
	}
	for _, store := range []*metered{w.bucket, w.backup} {
		r, err := offline.Verify(w.Context(), blobstore.New(store, blobstore.Options{}), offline.VerifyOptions{})
		require.NoError(w, err)
		require.Empty(w, r.Problems)
	}
}
