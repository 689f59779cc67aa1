package e2e

import (
	"context"
	"fmt"
	"math"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/topics"
)

// mirrorWorld is two clusters. Tests reach each at its first node.
type mirrorWorld struct {
	*testing.T
	from, to *mirrorSide
}

type mirrorSide struct {
	*kafkatest.Cluster
	t     *testing.T
	admin *client.Admin
}

func inMirrorWorld(t *testing.T, test func(*mirrorWorld), opts ...testcluster.Option) {
	bubble.Test(t, func(t *testing.T) {
		test(&mirrorWorld{t, newMirrorSide(t, 1, opts...), newMirrorSide(t, 1, opts...)})
	})
}

func newMirrorSide(t *testing.T, nodes int, opts ...testcluster.Option) *mirrorSide {
	return mirrorSideOf(t, kafkatest.Start(t, nodes, nil, opts...))
}

func mirrorSideOf(t *testing.T, c *kafkatest.Cluster) *mirrorSide {
	admin, err := client.DialAdmin(t.Context(), client.Config{Addrs: []string{c.Node(0).Addr()}, Dialer: c.Net.Host(testcluster.ClientHost).Dial})
	require.NoError(t, err)
	t.Cleanup(func() { _ = admin.Close() }) // the test is over
	return &mirrorSide{c, t, admin}
}

// mirrorHost is the mirror's host in the source's network.
const mirrorHost = "mirror"

// mirror copies into w.to, unless c has clients.
func (w *mirrorWorld) mirror(c mirror.Config) *mirror.Mirror {
	c.Source = []kgo.Opt{kgo.SeedBrokers(kafkatest.Addr(w.from.Node(0).Name)), kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) {
		return w.from.Net.Host(mirrorHost).Dial(ctx, addr)
	}), kgo.ClientID("chosen-by-the-user")}
	if c.Topics == nil {
		c.Topics = source.Patterns{"*"}
	}
	if c.Client == nil {
		c.Client, c.Admin = w.to.Client(), w.to.admin
	}
	m, err := mirror.New(c)
	require.NoError(w, err)
	return m
}

func (w *mirrorWorld) copy(c mirror.Config) mirror.Status {
	w.Helper()
	m := w.mirror(c)
	defer m.Close()
	require.NoError(w, m.Run(w.Context()))
	return m.Status()
}

// catchUp copies all topics, none of which may stop.
func (w *mirrorWorld) catchUp() mirror.Status {
	w.Helper()
	s := w.copy(mirror.Config{})
	for _, t := range s.Topics {
		require.Equal(w, mirror.CaughtUp, t.State, "%s: %v", t.Name, t.Err)
	}
	return s
}

func (w *mirrorWorld) promote() error {
	m := w.mirror(mirror.Config{})
	defer m.Close()
	return m.Promote(w.Context(), mirror.QuietDefault)
}

// follower is a mirror that runs until it ends or is killed.
type follower struct {
	*mirror.Mirror
	kill  func() // leaves it no time to finish anything
	ended chan error
}

func (w *mirrorWorld) follow() follower { return w.followWith(nil) }

func (w *mirrorWorld) followWith(settings topics.Values) follower {
	return w.start(mirror.Config{Follow: true, Settings: settings})
}

func (w *mirrorWorld) start(c mirror.Config) follower {
	ctx, cancel := context.WithCancel(w.Context())
	f := follower{Mirror: w.mirror(c), ended: make(chan error, 1)}
	closed := make(chan struct{})
	go func() {
		f.ended <- f.Run(ctx)
		f.Close()
		close(closed)
	}()
	f.kill = func() {
		cancel()
		<-closed
	}
	w.Cleanup(f.kill)
	return f
}

func (f follower) topic(name string) mirror.TopicStatus {
	for _, t := range f.Status().Topics {
		if t.Name == name {
			return t
		}
	}
	return mirror.TopicStatus{}
}

func askSide[R kmsg.Response](s *mirrorSide, r kmsg.Request) R {
	s.t.Helper()
	conn := s.Conn(0)
	defer conn.Close()
	return kafkatest.Ask[R](conn, r)
}

func (s *mirrorSide) send(topic string, partition int32, batch []byte) (int64, error) {
	conn := s.Conn(0)
	defer conn.Close()
	return conn.Produce(topic, partition, batch)
}

// produce sends a batch with a record for each word: VALUE, or KEY=VALUE.
func (s *mirrorSide) produce(topic string, partition int32, words string) {
	s.t.Helper()
	var all []recordtest.Record
	for word := range strings.FieldsSeq(words) {
		r := recordtest.Record{Time: time.Now().UnixMilli(), Value: []byte(word)}
		if key, value, keyed := strings.Cut(word, "="); keyed {
			r.Key, r.Value = []byte(key), []byte(value)
		}
		all = append(all, r)
	}
	_, err := s.send(topic, partition, recordtest.Encode(3, all...))
	require.NoError(s.t, err)
}

// begin opens a transaction with one record in partition 0, and returns what ends it.
func (s *mirrorSide) begin(topic, value string) (end func(commit bool)) {
	s.t.Helper()
	p := &kafkatest.TxnRequests{ID: value, Topic: topic, Implicit: true}
	do := func(r kmsg.Request) {
		s.Await("a transaction's request", func() bool { return p.Take(askSide[kmsg.Response](s, r)) == nil })
	}
	askSide[kmsg.Response](s, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorType: 1, CoordinatorKey: p.ID})
	do(p.Init(10 * time.Minute))
	do(p.Produce(value, 0))
	return func(commit bool) {
		do(p.End(commit))
		log := s.log(topic, 0)
		s.Await("the marker", func() bool {
			tail, err := log.Tail(s.t.Context())
			stable, stableErr := log.Stable(s.t.Context())
			return err == nil && stableErr == nil && stable == tail
		})
	}
}

func (s *mirrorSide) log(topic string, partition int) *wpd.Log {
	s.t.Helper()
	log, err := s.Client().Log(s.t.Context(), fsm.PartitionName(topic, partition))
	require.NoError(s.t, err)
	return log
}

// mirrored is a partition as a consumer with read_committed sees it.
type mirrored struct {
	Start, End int64
	Records    []recordtest.Record
}

// contents returns nil if the topic does not exist.
func (s *mirrorSide) contents(topic string) (all []mirrored) {
	s.t.Helper()
	_, partitions, err := s.admin.Topic(s.t.Context(), topic)
	if err != nil {
		return nil
	}
	conn := s.Conn(0)
	defer conn.Close()
	for n, p := range partitions {
		c := mirrored{Start: int64(p.GetFirstLsn()) - 1, End: int64(p.GetTailLsn()) - 1}
		for offset := c.Start; offset < c.End; {
			request := kafkatest.FetchRequest(topic, int32(n), offset)
			request.IsolationLevel = 1
			answer := kafkatest.Ask[*kmsg.FetchResponse](conn, request).Topics[0].Partitions[0]
			require.NoError(s.t, kafkatest.ErrorOf(answer.ErrorCode, nil))
			records, next := visible(answer, offset)
			require.Greater(s.t, next, offset, "partition %d of %s makes no progress", n, topic)
			c.Records = append(c.Records, records...)
			offset = next
		}
		all = append(all, c)
	}
	return all
}

func visible(answer kmsg.FetchResponseTopicPartition, offset int64) (all []recordtest.Record, next int64) {
	p, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset}, &answer, kgo.DefaultDecompressor(), nil)
	for _, r := range p.Records {
		record := recordtest.Record{Offset: r.Offset, Time: r.Timestamp.UnixMilli(), Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			record.Headers = append(record.Headers, kmsg.Header(h))
		}
		all = append(all, record)
	}
	return all, next
}

func (w *mirrorWorld) requireSame(topic string) {
	w.Helper()
	want := w.from.contents(topic)
	require.NotEmpty(w, want)
	require.Equal(w, want, w.to.contents(topic))
}

func (w *mirrorWorld) awaitSame(topic string) {
	w.Helper()
	want := fmt.Sprint(w.from.contents(topic))
	w.awaitSlowly("the copy of "+topic, func() bool { return fmt.Sprint(w.to.contents(topic)) == want })
}

// awaitSlowly is Await for what takes a follower some intervals.
func (w *mirrorWorld) awaitSlowly(what string, done func() bool) {
	w.Helper()
	for began := time.Now(); !done(); time.Sleep(time.Second) {
		require.Less(w, time.Since(began), 3*time.Minute, "waiting for %s", what)
	}
}

func (s *mirrorSide) setting(topic, name string) string {
	t, _, err := s.admin.Topic(s.t.Context(), topic)
	require.NoError(s.t, err)
	for _, setting := range t.GetSettings() {
		if setting.GetName() == name {
			return setting.GetValue()
		}
	}
	return ""
}

// commit commits in partition 0, as a consumer that is no member does.
func (s *mirrorSide) commit(group, topic string, offset int64) {
	s.t.Helper()
	askSide[kmsg.Response](s, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: group})
	request := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
		Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: math.MaxInt32, Metadata: new("m")}},
	}}}
	s.Await("a commit", func() bool {
		return askSide[*kmsg.OffsetCommitResponse](s, request).Topics[0].Partitions[0].ErrorCode == 0
	})
}

// committed returns a group's offset in partition 0 of its first topic with the metadata, such as "7m"; "" if it has none.
func (s *mirrorSide) committed(group string) string {
	answer, err := s.admin.Groups().GetGroup(s.t.Context(), &logv1.GetGroupRequest{Name: group})
	if err != nil || len(answer.GetGroup().GetTopics()) == 0 {
		return ""
	}
	p := answer.GetGroup().GetTopics()[0].GetPartitions()[0]
	return fmt.Sprintf("%d%s", p.GetOffset(), p.GetMetadata())
}
