package workloads

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

const (
	steadyLog = "steady"
	// churnAtOnce is how many logs of churn are in use at a time.
	churnAtOnce = 50
)

// churn makes logs of each kind, uses them, and removes them. Only one log stays, which keeps its entries for a minute.
type churn struct {
	*world
	watch time.Duration // for how long it counts the requests of an idle and of a busy node
	gone  int           // logs so far

	conns     []*kafkatest.Conn // to each broker
	kafkaTurn chan struct{}     // guards the use of conns
}

// A lifeOfLog creates a log, uses it and removes it. It is safe for concurrent use.
type lifeOfLog func(c *churn, ctx context.Context, name string, streams http.Handler) error

var livesOfLogs = []lifeOfLog{(*churn).plainLog, (*churn).encryptedLog, (*churn).erasedLog, (*churn).forkedLog, (*churn).expiringStream, (*churn).consumedTopic}

// runChurn measures the deployment when o.logs logs have gone, and when three times as many have. Its figures are what one
// more log adds. Each o.logs logs have o.restarts restarts.
func runChurn(t *testing.T, o options) figures {
	c := &churn{watch: o.age, kafkaTurn: make(chan struct{}, 1)}
	o.age = 8*c.watch + time.Duration(o.logs)*time.Second // an upper bound, for the world's patience
	c.world = newWorld(t, o, needs{kafka: true, encryption: true, smallCache: true})
	c.begin()
	_, err := c.client.Create(c.ctx, steadyLog, wpd.LogConfig{RetentionAge: time.Minute})
	require.NoError(t, err)

	c.round()
	young := c.measure()
	c.round()
	c.round()
	old := c.measure()

	c.printf("%-50s %10d %10d %10s\n", "logs that are gone", o.logs, 3*o.logs, "a log")
	for _, name := range slices.Sorted(maps.Keys(old)) {
		c.figures[name] = (old[name] - young[name]) / float64(2*o.logs)
		c.printf("%-50s %10.0f %10.0f %10.2f\n", name, young[name], old[name], c.figures[name])
	}
	return c.figures
}

func (c *churn) round() {
	if c.restarts <= 0 {
		c.comeAndGo(c.logs)
		return
	}
	for range c.restarts {
		c.comeAndGo(c.logs / c.restarts)
		c.restart()
	}
}

func (c *churn) comeAndGo(logs int) {
	ctx, cancel := context.WithCancel(c.ctx)
	streams, err := c.frontEnd(ctx, 0)
	require.NoError(c.t, err)
	defer streams.Wait()
	defer cancel()

	c.conns = nil
	for _, i := range c.cluster.All() {
		conn, err := c.brokers.Connect(i)
		require.NoError(c.t, err)
		defer hangUp(conn)
		c.conns = append(c.conns, conn)
	}

	lives, ctx := errgroup.WithContext(ctx)
	lives.SetLimit(churnAtOnce)
	for range logs {
		life := livesOfLogs[c.gone%len(livesOfLogs)]
		name := fmt.Sprintf("gone-%07d", c.gone)
		c.gone++
		lives.Go(func() error { return life(c, ctx, name, streams) })
	}
	require.NoError(c.t, lives.Wait())
	c.appendSteadily(time.Second)
}

// use appends to a log through a named producer, and reads it with a cursor.
func use(ctx context.Context, log *wpd.Log) error {
	w, err := log.Writer(ctx, wpd.ProducerID("producer"))
	if err != nil {
		return err
	}
	lsn, err := w.Append(ctx, payload(0, 0, entryBytes))
	if err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	if _, err := log.Get(ctx, lsn); err != nil {
		return err
	}
	_, err = log.SetCursor(ctx, "reader", wpd.From(lsn))
	return err
}

func (c *churn) createAndUse(ctx context.Context, name string, config wpd.LogConfig) (*wpd.Log, error) {
	log, err := c.operator().Create(ctx, name, config)
	if err != nil {
		return nil, err
	}
	return log, use(ctx, log)
}

func (c *churn) plainLog(ctx context.Context, name string, _ http.Handler) error {
	if _, err := c.createAndUse(ctx, name, wpd.LogConfig{RetentionAge: time.Hour, Compaction: wpd.Compaction{Enabled: true}}); err != nil {
		return err
	}
	return c.operator().Delete(ctx, name)
}

func (c *churn) encryptedLog(ctx context.Context, name string, _ http.Handler) error {
	if _, err := c.createAndUse(ctx, name, wpd.LogConfig{Encrypt: true}); err != nil {
		return err
	}
	return c.operator().Delete(ctx, name)
}

func (c *churn) erasedLog(ctx context.Context, name string, _ http.Handler) error {
	if _, err := c.createAndUse(ctx, name, wpd.LogConfig{Encrypt: true}); err != nil {
		return err
	}
	return c.operator().Erase(ctx, name)
}

func (c *churn) forkedLog(ctx context.Context, name string, _ http.Handler) error {
	source, err := c.createAndUse(ctx, name, wpd.LogConfig{})
	if err != nil {
		return err
	}
	fork, err := source.Fork(ctx, name+"-fork", wpd.ForkOptions{})
	if err != nil {
		return err
	}
	if err := c.operator().Delete(ctx, name); err != nil {
		return err
	}
	if err := use(ctx, fork); err != nil {
		return err
	}
	return c.operator().Delete(ctx, fork.Name())
}

func (c *churn) expiringStream(ctx context.Context, name string, streams http.Handler) error {
	create := streamRequest(ctx, http.MethodPut, name, "", nil)
	create.Header.Set("Stream-TTL", chatTTLSeconds)
	if _, err := send(streams, create, http.StatusCreated); err != nil {
		return err
	}
	_, err := send(streams, streamRequest(ctx, http.MethodPost, name, "", payload(0, 0, entryBytes)), http.StatusNoContent)
	return err
}

// consumedTopic has a new idempotent producer and a new group. All topics share one connection to each broker, because
// the test keeps each connection that it has made.
func (c *churn) consumedTopic(ctx context.Context, name string, _ http.Handler) error {
	c.kafkaTurn <- struct{}{}
	defer func() { <-c.kafkaTurn }()

	create := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 60_000}
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: -1}}
	err := askEach(ctx, c.conns, create, func(r *kmsg.CreateTopicsResponse) int16 { return r.Topics[0].ErrorCode })
	if err != nil {
		return err
	}

	batch := recordtest.Batch(0, recordtest.Record{Time: time.Now().UnixMilli(), Value: payload(0, 0, entryBytes)})
	batch.FirstSequence = 0
	newProducer := &kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1}
	err = askEach(ctx, c.conns, newProducer, func(r *kmsg.InitProducerIDResponse) int16 {
		batch.ProducerID, batch.ProducerEpoch = r.ProducerID, r.ProducerEpoch
		return r.ErrorCode
	})
	if err != nil {
		return err
	}
	produce := kafkatest.ProduceRequest(name, 0, recordtest.Seal(batch))
	err = askEach(ctx, c.conns, produce, func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	if err != nil {
		return err
	}

	find := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: name}
	err = askEach(ctx, c.conns, find, func(r *kmsg.FindCoordinatorResponse) int16 { return r.ErrorCode })
	if err != nil {
		return err
	}
	commit := &kmsg.OffsetCommitRequest{Version: 8, Group: name, Generation: -1}
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}}}}
	err = askEach(ctx, c.conns, commit, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	if err != nil {
		return err
	}

	remove := &kmsg.DeleteTopicsRequest{Version: 3, TopicNames: []string{name}, TimeoutMillis: 60_000}
	return askEach(ctx, c.conns, remove, func(r *kmsg.DeleteTopicsResponse) int16 { return r.Topics[0].ErrorCode })
}

// askEach sends a request to one broker after the other, until one serves it.
func askEach[R kmsg.Response](ctx context.Context, conns []*kafkatest.Conn, request kmsg.Request, errorCode func(R) int16) error {
	attempt := 0
	return retryKafka(ctx, func() error {
		attempt++
		response, err := ask[R](conns[attempt%len(conns)], request)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(errorCode(response))
	})
}

// appendSteadily appends to the log that stays, every 20 seconds.
func (c *churn) appendSteadily(d time.Duration) {
	log, err := c.client.Log(c.ctx, steadyLog)
	require.NoError(c.t, err)
	w, err := log.Writer(c.ctx, wpd.ProducerID("steady"))
	require.NoError(c.t, err)
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(min(d, 20*time.Second)) {
		_, err := w.Append(c.ctx, payload(0, 0, entryBytes))
		require.NoError(c.t, err)
	}
	require.NoError(c.t, w.Close())
}

// measure lets the nodes collect what is gone, and then returns what they request and hold.
func (c *churn) measure() figures {
	time.Sleep(90 * time.Second) // the streams expire
	c.runGC()

	got := make(figures)
	c.countRequests(got, "idle", func() { time.Sleep(c.watch) })
	c.countRequests(got, "busy", func() { c.appendSteadily(c.watch) })
	if c.restarts > 0 {
		c.countRequests(got, "start", c.restart)
		c.countRequests(got, "after a start", func() { time.Sleep(c.watch) })
	}
	countObjects(got, "bucket", c.stores[0])
	countObjects(got, "key store", c.stores[2])

	var metadata bytes.Buffer
	require.NoError(c.t, c.cluster.Node(0).Node().SaveSnapshot(c.ctx, &metadata))
	got["metadata: bytes"] = float64(metadata.Len())
	got["goroutines"] = float64(runtime.NumGoroutine())
	runtime.GC() // pools take two
	got["heap: bytes"] = float64(c.liveHeap())
	return got
}

func countObjects(into figures, place string, store *memory) {
	for _, o := range store.all() {
		folder, _, _ := strings.Cut(o.key, "/")
		into[place+": objects"]++
		into[place+": objects of "+folder]++
		into[place+": bytes"] += float64(len(o.body))
		into[place+": bytes of "+folder] += float64(len(o.body))
	}
}

func (c *churn) countRequests(into figures, when string, f func()) {
	before := c.meter.total()
	f()
	made := c.meter.total().minus(before)
	for at := range cells {
		n := made.at(at)
		into[when+": requests"] += float64(n.requests)
		if n.requests > 0 {
			name := fmt.Sprintf("%s: %s %s %s", when, accountNames[at.account], methodNames[at.method], kindNames[at.kind])
			into[name+", requests"] = float64(n.requests)
			into[name+", bytes"] = float64(n.bytes)
		}
	}
}
