package life

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
)

// askKafka sends a request until take accepts the response, or returns an error that a client would not retry.
func (l *life) askKafka(req kmsg.Request, take func(kmsg.Response) error) error {
	socket, err := l.base.DialContext(l.ctx(), l.server.KafkaAddr().String())
	if err != nil {
		return err
	}
	defer socket.Close() //nolint:errcheck // each request has its answer
	conn := &kafkatest.Conn{Conn: socket}
	deadline := time.Now().Add(patience)
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	for {
		resp, err := conn.Do(req)
		if err != nil {
			return err
		}
		err = take(resp)
		again := kerr.IsRetriable(err) || err == kerr.ConcurrentTransactions
		if !again || time.Until(deadline) < time.Second {
			return err
		}
		time.Sleep(250 * time.Millisecond)
	}
}

// askGroup is askKafka for a request to a group's coordinator, which a client must look for first.
func (l *life) askGroup(group string, req kmsg.Request, take func(kmsg.Response) error) error {
	err := l.askKafka(&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: group}, func(resp kmsg.Response) error {
		r := resp.(*kmsg.FindCoordinatorResponse)
		return kafkatest.ErrorOf(r.ErrorCode, r.ErrorMessage)
	})
	if err != nil {
		return err
	}
	return l.askKafka(req, take)
}

func partitionOf(g *log) (topic string, partition int32) {
	topic, n := fsm.SplitPartition(g.name)
	return topic, int32(n)
}

func (l *life) commitOffset(t *topic) { l.must(l.commitOffsetOf(l.anyLog(t))) }

// commitOffsetOf moves a group without members to the log's end.
func (l *life) commitOffsetOf(g *log) error {
	group := pick(l, []string{"g1", "g2"})
	name, partition := partitionOf(g)
	req := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
		Topic: name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition, Offset: int64(g.end() - 1), LeaderEpoch: -1}},
	}}}
	err := l.askGroup(group, req, func(resp kmsg.Response) error {
		return kerr.ErrorForCode(resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
	})
	if err == nil {
		g.groups[group] = g.end()
		l.logf("  group %s of %s is at LSN %d", group, g.name, g.end())
	}
	return err
}

// groupPosition returns the LSN at which a group goes on, or 0 if it has no offset.
func (l *life) groupPosition(g *log, group string) (next wpd.LSN, _ error) {
	name, partition := partitionOf(g)
	req := &kmsg.OffsetFetchRequest{Version: 7, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: name, Partitions: []int32{partition}}}}
	err := l.askGroup(group, req, func(resp kmsg.Response) error {
		r := resp.(*kmsg.OffsetFetchResponse)
		if r.ErrorCode != 0 {
			return kerr.ErrorForCode(r.ErrorCode)
		}
		next = wpd.LSN(r.Topics[0].Partitions[0].Offset + 1)
		return kerr.ErrorForCode(r.Topics[0].Partitions[0].ErrorCode)
	})
	return next, err
}

// transact produces one record in a transaction, and commits, aborts or abandons that.
func (l *life) transact(t *topic) {
	if t.compacted { // the record has no key
		return
	}
	g := l.anyLog(t)
	name, partition := partitionOf(g)
	producer := &kafkatest.TxnRequests{ID: l.unique("txn"), Topic: name}
	e := &entry{data: l.unique("entry-")}
	e.key = e.data
	const timeout = 2 * time.Second
	l.must(l.askKafka(producer.Init(timeout), producer.Take))
	l.must(l.askKafka(producer.AddPartitions(partition), producer.Take))
	var lsn wpd.LSN
	l.must(l.askKafka(producer.Produce(e.data, partition), func(resp kmsg.Response) error {
		lsn = wpd.LSN(resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].BaseOffset + 1)
		return producer.Take(resp)
	}))
	outcome := pick(l, []string{"committed", "committed", "aborted", "abandoned"})
	l.logf("  %s at LSN %d of %s is %s", e.data, lsn, g.name, outcome)
	if outcome == "abandoned" {
		l.pause(2 * timeout)
	} else {
		l.must(l.askKafka(producer.End(outcome == "committed"), producer.Take))
	}
	if outcome == "committed" {
		l.stored(g, lsn, []*entry{e})
	}
	l.must(l.awaitMarker(g, []*entry{e}))
}
