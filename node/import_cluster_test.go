package node_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// updatesOf also reads a log whose import has not finished.
func updatesOf(t *testing.T, log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) []update {
	all := []update{}
	for e, err := range log.Read(t.Context(), from, append(opts, wpd.Linearizable(), wpd.AllowIncomplete())...) {
		require.NoError(t, err)
		all = append(all, updateOf(e.LSN, microsOf(e.Time), fragment.Entry{Headers: e.Headers, Data: e.Data}))
	}
	return all
}

func TestImportThroughATakeover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 3, testcluster.WithEncryption(), testcluster.WithSecurity(),
			testcluster.WithConfig(func(_ int, n *node.Config) { n.Log.ScrubInterval = time.Second }))
		s := mixedSource(1000)
		spec := importSpec("log", 1000)
		spec.Config = wpd.LogConfig{Encrypt: true, Durability: wpd.DurabilityJournal}
		imports := importsOf(t, c.Client())
		id := imports.create(spec).Logs[0]
		log, err := c.Client().Log(ctx, "log")
		require.NoError(t, err)
		first := imports.open(id)
		require.NoError(t, s.send(t, first, s.all[2].LSN))

		// The second importer is embedded in a node that forwards, and resumes inside a batch.
		writer := c.Writer("log")
		second := importsOf(t, c.Node((writer+1)%3).Client()).open(id)
		require.Equal(t, s.all[2].LSN, second.Next())
		requireAs[*wpd.FencedError](t, s.send(t, first, s.next))
		for _, options := range [][]wpd.WriterOption{nil, {wpd.Exclusive()}} {
			_, err = log.Writer(ctx, options...)
			require.ErrorIs(t, err, wpd.ErrInvalid)
			require.ErrorContains(t, err, "wpd log promote log")
		}
		require.NoError(t, s.send(t, second, s.all[6].LSN))
		info, err := log.Info(ctx)
		require.NoError(t, err)
		require.Equal(t, []any{uint64(0), false}, []any{info.NotUploaded, info.Fallback})

		c.Kill(writer)
		require.NoError(t, s.send(t, second, s.next))
		require.Equal(t, s.all, updatesOf(t, log, wpd.Earliest))
		require.Equal(t, s.all[6:], updatesOf(t, log, wpd.At(time.UnixMicro(int64(s.all[6].Time)))))
		c.Start(writer)
		c.AwaitReady()

		require.NoError(t, imports.Promote(ctx, id))
		require.NoError(t, imports.Promote(ctx, id))
		require.True(t, imports.create(spec).Promoted)
		tail := s.next
		require.ErrorContains(t, s.dense(1).send(t, second, s.next), "is not importing")
		put(t, openWriter(t, log), "own")
		require.Equal(t, tail, updatesOf(t, log, wpd.Last(1))[0].LSN)
		scrubbedAgain(c)
		for _, i := range c.Up() {
			require.Empty(t, c.Node(i).Node().Logs().Scrub().Problems)
		}
	})
}

// kafka adds a record batch of a transactional producer.
func (s *importSource) kafka(t *testing.T, n, padding int) *importSource {
	s.time += 1e6
	stamp := fragment.Stamp{From: s.next, Time: s.time}
	batch := kmsg.RecordBatch{
		Magic: 2, Attributes: 0x10, LastOffsetDelta: int32(n - 1), NumRecords: int32(n), ProducerID: 77, ProducerEpoch: 1,
		FirstTimestamp: int64(s.time / 1000), MaxTimestamp: int64(s.time / 1000),
	}
	for i := range n {
		e := s.entry()
		key, _ := e.Key()
		r := kmsg.Record{OffsetDelta: int32(i), Key: key, Value: append(e.Data, make([]byte, padding)...)}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		batch.Records = r.AppendTo(batch.Records)
	}
	batch.Length = int32(len(batch.AppendTo(nil)) - 12)
	batch.CRC = int32(fragment.Checksum(batch.AppendTo(nil)[21:]))
	builder := fragment.NewKafkaBuilder(int(batch.Length) + 12)
	copy(builder.Bytes(), batch.AppendTo(nil))
	b, _, err := builder.Finish(fragment.KafkaOptions{})
	require.NoError(t, err)
	b.Stamp(stamp)
	s.batches = append(s.batches, b)
	return s
}

func TestImportedTopicServesKafkaAndHTTP(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		k := kafkatest.Start(t, 3, nil)
		s := mixedSource(10).kafka(t, 3, 0).gap(1).kafka(t, 1, 9<<20).gap(1)
		imports := importsOf(t, k.Client())
		spec := importSpec("topic", 10, 500)
		spec.Settings = map[string]string{"cleanup.policy": "delete"}
		topic := imports.create(spec)
		require.NoError(t, s.send(t, imports.open(topic.Logs[0]), s.next))

		producer := k.Kafka(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		produce := func(partition int32) (*kgo.Record, error) {
			return producer.ProduceSync(ctx, &kgo.Record{Topic: "topic", Partition: partition, Value: []byte("own")}).First()
		}
		_, err := produce(0)
		require.Error(t, err)
		require.False(t, kerr.IsRetriable(err), "%v", err)

		conn := k.Conn(k.Writer("topic~0"))
		require.EqualValues(t, 9, conn.Offset("topic", 0, -2).Offset)
		require.EqualValues(t, s.next-1, conn.Offset("topic", 0, -1).Offset)
		require.EqualValues(t, s.all[6].LSN-1, conn.Offset("topic", 0, int64(s.all[6].Time/1000)).Offset)

		web := &streamCluster{Cluster: k.Cluster, t: t, handlers: make(map[*node.Node]http.Handler)}
		require.Contains(t, web.want(400, 0, "POST", "topic~1", "x", "Content-Type", "application/octet-stream").Body.String(), "is being imported")
		page := httptest.NewRecorder()
		web.handler(0).ServeHTTP(page, httptest.NewRequest("GET", "http://localhost/v1/entries/topic~0?from=earliest&limit=6&strict=false", nil))
		require.Equal(t, 6, strings.Count(page.Body.String(), "\n"), page.Body.String())
		require.Contains(t, page.Body.String(), fmt.Sprintf(`"lsn":%d,`, s.all[5].LSN))
		require.Equal(t, s.all[6:7], updatesOf(t, web.log("topic~0"), wpd.Earliest, wpd.Where(fmt.Sprint("lsn == ", s.all[6].LSN))))
		part := wpd.Part{Log: web.log("topic~1"), Entries: []wpd.Entry{{Data: []byte("x")}}}
		_, err = k.Client().AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{part}})
		require.ErrorContains(t, err, "is being imported")

		require.NoError(t, imports.Promote(ctx, topic.Logs[1]))
		producer = k.Kafka(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		r, err := produce(1)
		require.NoError(t, err)
		require.EqualValues(t, 499, r.Offset)
		r, err = produce(0)
		require.NoError(t, err)

		want := append(slices.Clone(s.all), update{LSN: s.next, Time: microsOf(r.Timestamp) / 1000 * 1000, Value: "own"})
		consumer := k.Kafka(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"topic": {0: kgo.NewOffset().AtStart()}}))
		var got []update
		for len(got) < len(want) {
			fetches := consumer.PollFetches(ctx)
			require.NoError(t, fetches.Err())
			for _, r := range fetches.Records() {
				u := updateOf(wpd.LSN(r.Offset+1), microsOf(r.Timestamp), fragment.Entry{Data: r.Value})
				u.Key = string(r.Key)
				require.True(t, r.ProducerID < 0 || u.Value == "own", fmt.Sprint(u))
				got = append(got, u)
			}
		}
		for i := range want {
			want[i].Time -= want[i].Time % 1000
		}
		require.Equal(t, want, got)
	})
}
