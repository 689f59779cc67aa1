package e2e

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// inJournalBuckets is a cluster, or a stateless node, whose journals are in three buckets. It runs on real time,
// because the HTTP API needs a socket.
type inJournalBuckets struct {
	*kafkatest.Cluster
	t      *testing.T
	ctx    context.Context
	outage atomic.Bool // of the main bucket
	kills  atomic.Int64
}

var errOutage = errors.New("the bucket cannot be reached")

func failingWhile(raw blobstore.Raw, fails func() bool) blobstore.Raw {
	faults := blobtest.NewFaults(raw)
	faults.Hook(func(context.Context, blobtest.Op) error {
		if fails() {
			return errOutage
		}
		return nil
	})
	return faults
}

func startInJournalBuckets(t *testing.T, nodes int) *inJournalBuckets {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	w := &inJournalBuckets{t: t, ctx: ctx}
	members := []*blobtest.Mem{blobtest.NewMem(), blobtest.NewMem(), blobtest.NewMem()}
	configure := func(c *node.Config) {
		if nodes == 1 {
			c.Stateless = true
			c.DataDir = ""
			c.Cluster = node.Cluster{}
		}
		kills := w.kills.Load()
		for _, mem := range members {
			raw := failingWhile(leftOpen{mem}, func() bool { return w.kills.Load() > kills })
			c.JournalStores = append(c.JournalStores, blobstore.New(raw, blobstore.Options{}))
		}
		c.Kafka.GroupJournal = true
		c.HTTPListen = "127.0.0.1:0"
		c.HTTPAPI.Enabled = true
	}
	w.Cluster = kafkatest.Start(t, nodes, configure, testcluster.WithStoreWrapper(func(raw blobstore.Raw) blobstore.Raw {
		return failingWhile(raw, w.outage.Load)
	}))
	return w
}

// stream sends a request for the log "web" to the first node, and returns the answer's body.
func (w *inJournalBuckets) stream(method, body string) string {
	w.t.Helper()
	url := "http://" + w.Node(0).Node().HTTPAddr().String() + "/v1/stream/web"
	r := must(http.NewRequestWithContext(w.ctx, method, url, strings.NewReader(body)))
	r.Header.Set("Content-Type", "text/plain")
	response, err := http.DefaultClient.Do(r)
	require.NoError(w.t, err)
	answer, err := io.ReadAll(response.Body)
	require.NoError(w.t, errors.Join(err, response.Body.Close()))
	require.Less(w.t, response.StatusCode, 300, "%s", answer)
	return string(answer)
}

func (w *inJournalBuckets) entries(name string) (all []string) {
	for e, err := range must(w.Client().Log(w.ctx, name)).Read(w.ctx, wpd.Earliest, wpd.Linearizable()) {
		require.NoError(w.t, err)
		all = append(all, string(e.Data))
	}
	return all
}

// requireReplicas checks what a tool such as Terraform reads back.
func (w *inJournalBuckets) requireReplicas(topic string, factor int) {
	w.t.Helper()
	p := metadata(w.Conn(0), topic).Topics[0].Partitions[0]
	require.Len(w.t, p.Replicas, factor)
	require.Equal(w.t, p.Replicas, p.ISR)
	require.Empty(w.t, p.OfflineReplicas)
}

// The last writes are made while the main bucket fails, so after the kill only the journal buckets have them.
func TestEveryFrontEndWithJournalBuckets(t *testing.T) {
	for name, nodes := range map[string]int{"stateless": 1, "cluster": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := startInJournalBuckets(t, nodes)
			ctx := w.ctx
			require.NoError(t, alterDefault(w.Conn(0), opSet, "wpd.durability", "journal"))
			w.CreateTopic("t", 1, "min.insync.replicas", "2")
			w.CreateTopic("txn", 1)
			require.Equal(t, "journal", changed(w.Conn(0), kmsg.ConfigResourceTypeTopic, "t")["wpd.durability"])
			require.Equal(t, kerr.InvalidConfig.Code, w.Conn(0).CreateTopic("three", 1, "min.insync.replicas", "3").ErrorCode)
			must(w.Client().Create(ctx, "web", wpd.LogConfig{Durability: wpd.DurabilityJournal, ContentType: "text/plain"}))
			writer := must(must(w.Client().Create(ctx, "plain", wpd.LogConfig{Durability: wpd.DurabilityJournal})).Writer(ctx))
			producer := w.Kafka()
			transactor := w.Kafka(kgo.TransactionalID("x"))
			write := func(value string, offset int64) {
				ack := must(writer.AppendBatch(ctx, []wpd.Entry{{Data: []byte(value)}}))
				require.True(t, ack.Durability == wpd.DurabilityJournal || !w.outage.Load())
				w.stream(http.MethodPost, value)
				require.NoError(t, producer.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
				require.NoError(t, commitOffset(ctx, producer, "g", offset))
			}
			transact := func(value string) {
				require.NoError(t, transactor.BeginTransaction())
				require.NoError(t, transactor.ProduceSync(ctx, &kgo.Record{Topic: "txn", Value: []byte(value)}).FirstErr())
				require.NoError(t, transactor.EndTransaction(ctx, kgo.TryCommit))
			}
			write("a", 1)
			transact("a")
			w.requireReplicas("t", 3)

			transact("b") // a stateless node confirms some of its steps in the main bucket
			w.outage.Store(true)
			write("b", 2)
			for _, i := range w.All() {
				require.NoError(t, w.Node(i).Node().Ready(ctx))
			}
			require.NoError(t, writer.Close())
			w.kills.Add(1)
			w.Kill(w.All()...)
			w.outage.Store(false)
			w.Start(w.All()...)
			w.AwaitBrokers()

			require.Equal(t, []string{"a", "b"}, w.entries("plain"))
			require.Equal(t, []string{"a", "b"}, w.entries("web"))
			require.Equal(t, "ab", w.stream(http.MethodGet, ""))
			consumer := w.Kafka(kgo.ConsumeTopics("t", "txn"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
			consumed := map[string]string{}
			for len(consumed["t"]+consumed["txn"]) < 4 {
				fetches := consumer.PollFetches(ctx)
				require.NoError(t, fetches.Err())
				fetches.EachRecord(func(r *kgo.Record) { consumed[r.Topic] += string(r.Value) })
			}
			require.Equal(t, map[string]string{"t": "ab", "txn": "ab"}, consumed)
			fetch := &kmsg.OffsetFetchRequest{Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
			require.EqualValues(t, 2, must(fetch.RequestWith(ctx, consumer)).Topics[0].Partitions[0].Offset)
			w.requireReplicas("t", 3)
		})
	}
}
