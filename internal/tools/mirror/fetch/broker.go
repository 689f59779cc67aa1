package fetch

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	// allBytes is shared by the requests to all brokers, each of which asks for 1 to 8 MiB.
	allBytes         = 48 << 20
	responseBytesMin = 1 << 20
	responseBytesMax = 8 << 20

	longPoll = 500 * time.Millisecond
	// A request lists all partitions of its broker. After a small response, the next one waits this long for each.
	pausePerPartition = 20 * time.Microsecond
	smallBytes        = 256 << 10

	// ConnectionIdle must be the client's kgo.ConnIdleTimeout. The client replaces an idle connection in silence,
	// which would hide that the broker has restarted. So subscriptions end after half of that without a request.
	ConnectionIdle = 10 * time.Minute

	readCommitted = 1
	topicIDSince  = 13
)

var errIdle = errors.New("the connection was idle for too long")

// broker fetches the partitions that one broker leads, or serves as their replica. It has a goroutine while there are any.
type broker struct {
	fetcher *Fetcher
	id      int32
	joining []*subscription // guarded by Fetcher.mu

	// active is in the order of the next request. Only the first batch of a response may exceed the limits, so the
	// partitions that have had batches move to the end, and a large batch gets its turn.
	active   []*subscription
	handling sync.WaitGroup // the answers of the last response
	asked    time.Time
}

func (b *broker) run() {
	for {
		b.active = slices.DeleteFunc(b.active, func(s *subscription) bool { return s.ended() || s.offset >= s.Until })
		b.returnToLeaders()
		if len(b.active) == 0 {
			b.handling.Wait() // or a successor would fetch while this response is still in memory
		}
		bytes := b.admit()
		if bytes == 0 {
			return
		}
		if !b.asked.IsZero() && time.Since(b.asked) > ConnectionIdle/2 {
			b.failAll(errIdle)
			continue
		}
		b.asked = time.Now()
		response, err := b.send(b.request(bytes))
		if err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		if err != nil {
			b.failAll(err)
			continue
		}
		b.handling.Wait()
		if b.deliver(response) < smallBytes {
			pause := time.Millisecond + time.Duration(len(b.active))*pausePerPartition
			_ = retry.Sleep(b.fetcher.ctx, pause) // the next request sees that the Fetcher is closed
		}
	}
}

// admit takes in the new subscriptions, and returns the bytes that a request may ask for. With 0, the broker is retired.
func (b *broker) admit() int32 {
	f := b.fetcher
	f.mu.Lock()
	defer f.mu.Unlock()
	b.active = append(b.active, b.joining...)
	b.joining = nil
	if len(b.active) == 0 {
		delete(f.brokers, b.id)
		return 0
	}
	return int32(min(max(allBytes/len(f.brokers), responseBytesMin), responseBytesMax))
}

func (b *broker) failAll(err error) {
	b.handling.Wait()
	for _, s := range b.active {
		b.fail(s, err)
	}
	b.asked = time.Time{}
}

func (b *broker) fail(s *subscription, err error) {
	b.noteFailure(s)
	s.end(&Error{err})
}

// byName is a fetch in a version that names its topics.
type byName struct{ *kmsg.FetchRequest }

func (byName) MaxVersion() int16 { return topicIDSince - 1 }

// send names the topics if one has no id. A broker whose inter-broker protocol is below 2.8 has no ids, and still offers
// the versions that need them.
func (b *broker) send(r *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	var request kmsg.Request = r
	if slices.ContainsFunc(r.Topics, func(t kmsg.FetchRequestTopic) bool { return t.TopicID == [16]byte{} }) {
		request = byName{r}
	}
	response, err := b.fetcher.client.Broker(int(b.id)).Request(b.fetcher.ctx, request)
	if err != nil {
		return nil, err
	}
	return response.(*kmsg.FetchResponse), nil
}

func (b *broker) request(bytes int32) *kmsg.FetchRequest {
	r := kmsg.NewPtrFetchRequest()
	r.ReplicaID = -1
	r.SessionEpoch = -1 // no session
	r.IsolationLevel = readCommitted
	r.Rack = b.fetcher.rackFor(b.id)
	r.MinBytes = 1
	r.MaxBytes = bytes
	r.MaxWaitMillis = int32(longPoll.Milliseconds())
	for _, s := range b.active {
		if n := len(r.Topics); n == 0 || r.Topics[n-1].Topic != s.Topic {
			r.Topics = append(r.Topics, kmsg.FetchRequestTopic{Topic: s.Topic, TopicID: s.TopicID})
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = s.Partition
		p.CurrentLeaderEpoch = s.Epoch
		p.FetchOffset = s.offset
		p.PartitionMaxBytes = max(bytes/int32(len(b.active)), responseBytesMin)
		t := &r.Topics[len(r.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	return r
}

// partitionKey has the topic's name or its id, as the version of a response has.
type partitionKey struct {
	topic     string
	id        [16]byte
	partition int32
}

// deliver starts the handlers of a response, and returns the bytes of its batches.
func (b *broker) deliver(response *kmsg.FetchResponse) (bytes int) {
	answers := make(map[partitionKey]*kmsg.FetchResponseTopicPartition, len(b.active))
	for _, t := range response.Topics {
		for i := range t.Partitions {
			answers[partitionKey{t.Topic, t.TopicID, t.Partitions[i].Partition}] = &t.Partitions[i]
		}
	}
	var waiting, served []*subscription
	for _, s := range b.active {
		key := partitionKey{topic: s.Topic, partition: s.Partition}
		if response.Version >= topicIDSince {
			key = partitionKey{id: s.TopicID, partition: s.Partition}
		}
		p := answers[key] // nil if the broker throttles the client
		if p != nil && b.redirect(s, p) {
			continue
		}
		if p != nil && b.deliverOne(s, p) {
			bytes += len(p.RecordBatches)
			served = append(served, s)
		} else {
			waiting = append(waiting, s)
		}
	}
	b.active = append(waiting, served...)
	return bytes
}

// deliverOne reports whether the answer has batches.
func (b *broker) deliverOne(s *subscription, p *kmsg.FetchResponseTopicPartition) bool {
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		b.fail(s, err)
		return false
	}
	split, err := splitBatches(p, s.offset)
	if err != nil {
		b.fail(s, err)
		return false
	}
	answer := Answer{Batches: split, Start: p.LogStartOffset, End: p.HighWatermark, Asked: b.asked}
	if len(split) == 0 {
		s.step(func() (bool, error) { return false, s.handle(answer) })
		return false
	}
	s.offset = split[len(split)-1].Next
	last := s.offset >= s.Until
	b.handling.Go(func() {
		s.step(func() (bool, error) {
			b.fetcher.handlers <- struct{}{}
			defer func() { <-b.fetcher.handlers }()
			return last, s.handle(answer)
		})
	})
	return true
}
