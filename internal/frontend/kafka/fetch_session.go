package kafka

import (
	"context"
	"iter"
	"math"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	// The epochs of a request that names all its partitions (KIP-227).
	newSessionEpoch = 0
	noSessionEpoch  = -1

	// topicIDVersion is the first version of Fetch that has ids in place of names.
	topicIDVersion = 13

	// About the memory of a session's partition, with its place in the watcher, and of a topic without its name.
	sessionPartBytes  = 272
	sessionTopicBytes = 320
)

// connFetches is what a connection keeps between its Fetch requests, which never overlap.
//
// A session belongs to its connection. A client that continues one elsewhere is told that it was
// not found, and starts another. So no client can reach the session of another.
type connFetches struct {
	current   *fetchSession  // nil: none
	watcher   topics.Watcher // nil: none yet
	readers   keptReaders
	redirects redirects

	// planned is when a request last planned all its partitions, if it and those since have filled their responses.
	planned time.Time
}

// fetchSession is the partitions that a client fetches. A request without a session has one with id 0.
type fetchSession struct {
	id, epoch int32 // epoch is that of the next request
	byID      bool  // its requests have topic ids
	committed bool  // the last request asked for read_committed
	topics    map[topicKey]*fetchTopic
	parts     []fetchPart // forgotten ones stay, because clients soon ask for them again
	active    int         // parts that are not forgotten
	turn      int         // the part that is served first

	memory  listenerbudget.Hold
	counted bool // memory covers the session

	// quiet says that the client knows all there is to know: the last response found every partition at
	// its tail, and neither the request, the topics nor the watcher has reported a change since.
	quiet bool
}

// topicKey is how a request refers to a topic. One of the fields is zero.
type topicKey struct {
	name string
	id   topics.ID
}

// fetchTopic is a topic of a session.
type fetchTopic struct {
	topicKey
	parts  map[int32]int32 // places in fetchSession.parts, by partition; nil without a session
	active int

	// As of the request in progress.
	found *topics.Topic
	err   error
}

func (c *connFetches) watch(service topics.Service) topics.Watcher {
	if c.watcher == nil {
		c.watcher = service.Watch()
	}
	return c.watcher
}

// unwatch frees what the watcher keeps of logs that the client may never ask for again.
func (c *connFetches) unwatch() {
	if c.watcher != nil {
		c.watcher.Close()
		c.watcher = nil
	}
}

func (c *connFetches) endSession() {
	if c.current != nil {
		c.current.memory.Release()
		c.current = nil
		c.unwatch()
	}
}

func (c *connFetches) close() {
	c.endSession()
	c.unwatch()
	c.readers.expire(0)
}

// session returns the session of a request, with the request's changes.
func (c *connFetches) session(pool *listenerbudget.Pool, req *kmsg.FetchRequest) (*fetchSession, *kerr.Error) {
	epoch := req.SessionEpoch
	if req.Version < 7 {
		epoch = noSessionEpoch
	}
	if epoch == newSessionEpoch || epoch == noSessionEpoch {
		if epoch == newSessionEpoch || c.current != nil && c.current.id == req.SessionID {
			c.endSession()
		}
		x := &fetchSession{byID: req.Version >= topicIDVersion, topics: make(map[topicKey]*fetchTopic), memory: pool.HoldValue()}
		// Without memory the session is declined, and the client goes on naming all its partitions.
		x.counted = x.reserve(req, pool)
		if x.counted && epoch == newSessionEpoch {
			x.id = 1 + rand.Int32N(math.MaxInt32)
			x.epoch = 1
			c.current = x
		} else if c.current != nil {
			c.current.quiet = false // this request may take a signal of the watcher
		}
		x.update(req)
		return x, nil
	}
	x := c.current
	switch {
	case x == nil || x.id != req.SessionID:
		return nil, kerr.FetchSessionIDNotFound
	case x.epoch != epoch:
		return nil, kerr.InvalidFetchSessionEpoch
	case x.byID != (req.Version >= topicIDVersion):
		return nil, kerr.FetchSessionTopicIDError
	case !x.reserve(req, pool):
		c.endSession()
		return nil, kerr.FetchSessionIDNotFound
	}
	x.epoch = x.epoch%math.MaxInt32 + 1
	x.update(req)
	x.forget(req.ForgottenTopics)
	return x, nil
}

// reserve takes the memory for what a request adds. One session gets at most a quarter of the pool.
func (x *fetchSession) reserve(req *kmsg.FetchRequest, pool *listenerbudget.Pool) bool {
	n := 0
	for _, asked := range req.Topics {
		t := x.topics[topicKey{asked.Topic, asked.TopicID}]
		if t == nil {
			n += sessionTopicBytes + len(asked.Topic) + len(asked.Partitions)*sessionPartBytes
			continue
		}
		for i := range asked.Partitions {
			if _, ok := t.parts[asked.Partitions[i].Partition]; !ok {
				n += sessionPartBytes
			}
		}
	}
	return x.memory.Bytes()+n <= max(smallBytes, pool.Size()/4) && x.memory.TryTake(n)
}

// update adds the partitions that a request names, or changes their offsets and limits.
func (x *fetchSession) update(req *kmsg.FetchRequest) {
	if x.parts == nil {
		count := 0
		for _, asked := range req.Topics {
			count += len(asked.Partitions)
		}
		x.parts = make([]fetchPart, 0, count)
	}
	for _, asked := range req.Topics {
		t := x.topics[topicKey{asked.Topic, asked.TopicID}]
		if t == nil {
			t = &fetchTopic{topicKey: topicKey{asked.Topic, asked.TopicID}}
			x.topics[t.topicKey] = t
			if x.id != 0 {
				t.parts = make(map[int32]int32, len(asked.Partitions))
			}
		}
		for i := range asked.Partitions {
			a := &asked.Partitions[i]
			at, ok := t.parts[a.Partition]
			if !ok {
				at = int32(len(x.parts))
				x.parts = append(x.parts, fetchPart{topic: t, partition: a.Partition, forgotten: true})
				if t.parts != nil {
					t.parts[a.Partition] = at
				}
			}
			p := &x.parts[at]
			if p.forgotten {
				p.forgotten = false
				p.sent = topics.Bounds{}
				t.active++
				x.active++
			}
			p.offset = a.FetchOffset
			p.limit = a.PartitionMaxBytes
			x.quiet = false
		}
	}
}

func (x *fetchSession) forget(forgotten []kmsg.FetchRequestForgottenTopic) {
	for _, asked := range forgotten {
		t := x.topics[topicKey{asked.Topic, asked.TopicID}]
		if t == nil {
			continue
		}
		for _, partition := range asked.Partitions {
			if at, ok := t.parts[partition]; ok && !x.parts[at].forgotten {
				x.parts[at].forgotten = true
				t.active--
				x.active--
			}
		}
	}
}

// inTurn yields the partitions that the client wants, by their priority.
func (x *fetchSession) inTurn() iter.Seq[*fetchPart] {
	return func(yield func(*fetchPart) bool) {
		for _, parts := range [][]fetchPart{x.parts[x.turn:], x.parts[:x.turn]} {
			for i := range parts {
				if !parts[i].forgotten && !yield(&parts[i]) {
					return
				}
			}
		}
	}
}

// rotate gives the next turn to the partition after the last that has records in the response. A
// client with a session cannot reorder its partitions itself.
func (x *fetchSession) rotate() {
	for i := len(x.parts) - 1; i >= 0; i-- {
		if at := (x.turn + i) % len(x.parts); len(x.parts[at].data) > 0 {
			x.turn = at + 1
			return
		}
	}
}

// find returns a topic that the caller may read. An id never leads to a new topic of the same name.
func (f *fetching) find(ctx context.Context, key topicKey) (*topics.Topic, error) {
	if !f.session.byID {
		return f.r.topic(ctx, auth.Read, key.name)
	}
	t, err := f.r.topicByID(ctx, key.id)
	if err == nil {
		err = f.r.call.Allow(auth.Read, t.Log)
	}
	if err != nil {
		return nil, err
	}
	return t, nil
}

// resolve checks the caller's permissions and finds the topics. It does so for every request,
// because a session outlasts tokens and topics. Then it prepares the partitions.
func (f *fetching) resolve(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	x := f.session
	for _, t := range x.topics {
		if t.active == 0 {
			continue
		}
		was := t.found
		t.found, t.err = f.find(ctx, t.topicKey)
		if t.err != nil || t.found != was {
			x.quiet = false
		}
		if was != nil && (t.err != nil || t.found.Partitions[0].Log != was.Partitions[0].Log) {
			f.r.conn.fetches.unwatch()
		}
		if keepAlive := f.r.conn.server.cfg.KeepAlive; keepAlive != nil && t.err == nil {
			keepAlive(t.found.Partitions[0].Log) // a consumer at the tail opens no read
		}
	}
	if x.quiet {
		return
	}
	for p := range x.inTurn() {
		p.next = fragment.LSN(p.offset) + 1
		p.room = int(p.limit)
		p.bounds = topics.Bounds{}
		p.full = false
		p.replica = 0
		p.data = nil
		p.err = p.topic.err
		if p.err == nil {
			var partition topics.Partition
			partition, p.err = partitionOf(p.topic.found, p.partition)
			p.log = partition.Log
		}
		if p.err == nil && p.offset < 0 {
			p.err = refuse(kerr.OffsetOutOfRange, "the offset is %d; the first is 0", p.offset)
		}
		f.urgent = f.urgent || p.err != nil
	}
}
