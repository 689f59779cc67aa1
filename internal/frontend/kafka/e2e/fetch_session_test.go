package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// session is the client's side of a fetch session for topic t.
type session struct {
	t         *testing.T
	conn      *kafkatest.Conn
	id, epoch int32
}

// request names the partitions from the given one on.
func (s *session) request(partition int32, offsets ...int64) *kmsg.FetchRequest {
	req := kafkatest.FetchRequest("t", partition, offsets...)
	if len(offsets) == 0 {
		req.Topics = nil
	}
	req.SessionID, req.SessionEpoch = s.id, s.epoch
	return req
}

// do sends req unless it is nil, and describes each partition of the response.
func (s *session) do(req *kmsg.FetchRequest) (all []string) {
	s.t.Helper()
	if req != nil {
		require.NoError(s.t, s.conn.Send(req))
	}
	resp := kafkatest.Ask[*kmsg.FetchResponse](s.conn, nil)
	require.NoError(s.t, kerr.ErrorForCode(resp.ErrorCode))
	require.NotZero(s.t, resp.SessionID)
	s.id, s.epoch = resp.SessionID, s.epoch+1
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode != 0 {
				all = append(all, fmt.Sprint(p.Partition, " ", kerr.TypedErrorForCode(p.ErrorCode).Message))
			} else {
				all = append(all, fmt.Sprint(p.Partition, " ", p.LogStartOffset, "-", p.HighWatermark, " ", valuesOf(s.t, p)))
			}
		}
	}
	return all
}

func (s *session) fetch(partition int32, offsets ...int64) []string {
	s.t.Helper()
	return s.do(s.request(partition, offsets...))
}

// wait sends a request that names nothing, and gives it time to arrive.
func (s *session) wait() {
	req := s.request(0)
	req.MaxWaitMillis = 60_000
	require.NoError(s.t, s.conn.Send(req))
	time.Sleep(time.Second)
}

func TestSessionSendsOnlyChanges(t *testing.T) {
	onOneNode(t, 4, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		s := &session{t: t, conn: c.Conn(0)}
		produce(t, conn, 1, batchOf("a"))
		require.Equal(t, []string{"0 0-0 []", "1 0-1 [a]", "2 0-0 []"}, s.fetch(0, 0, 0, 0))
		require.Equal(t, []string{"1 0-1 [a]"}, s.fetch(0), "only the client advances an offset")
		require.Empty(t, s.fetch(1, 1))
		require.Empty(t, s.fetch(0))

		produce(t, conn, 0, batchOf("b"))
		require.Equal(t, []string{"0 0-1 [b]"}, s.fetch(0))
		require.Empty(t, s.fetch(0, 1))
		s.wait()
		produce(t, conn, 2, batchOf("c"))
		require.Equal(t, []string{"2 0-1 [c]"}, s.do(nil))
		require.Equal(t, []string{"3 0-0 []"}, s.fetch(2, 1, 0), "a new partition is always answered")

		require.Zero(t, deleteRecords(conn, 1).ErrorCode)
		time.Sleep(2 * time.Second)
		require.Equal(t, []string{"0 1-1 []"}, s.fetch(0))

		forget := s.request(0)
		forget.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "t", Partitions: []int32{2, 2, 9}}, {Topic: "other"}}
		require.Empty(t, s.do(forget))
		produce(t, conn, 2, batchOf("d"))
		require.Empty(t, s.fetch(0))
		require.Equal(t, []string{"2 0-2 [d]"}, s.fetch(2, 1))
		require.Empty(t, s.fetch(2, 2))

		produce(t, conn, 3, batchOf("e"))
		require.Equal(t, []string{"e"}, valuesOf(t, s.conn.Fetch("t", 3, 0)), "a request without a session")
		require.Equal(t, []string{"3 0-1 [e]"}, s.fetch(0), "leaves the session alone")

		refusal := func(conn *kafkatest.Conn, id, epoch int32) error {
			req := s.request(0)
			req.SessionID, req.SessionEpoch = id, epoch
			return kerr.ErrorForCode(kafkatest.Ask[*kmsg.FetchResponse](conn, req).ErrorCode)
		}
		require.Equal(t, kerr.FetchSessionIDNotFound, refusal(conn, s.id, s.epoch), "on another connection")
		require.Equal(t, kerr.FetchSessionIDNotFound, refusal(s.conn, s.id^1, s.epoch))
		require.Equal(t, kerr.InvalidFetchSessionEpoch, refusal(s.conn, s.id, s.epoch-1))
		require.NoError(t, refusal(s.conn, s.id, -1))
		require.Equal(t, kerr.FetchSessionIDNotFound, refusal(s.conn, s.id, s.epoch), "it was closed")
	})
}

func TestSessionServesPartitionsInTurn(t *testing.T) {
	onOneNode(t, 3, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		s := &session{t: t, conn: conn}
		s.fetch(0, 0, 0, 0)
		for p := range int32(3) {
			produce(t, conn, p, batchOf("a"))
		}
		var got []string
		for range 4 {
			req := s.request(0)
			req.MaxBytes = 1
			got = append(got, s.do(req)...)
		}
		require.Equal(t, []string{"0 0-1 [a]", "1 0-1 []", "2 0-1 []", "1 0-1 [a]", "2 0-1 [a]", "0 0-1 [a]"}, got)
	})
}

func TestSessionOutlivesItsTopic(t *testing.T) {
	onOneNode(t, 2, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		remove := func() {
			require.Zero(t, kafkatest.Ask[*kmsg.DeleteTopicsResponse](conn, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"t"}}).Topics[0].ErrorCode)
		}
		produce(t, conn, 1, batchOf("old"))
		s := &session{t: t, conn: c.Conn(0)}
		s.fetch(0, 0, 1)
		remove()
		c.CreateTopic("t", 2)
		produce(t, conn, 0, batchOf("new"))
		require.Equal(t, []string{"0 0-1 [new]", "1 OFFSET_OUT_OF_RANGE"}, s.fetch(0))
		require.Equal(t, []string{"1 0-0 []"}, s.fetch(0, 1, 0))

		s.wait()
		began := time.Now()
		remove()
		require.Contains(t, s.do(nil), "0 UNKNOWN_TOPIC_OR_PARTITION")
		require.Less(t, time.Since(began), 5*time.Second)
		require.Equal(t, []string{"0 UNKNOWN_TOPIC_OR_PARTITION", "1 UNKNOWN_TOPIC_OR_PARTITION"}, s.fetch(0))
	})
}

func TestSessionHearsOfATakeover(t *testing.T) {
	onThreeNodes(t, func(t *testing.T, c *kafkatest.Cluster) {
		requireStored(t, c, c.Conn(0), batchOf("a"), 0)
		s := &session{t: t, conn: c.Conn(0)}
		require.Equal(t, []string{"0 0-1 []"}, s.fetch(0, 1))
		s.wait()
		c.Partition(c.Names(0), append(c.Names(1, 2), testcluster.StoreHost))
		began := time.Now()
		require.Equal(t, []string{"0 NOT_LEADER_FOR_PARTITION"}, s.do(nil))
		require.Less(t, time.Since(began), 10*time.Second)
		requireStored(t, c, c.Conn(1), batchOf("b"), 1)
		require.Equal(t, []string{"0 NOT_LEADER_FOR_PARTITION"}, s.fetch(0))
		c.Heal()
		s = &session{t: t, conn: c.Conn(c.Writer("t"))}
		require.Equal(t, []string{"0 0-2 [b]"}, s.fetch(0, 1))
	})
}

func TestSessionChecksTheToken(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, root *kafkatest.Conn) {
		produce(t, root, 0, batchOf("secret"))
		denied := &session{t: t, conn: loginAs(t, c, "writer", wpd.TokenConfig{Allow: []string{"append:t"}})}
		require.Equal(t, []string{"0 TOPIC_AUTHORIZATION_FAILED"}, denied.fetch(0, 0))
		require.Equal(t, []string{"0 TOPIC_AUTHORIZATION_FAILED"}, denied.fetch(0))

		s := &session{t: t, conn: loginAs(t, c, "reader", wpd.TokenConfig{Allow: []string{"read:t"}})}
		require.Equal(t, []string{"0 0-1 []"}, s.fetch(0, 1))
		s.wait()
		require.NoError(t, c.Client().RevokeToken(t.Context(), "reader"))
		requireClosed(t, s.conn)
	}, testcluster.WithSecurity())
}

// The decoded requests alone would exceed their budget, and have to take turns.
func TestIdleConsumersAllWait(t *testing.T) {
	t.Parallel()
	consumers, partitions := testenv.Pick(40, 100), 1000
	registry := prometheus.NewRegistry()
	onOneNode(t, int32(partitions), func(c *node.Config) { c.Registerer = registry }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		produce(t, conn, 999, batchOf("first"))
		offsets := make([]int64, partitions)
		offsets[999] = 1
		var conns []*kafkatest.Conn
		for i := range consumers {
			req := kafkatest.FetchRequest("t", 0, offsets...)
			req.MaxWaitMillis, req.SessionEpoch = 60_000, int32(-i%2) // half have no session
			conns = append(conns, c.Conn(0))
			require.NoError(t, conns[i].Send(req))
		}
		time.Sleep(10 * time.Second)
		require.Zero(t, metric(t, registry, "wpd_kafka_buffer_bytes", ""))
		began := time.Now()
		produce(t, conn, 999, batchOf("second"))
		for i, conn := range conns {
			resp := kafkatest.Ask[*kmsg.FetchResponse](conn, nil)
			require.Equal(t, i%2 == 0, resp.SessionID != 0)
			require.Equal(t, []string{"second"}, valuesOf(t, resp.Topics[0].Partitions[999]))
			require.NoError(t, conn.Close())
		}
		require.Less(t, time.Since(began), time.Second)
		c.Await("free memory", func() bool { return metric(t, registry, "wpd_kafka_fetch_session_bytes", "") == 0 })
	})
}

func TestSessionsAreDeclinedWithoutMemory(t *testing.T) {
	onOneNode(t, 100, func(c *node.Config) { c.MemoryLimit = 256 << 20 }, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		produce(t, conn, 99, batchOf("a"))
		s := &session{t: t, conn: conn}
		s.fetch(0, 0)
		offsets := make([]int64, 100)
		require.Equal(t, kerr.FetchSessionIDNotFound.Code, kafkatest.Ask[*kmsg.FetchResponse](conn, s.request(0, offsets...)).ErrorCode)
		s.epoch = 0
		resp := kafkatest.Ask[*kmsg.FetchResponse](conn, s.request(0, offsets...))
		require.Zero(t, resp.SessionID)
		require.Equal(t, []string{"a"}, valuesOf(t, resp.Topics[0].Partitions[99]))
	})
}

func TestFetchByTopicID(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		byID := func(req *kmsg.FetchRequest, id [16]byte) *kmsg.FetchRequest {
			req.Version, req.Topics[0].TopicID = 18, id
			return req
		}
		produce(t, conn, 0, batchOf("old"))
		old := metadata(conn, "t").Topics[0].TopicID
		for req := byID(kafkatest.FetchRequest("", 0, 0), old); req.Version >= 13; req.Version-- {
			got := kafkatest.Ask[*kmsg.FetchResponse](conn, req).Topics[0]
			require.Equal(t, old, got.TopicID)
			require.Equal(t, []string{"old"}, valuesOf(t, got.Partitions[0]))
		}
		for grant, want := range map[string]string{"append:t": "0 TOPIC_AUTHORIZATION_FAILED", "read:other": "0 UNKNOWN_TOPIC_ID"} {
			s := &session{t: t, conn: loginAs(t, c, grant[:4], wpd.TokenConfig{Allow: []string{grant}})}
			require.Equal(t, []string{want}, s.do(byID(s.request(0, 0), old)))
		}

		s := &session{t: t, conn: conn}
		require.Equal(t, []string{"0 0-1 [old]"}, s.do(byID(s.request(0, 0), old)))
		require.Empty(t, s.do(byID(s.request(0, 1), old)))
		require.Equal(t, kerr.FetchSessionTopicIDError.Code, kafkatest.Ask[*kmsg.FetchResponse](conn, s.request(0, 1)).ErrorCode)

		require.Zero(t, kafkatest.Ask[*kmsg.DeleteTopicsResponse](conn, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"t"}}).Topics[0].ErrorCode)
		id := conn.CreateTopic("t", 1).TopicID
		produce(t, conn, 0, batchOf("a", "b"))
		require.Equal(t, []string{"0 UNKNOWN_TOPIC_ID"}, s.do(byID(s.request(0, 1), old)), "the old offset does not apply to the new topic")
		replace := byID(s.request(0, 0), id)
		replace.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{TopicID: old, Partitions: []int32{0}}}
		require.Equal(t, []string{"0 0-2 [a b]"}, s.do(replace))
	}, testcluster.WithSecurity())
}
