package kafka

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

// produceTimeoutMin overrides a shorter timeout in a request. Kafka applies that only to
// replication, so clients may send a value that is too short for a bucket.
const produceTimeoutMin = 10 * time.Second

// blamedMax bounds the records that one response blames.
const blamedMax = 10_000

// produceByIDSince is the first version of Produce that has topics' ids in place of their names.
const produceByIDSince = 13

var (
	noKey        = "the record has no key"
	badTimestamp = "the record's timestamp is outside of the topic's limits"
)

var errNoAnswer = fmt.Errorf("%w: the batch was not durable within the request's timeout", api.ErrUncertain)

var errOverdue = fmt.Errorf("%w: the node has had no room for a request's batches within its timeout", api.ErrUnavailable)

// produceHandler serves Produce.
type produceHandler struct {
	topics       topics.Service
	transactions *txncoordinator.Service
	coders       slots           // shared with fetchHandler
	closing      context.Context // ends when Server.Close stops waiting
}

// apis serves versions 0 to 2 only to refuse them. If they are not advertised, older
// librdkafka does not compress.
func (h *produceHandler) apis() []*endpoint {
	e := newEndpoint(kmsg.Produce.Int16(), 0, 13)
	e.start = h.produce
	return []*endpoint{e}
}

// production is a Produce request whose batches are with their logs.
type production struct {
	r         *request
	txn       string // the transactional id; empty: none
	acks      int16
	appending context.Context // bounds the waits of its batches, and names their caller
	timeout   time.Duration
	deadline  time.Time
	topics    []producedTopic
	blamed    int // in all outcomes

	mu   sync.Mutex // also for the outcomes
	open int        // batches without an outcome, and one more while the request is read
	busy bool       // a batch was refused for lack of room
	done chan struct{}
}

type producedTopic struct {
	name       string
	id         topics.ID
	appendTime bool
	outcomes   []*outcome
}

type outcome struct {
	partition int32
	ack       api.Ack
	err       error
	blamed    []int32 // the records that caused err
	fault     *string // what is wrong with them
}

// produce hands each batch to its log as soon as it has arrived. So a request of any size holds
// the memory of one batch, and the next request is read while this one waits for the bucket.
func (h *produceHandler) produce(in *incoming) (answer, error) {
	p := &production{r: &in.x.request, open: 1, done: make(chan struct{})}
	var refused error
	if in.x.version < 3 {
		refused = refuse(kerr.UnsupportedVersion, "version %d of Produce is too old; want 3, of Kafka 0.11, or later", in.x.version)
	} else {
		p.txn = in.string()
	}
	if p.txn != "" {
		refused = ofTxnError(kmsg.Produce, 0, p.r.call.AllowTransaction(p.txn))
	}
	p.acks = in.int16()
	if p.acks < -1 || p.acks > 1 {
		refused = refuse(kerr.InvalidRequiredAcks, "acks is %d; want -1, 0 or 1", p.acks)
	}
	p.r.conn.withoutAcks.Store(p.acks == 0)
	p.appending = p.r.conn.ctx
	if p.acks == 0 {
		p.appending = h.closing
	}
	p.appending = auth.With(p.appending, p.r.call)
	p.timeout = max(time.Duration(in.int32())*time.Millisecond, produceTimeoutMin)
	for n := in.length(4); n > 0 && in.element(); n-- {
		h.produceTopic(in, p, refused)
		in.tags()
	}
	in.tags()
	in.skip(in.left)
	p.deadline = time.Now().Add(p.timeout)
	p.settle(new(outcome), api.Ack{}, nil)
	return p.answer, in.err
}

func (h *produceHandler) produceTopic(in *incoming, p *production, refused error) {
	var out producedTopic
	var t *topics.Topic
	if in.x.version >= produceByIDSince {
		in.read(out.id[:])
	} else {
		out.name = in.string()
	}
	var o records.Options
	limit := api.LimitError{}
	if refused == nil && in.err == nil {
		t, refused = p.writable(out, in.x.version)
	}
	if t != nil {
		journal := t.Config.Durability == api.DurabilityJournal
		in.x.frame.SetOwner(listenerbudget.Owner{Tenant: p.r.call.Tenant(), Flow: t.Name, Journal: journal})
		o = records.OptionsOf(t.Config)
		o.InTransaction = p.txn != ""
		out.appendTime = o.AppendTime
		limit = records.BatchLimit(t.Config)
	}
	for n := in.length(4); n > 0 && in.element(); n-- {
		result := &outcome{partition: in.int32(), err: refused}
		out.outcomes = append(out.outcomes, result)
		size := in.length(4)
		var partition topics.Partition
		if result.err == nil && in.err == nil {
			partition, result.err = partitionOf(t, result.partition)
		}
		switch {
		case in.err != nil:
		case result.err != nil:
			in.skip(size)
		case uint64(size) > limit.Limit:
			result.err = &api.LimitError{What: limit.What, Limit: limit.Limit, Value: uint64(size)}
			header := in.read(make([]byte, min(size, records.HeaderLen)))
			in.skip(size - len(header))
			if in.err == nil {
				h.answerIfStored(p, result, partition.Log, header)
			}
		default:
			before, after := t.Config.TimestampLimits()
			o.Timestamps = records.NewWindow(time.Now().UnixMilli(), before, after)
			in.fail(h.produceBatch(in, p, result, partition.Log, size, o))
		}
		in.tags()
	}
	p.topics = append(p.topics, out)
}

// writable returns a topic that the caller may append to.
func (p *production) writable(asked producedTopic, version int16) (t *topics.Topic, err error) {
	if err := topics.CheckUnreserved(asked.name); err != nil {
		return nil, err
	}
	if version < produceByIDSince {
		t, err = p.r.topic(p.r.conn.waiting, auth.Append, asked.name)
	} else if t, err = p.r.topicByID(p.r.conn.waiting, asked.id); err == nil {
		err = p.r.call.Allow(auth.Append, t.Log)
	}
	if err != nil {
		return nil, err
	}
	return t, topics.CheckUnreserved(t.Name)
}

// produceBatch reads a batch and appends it. An error closes the connection: a batch that could
// succeed later is never refused here, or the producer's next batch could overtake it.
func (h *produceHandler) produceBatch(in *incoming, p *production, result *outcome, log fragment.LogID, size int, o records.Options) error {
	c := in.x.conn
	if p.isOverdue(in.x.begun) {
		return errOverdue
	}
	if err := p.r.call.Pace(c.waiting, size, log); err != nil {
		return err
	}
	defer in.x.frame.Release()
	if err := c.reserve(in.x, size); err != nil {
		return err
	}
	in.resume()
	defer in.resume()
	sent := fragment.NewKafkaBuilder(size)
	b := in.read(sent.Bytes())
	if in.err != nil {
		return in.err
	}
	leave := func() {}
	if o.NeedsCoder(b) {
		if err := h.coders.enter(c.waiting); err != nil {
			return err
		}
		leave = sync.OnceFunc(h.coders.leave)
	}
	defer leave()
	d, err := records.Decode(sent, o)
	if records.IsLarge(err) {
		leave()
		var turn memlimit.LargeBatchTurn
		if err := turn.Take(c.waiting); err != nil {
			return err
		}
		o.Large = true
		d, err = records.Decode(sent, o)
		turn.Release()
	}
	if err != nil {
		result.err = err
		if keyless, ok := errors.AsType[records.KeylessError](err); ok {
			result.blamed, result.fault = keyless, &noKey
		} else if e, ok := errors.AsType[*records.TimestampError](err); ok {
			result.blamed, result.fault = e.Records, &badTimestamp
			result.err = refuse(kerr.InvalidTimestamp, "%v", e)
		}
		result.blamed = result.blamed[:min(len(result.blamed), blamedMax-p.blamed)]
		p.blamed += len(result.blamed)
		in.hold(len(result.blamed) * elementBytes)
		if records.DependsOnSettings(err) {
			leave()
			h.answerIfStored(p, result, log, b)
		}
		return in.err
	}
	if d.Batch.Len() <= 2*size+smallBytes { // otherwise the slot stands for its memory while the log is full
		leave()
	}
	if err := h.checkUnmarked(c, d); errs.Has[*api.FencedError](err) {
		result.err = ofTxnError(kmsg.Produce, 0, err)
		return nil
	} else if err != nil {
		return err
	}
	batch := topics.Batch{
		Log: log, Records: d.Batch, ReadyBytes: d.Batch.Len() + in.left,
		Producer: topics.Producer{ID: d.Producer, Epoch: d.ProducerEpoch, Sequence: d.Sequence},
	}
	if d.Transactional {
		batch.Join = joinWithCodes(h.transactions, kmsg.Produce, p.txn, txn.Producer{ID: d.Producer, Epoch: d.ProducerEpoch}, in.x.version >= implicitProduceSince)
	}
	h.append(p, result, batch)
	return nil
}

// append hands a batch to its log, whose answer becomes the result.
func (h *produceHandler) append(p *production, result *outcome, batch topics.Batch) {
	p.mu.Lock()
	p.open++
	p.mu.Unlock()
	result.err = errNoAnswer
	batch.GivesUp = producerGivesUp
	h.topics.Append(p.appending, batch, func(ack api.Ack, err error) { p.settle(result, ack, err) })
}

// answerIfStored replaces the refusal in result with the offset of an earlier attempt, if the log has stored one.
func (h *produceHandler) answerIfStored(p *production, result *outcome, log fragment.LogID, header []byte) {
	if batch, mayBeRetry := records.Refused(log, header, result.err); mayBeRetry {
		h.append(p, result, batch)
	}
}

// isOverdue reports whether a request has spent its timeout on a node without room. Each further batch would wait
// anew, although the client has given up. Its close may not show, because it comes behind the unread bytes.
func (p *production) isOverdue(begun time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.busy && time.Since(begun) > p.timeout
}

func producerGivesUp(err error) bool { return !codeOf(kmsg.Produce, err).Retriable }

// checkUnmarked keeps a fenced transactional producer from writing outside of a transaction.
func (h *produceHandler) checkUnmarked(c *conn, d records.Decoded) error {
	if d.Transactional || d.Producer < 0 || d.Producer == c.idempotent {
		return nil
	}
	transactional, err := h.transactions.CheckUnmarked(c.waiting, txn.Producer{ID: d.Producer, Epoch: d.ProducerEpoch})
	if !transactional {
		c.idempotent = d.Producer
	}
	return err
}

func (p *production) settle(o *outcome, ack api.Ack, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o.ack, o.err = ack, err
	p.busy = p.busy || errs.Has[*api.BusyError](err)
	p.open--
	if p.open == 0 {
		close(p.done)
	}
}

func (p *production) answer(ctx context.Context) (kmsg.Response, error) {
	timeout := time.NewTimer(time.Until(p.deadline))
	defer timeout.Stop()
	select {
	case <-p.done:
	case <-timeout.C:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	resp := kmsg.NewPtrProduceResponse()
	var failed error
	for _, t := range p.topics {
		rt := kmsg.ProduceResponseTopic{Topic: t.name, TopicID: t.id, Partitions: make([]kmsg.ProduceResponseTopicPartition, len(t.outcomes))}
		for i, pending := range t.outcomes {
			p.mu.Lock()
			o := *pending
			p.mu.Unlock()
			rp := &rt.Partitions[i]
			rp.Default()
			rp.Partition, rp.BaseOffset = o.partition, -1
			rp.ErrorCode, rp.ErrorMessage = p.r.explain(o.err)
			if o.err != nil {
				failed = o.err
				for _, n := range o.blamed { // so that the client can tell them from the rest of the batch
					rp.ErrorRecords = append(rp.ErrorRecords, kmsg.ProduceResponseTopicPartitionErrorRecord{RelativeOffset: n, ErrorMessage: o.fault})
				}
				continue
			}
			rp.BaseOffset = int64(o.ack.From) - 1
			if t.appendTime {
				rp.LogAppendTime = int64(o.ack.Time / 1000)
			}
		}
		resp.Topics = append(resp.Topics, rt)
	}
	if p.acks == 0 {
		return nil, failed // closing the connection is the only way to tell the client
	}
	return resp, nil
}
