package kafkaload

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
)

const txnGroup = "transactions"

var (
	fenced   = []*kerr.Error{kerr.ProducerFenced, kerr.InvalidProducerEpoch}
	tryAgain = append([]*kerr.Error{kerr.ConcurrentTransactions, kerr.UnstableOffsetCommit, kerr.NotLeaderForPartition, kerr.NotEnoughReplicas}, noCoordinator...)
)

// ending is what a producer does with a transaction.
type ending int

const (
	commits   ending = iota
	aborts           // without repeating a failed write, which may still arrive
	crashes          // after one attempt to commit
	isFenced         // by its successor, and goes on
	walksAway        // so that only the timeout ends the transaction
)

// transactor is the producers of one transactional id, one after the other.
type transactor struct {
	*client
	requests     kafkatest.TxnRequests
	slot         int32             // the partition whose offset it commits
	coordinators map[string]string // by key
	live         bool              // the producer can begin a transaction
	doubtful     bool              // one of its requests may still arrive
}

// transact uses one version of KIP-890. After the faults it must commit, and then see a timeout.
func (c *client) transact(version int32) error {
	p := &transactor{client: c, slot: version - 1, coordinators: make(map[string]string)}
	p.requests = kafkatest.TxnRequests{ID: fmt.Sprint("version-", version), Topic: c.topic, Implicit: version == 2}
	endings := []ending{commits, commits, commits, commits, commits, commits, aborts, aborts, crashes, isFenced}
	for c.sleep(c.producing, c.Pause) {
		if err := p.run(endings[c.rnd.IntN(len(endings))]); err != nil && !is(err, fenced...) {
			return err
		}
	}
	for err := p.run(commits); err != nil; err = p.run(commits) {
		if !is(err, fenced...) {
			return err
		}
	}
	if err := p.run(walksAway); err != nil && !is(err, fenced...) {
		return err
	}
	return p.checkOffset(true)
}

// run does one transaction. The timeout, or a delayed InitProducerId, can fence it at any time.
func (p *transactor) run(e ending) error {
	if !p.live || e == walksAway {
		if err := p.start(e == walksAway || p.rnd.IntN(4) == 0); err != nil {
			return err
		}
	}
	p.live = false
	t := p.outcomes.begin(p.requests.ID, e == walksAway || p.rnd.IntN(2) == 0)
	if err := p.fill(t, e != aborts); e == aborts && err != nil && excused(err, tryAgain...) {
		p.doubtful = true
	} else if err != nil {
		return err
	}
	p.sleep(p.producing, p.Pause/2)
	switch e {
	case walksAway:
		return nil
	case isFenced:
		return p.outlive(t)
	}
	return p.end(t, e != aborts, e != crashes)
}

func (p *transactor) start(hasty bool) error {
	timeout := 4 * p.Session
	if hasty {
		timeout = p.Session / 4
	}
	if _, err := p.call(p.requests.Init(timeout), true); err != nil {
		return fmt.Errorf("start a producer: %v", err) // not even fencing excuses this
	}
	p.doubtful = false
	return p.checkOffset(true)
}

// fill writes to two partitions, and perhaps to a third or to the first again.
func (p *transactor) fill(t *transaction, persist bool) error {
	first := p.rnd.IntN(p.Partitions)
	for i := range 2 + p.rnd.IntN(2) {
		partition := int32((first + i) % p.Partitions)
		if err := p.announce(p.requests.AddPartitions(partition)); err != nil {
			return err
		}
		w := p.outcomes.intend(t, partition)
		resp, err := p.call(p.requests.Produce(w.value, partition), persist)
		if err == nil {
			err = p.outcomes.stored(w, resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].BaseOffset)
		}
		if err != nil {
			return err
		}
	}
	if !t.offsets {
		return nil
	}
	err := p.announce(p.requests.AddGroup(txnGroup))
	if err == nil {
		_, err = p.call(p.requests.Offset(txnGroup, p.slot, t.number), persist)
	}
	return err
}

func (p *transactor) announce(req kmsg.Request) (err error) {
	if !p.requests.Implicit {
		_, err = p.call(req, true)
	}
	return err
}

// ordered reports whether no delayed request can reach the producer's next transaction. Under version 1
// only a new epoch prevents that (KAFKA-17754).
func (p *transactor) ordered() bool { return p.requests.Implicit || !p.doubtful }

func (p *transactor) end(t *transaction, commit, persist bool) error {
	if commit {
		p.outcomes.askCommit(t)
	}
	ordered := p.ordered()
	switch _, err := p.call(p.requests.End(commit), persist); {
	case is(err, fenced...) && ordered:
		if wrong := p.outcomes.told(t, false, "its producer was fenced"); wrong != nil {
			return wrong
		}
		return err
	case err != nil && !persist && excused(err, tryAgain...):
		return nil
	case err != nil:
		return err
	}
	p.live = persist && p.ordered()
	if err := p.outcomes.told(t, commit, fmt.Sprintf("EndTxn with commit=%v was acknowledged", commit)); err != nil || !t.offsets {
		return err
	}
	return p.checkOffset(false)
}

// outlive starts the next producer, and then has the old one try to complete its transaction.
func (p *transactor) outlive(t *transaction) error {
	late := []kmsg.Request{p.requests.Produce(p.outcomes.intend(t, p.slot).value, p.slot), p.requests.Offset(txnGroup, p.slot, t.number), p.requests.End(true)}
	if err := p.start(false); err != nil {
		return err
	}
	for _, req := range late {
		if _, err := p.call(req, true); !is(err, fenced...) {
			return fmt.Errorf("%s of a fenced producer in transaction %d has the result %v", kmsg.NameForKey(req.Key()), t.number, err)
		}
		p.count(TxnFenced, 1)
	}
	p.live = true
	return nil
}

// checkOffset needs all transactions of the id to have ended, or with stable waits for that.
func (p *transactor) checkOffset(stable bool) error {
	resp, err := p.call(&kmsg.OffsetFetchRequest{
		Version: 7, Group: txnGroup, RequireStable: stable, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: p.topic, Partitions: []int32{p.slot}}},
	}, true)
	if err != nil {
		return err
	}
	return p.outcomes.fetched(p.requests.ID, resp.(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].Offset)
}

// call sends a request; with persist, until it gets a final answer.
func (p *transactor) call(req kmsg.Request, persist bool) (kmsg.Response, error) {
	for pause := p.Backoff / 4; ; pause = min(2*pause, 2*p.Backoff) {
		var resp kmsg.Response
		addr, err := p.route(req)
		if err == nil {
			if resp, err = ask[kmsg.Response](p.client, addr, req); err == nil {
				err = p.requests.Take(resp)
			}
			if err == nil {
				return resp, nil
			}
			p.doubtful = p.doubtful || !errors.Is(err, errNotSent) && !is(err, kerr.NotLeaderForPartition) && !is(err, fenced...)
		}
		clear(p.coordinators)
		clear(p.leaders)
		if !persist || !excused(err, tryAgain...) || !p.sleep(p.ctx, pause) {
			return nil, fmt.Errorf("%s at %s: %w", kmsg.NameForKey(req.Key()), addr, err)
		}
	}
}

func (p *transactor) route(req kmsg.Request) (_ string, err error) {
	key, kind := p.requests.ID, int8(1)
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		req.TimeoutMillis = int32(p.Timeout / 2 / time.Millisecond)
		return p.leader(req.Topics[0].Partitions[0].Partition)
	case *kmsg.TxnOffsetCommitRequest, *kmsg.OffsetFetchRequest:
		key, kind = txnGroup, 0
	}
	if p.coordinators[key] == "" {
		p.coordinators[key], err = p.coordinatorOf(key, kind)
	}
	return p.coordinators[key], err
}
