package kafkaload

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// inFlightMax is how many batches a Kafka producer may have in flight, and a partition remembers.
const inFlightMax = 5

// producer is one producer id at one partition.
type producer struct {
	*client
	partition int32
	ledger    *testcluster.Ledger
	id        int64
	sequence  int32
	recent    []*batch // at most inFlightMax
}

type batch struct {
	nonce    uint64
	count    int
	request  *kmsg.ProduceRequest
	offset   int64  // of its acknowledgement; -1: there was none
	node     string // that acknowledged it first
	doubtful bool   // an attempt may have stored it
}

// produce runs one producer after the other, until Finish.
func (c *client) produce(partition int32) error {
	for c.producing.Err() == nil {
		resp, err := ask[*kmsg.InitProducerIDResponse](c, c.anyBroker(), &kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1})
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err == nil {
			p := &producer{client: c, partition: partition, ledger: c.Ledger(c.logs[partition]), id: resp.ProducerID}
			err = p.run()
		}
		if !excused(err) {
			return err
		}
		c.sleep(c.producing, c.Backoff)
	}
	return nil
}

func (p *producer) run() error {
	for rounds := 1 + p.rnd.IntN(40); rounds > 0 && p.sleep(p.producing, p.Pause); rounds-- {
		fresh := 1 + p.rnd.IntN(1+p.rnd.IntN(inFlightMax))
		for range fresh {
			p.recent = append(p.recent, p.newBatch())
		}
		p.recent = p.recent[max(0, len(p.recent)-inFlightMax):]
		if gaveUp, err := p.flush(p.recent[len(p.recent)-fresh:]); gaveUp || err != nil {
			return err
		}
	}
	return nil
}

func (p *producer) newBatch() *batch {
	a := p.ledger.Intend(testcluster.Append{
		Nonce: p.rnd.Uint64(), Log: p.logs[p.partition], Producer: fmt.Sprintf("kafka-%x", p.id),
		Seq: uint64(p.sequence) + 1, Count: 1 + p.rnd.IntN(3), Bytes: p.rnd.IntN(200),
	})
	var records []recordtest.Record
	for _, e := range a.Entries(p.ledger.Run) {
		records = append(records, recordtest.Record{Time: time.Now().UnixMilli(), Key: []byte(a.Producer), Value: e.Data})
	}
	codec := int16(0)
	if p.rnd.IntN(10) == 0 {
		codec = int16(1 + p.rnd.IntN(4))
	}
	b := recordtest.Batch(codec, records...)
	b.ProducerID, b.ProducerEpoch, b.FirstSequence = p.id, 0, p.sequence
	p.sequence += int32(a.Count)
	req := kafkatest.ProduceRequest(p.topic, p.partition, recordtest.Seal(b))
	req.TimeoutMillis = int32(p.Timeout.Milliseconds() / 2)
	return &batch{nonce: a.Nonce, count: a.Count, request: req, offset: -1}
}

// flush sends batches until each is acknowledged. If every attempt was refused it may give up
// instead, so that the audit checks that a refusal stores nothing.
func (p *producer) flush(pending []*batch) (gaveUp bool, err error) {
	for impatient := p.rnd.IntN(3) == 0; ; {
		if pending, err = p.attempt(pending); len(pending) == 0 || !excused(err) {
			return false, err
		}
		// Acknowledged batches are sent again too, as if their responses had been lost.
		pending = p.recent[p.rnd.IntN(slices.Index(p.recent, pending[0])+1):]
		doubtful := slices.ContainsFunc(pending, func(b *batch) bool { return b.doubtful && b.offset < 0 })
		if !doubtful && impatient && !errors.Is(err, errNotSent) {
			for _, b := range pending {
				if b.offset < 0 {
					p.ledger.Settle(b.nonce, 0, errors.New("every attempt was refused"))
					p.count(Abandoned, 1)
				}
			}
			return true, nil
		}
		if !p.sleep(p.ctx, p.Backoff) {
			return true, nil
		}
	}
}

// attempt sends batches to one node, and returns those that it has not acknowledged.
func (p *producer) attempt(pending []*batch) (left []*batch, _ error) {
	addr, err := p.leader(p.partition)
	if err != nil {
		return pending, fmt.Errorf("find the leader: %w", err)
	}
	var requests []kmsg.Request
	for _, b := range pending {
		requests = append(requests, b.request)
	}
	responses, failure := p.pipeline(addr, p.Timeout, requests...)
	for i, b := range pending {
		err, offset := failure, int64(-1)
		if i < len(responses) {
			out := responses[i].(*kmsg.ProduceResponse).Topics[0].Partitions[0]
			err, offset = kafkatest.ErrorOf(out.ErrorCode, out.ErrorMessage), out.BaseOffset
		}
		switch {
		case err == nil:
			if err := p.acknowledged(b, addr, offset); err != nil {
				return pending, err
			}
			continue
		case errors.Is(err, errNotSent), is(err, kerr.NotLeaderForPartition, kerr.NotEnoughReplicas):
		case is(err, kerr.OutOfOrderSequenceNumber) && len(left) > 0: // it follows a batch that has failed
		case excused(err, kerr.RequestTimedOut):
			b.doubtful = true
		default:
			return pending, fmt.Errorf("batch %x of producer %x at %s: %w", b.nonce, p.id, addr, err)
		}
		left = append(left, b)
		p.failedAt(p.partition, addr)
	}
	return left, failure
}

func (p *producer) acknowledged(b *batch, addr string, offset int64) error {
	switch {
	case b.offset < 0:
		b.offset, b.node = offset, addr
		p.ledger.Settle(b.nonce, wpd.LSN(offset+1), nil)
		p.count(Produced, b.count)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.ends[p.partition] = max(p.ends[p.partition], offset+int64(b.count))
	case offset != b.offset:
		return fmt.Errorf("batch %x of producer %x got offset %d from %s, and then %d from %s", b.nonce, p.id, b.offset, b.node, offset, addr)
	case addr != b.node:
		p.count(Repeated, 1)
	}
	return nil
}
