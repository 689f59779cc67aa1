package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// neighbour is a well-behaved client that wants more of something than there is.
type neighbour struct {
	name    string
	prepare func(*contention) load
}

// load runs until ctx ends, and returns how many of its calls had their effect. A load may be slowed down or refused,
// so it ignores errors.
type load func(ctx context.Context) (hits int)

var neighbours = []neighbour{
	{"bulk-in-same-client", (*contention).bulkInSameClient},
	{"bulk-on-all-nodes", (*contention).bulkOnAllNodes},
	{"replay", (*contention).replay},
	{"followers", (*contention).followers},
	{"throttled-uploads", (*contention).throttledUploads},
	{"impatient-clients", (*contention).impatientClients},
}

const bulkBytes = 256 << 10 // of a batch

// bulkBatch returns a batch that does not compress.
func bulkBatch() []wpd.Entry {
	data := make([]byte, bulkBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	return []wpd.Entry{{Data: data}}
}

// together returns the load of n goroutines. Goroutine i calls step(ctx, i) over and over, with a pause between.
func together(n int, pause time.Duration, step func(ctx context.Context, i int) (hits int)) load {
	return func(ctx context.Context) int {
		var hits atomic.Int64
		var all sync.WaitGroup
		for i := range n {
			all.Go(func() {
				for ctx.Err() == nil {
					hits.Add(int64(step(ctx, i)))
					_ = retry.Sleep(ctx, pause) // the loop notices the end
				}
			})
		}
		all.Wait()
		return int(hits.Load())
	}
}

// bulkInSameClient writes more than the entry's buffer holds, through the quiet tenant's own client.
func (c *contention) bulkInSameClient() load { return c.bulk(c.app, []int{c.entry, c.entry}) }

// bulkOnAllNodes fills the link of every node.
func (c *contention) bulkOnAllNodes() load {
	return c.bulk(c.newTenant("loader", 0), c.All(), wpd.InFlight(24<<20))
}

// bulk writes as fast as it can to a log of each of some nodes.
func (c *contention) bulk(t *tenant, nodes []int, opts ...wpd.WriterOption) load {
	var writers []*wpd.Writer
	for k, i := range nodes {
		log := t.createLog(fmt.Sprintf("bulk-%s-%d", t.name, k), i, wpd.DurabilityBucket)
		writers = append(writers, t.openWriter(log, opts...))
	}
	batch := bulkBatch()
	return together(len(writers), time.Second, func(ctx context.Context, k int) (stored int) {
		var sent []*wpd.Pending
		for ctx.Err() == nil {
			sent = append(sent, writers[k].AppendBatchAsync(ctx, batch))
			_ = retry.Sleep(ctx, 10*time.Millisecond) // fake time must pass even if the Writer refuses at once
		}
		for _, p := range sent {
			if _, err := p.Wait(ctx); err == nil {
				stored++
			}
		}
		c.closeLater(writers[k])
		return stored
	})
}

// replay reads a log over and over that is as large as a reader's prefetch.
func (c *contention) replay() load {
	t := c.newTenant("replayer", 0)
	log := t.createLog("history", c.entry, wpd.DurabilityBucket)
	out := t.openWriter(log)
	batch := bulkBatch()
	for range 64 << 20 / bulkBytes {
		out.AppendBatchAsync(c.Context(), batch)
	}
	c.must("write the history", out.Close())
	return together(1, probePause, func(ctx context.Context, _ int) (entries int) {
		for _, err := range log.Read(ctx, wpd.Earliest) {
			if err == nil {
				entries++
			}
		}
		return entries
	})
}

// followers opens more followers in the quiet tenant's own client than a node takes calls.
func (c *contention) followers() load {
	log := c.app.createLog("followed", c.entry, wpd.DurabilityBucket)
	out := c.app.openWriter(log)
	_, err := out.Append(c.Context(), []byte("the only entry"))
	c.must("append to the followed log", errors.Join(err, out.Close()))
	return together(1500, loadSpan, func(ctx context.Context, _ int) (entries int) {
		for _, err := range log.Read(ctx, wpd.Earliest, wpd.Follow()) {
			if err == nil {
				entries++
			}
		}
		return entries
	})
}

// throttledUploads has tokens with a low rate begin more uploads than the entry runs at a time. None of them ends.
func (c *contention) throttledUploads() load {
	const tokens = 3
	var uploaders []*tenant
	for i := range tokens {
		uploaders = append(uploaders, c.newTenant(fmt.Sprint("uploader", i), 64<<10))
	}
	log := uploaders[0].createLog("uploads", c.entry, wpd.DurabilityBucket)
	data := bulkBatch()[0].Data[:32<<10]
	return together(12*tokens, 5*time.Second, func(ctx context.Context, i int) (waiting int) {
		t := uploaders[i%tokens]
		stream, err := logv1.NewTransferServiceClient(t.conn).AppendValue(t.authorize(ctx))
		request := &logv1.AppendValueRequest{Log: log.Name(), Data: data}
		for err == nil {
			err = stream.Send(request)
			request = &logv1.AppendValueRequest{Data: data}
		}
		if ctx.Err() == nil { // it was refused
			return 0
		}
		return 1
	})
}

// impatientClients append single entries to the shared log, and give up after a second. Half of them use gRPC, and half
// a new Kafka connection.
func (c *contention) impatientClients() load {
	t := c.newTenant("impatient", 0)
	overGRPC := func(ctx context.Context) error {
		request := &logv1.AppendEntriesRequest{Log: sharedLog, Entries: []*logv1.Entry{{Data: []byte("in a hurry")}}}
		_, err := logv1.NewEntryServiceClient(t.conn).AppendEntries(t.authorize(ctx), request)
		return err
	}
	overKafka := func(ctx context.Context) error { return t.kafka(ctx, produceAndAsk) }
	calls := []func(context.Context) error{overGRPC, overKafka}
	return together(16, time.Second, func(ctx context.Context, i int) (stored int) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if calls[i%len(calls)](ctx) != nil {
			return 0
		}
		return 1
	})
}

// produceAndAsk sends a record, and further requests without waiting for its response, as Kafka's clients do.
func produceAndAsk(conn *kafkatest.Conn) error {
	produce := kafkatest.ProduceRequest(sharedLog, 0, recordtest.Encode(0, recordtest.Values("in a hurry")...))
	for _, request := range []kmsg.Request{produce, &kmsg.MetadataRequest{Version: 9}, &kmsg.MetadataRequest{Version: 9}} {
		if err := conn.Send(request); err != nil {
			return err
		}
	}
	response, err := conn.Receive()
	if err != nil {
		return err
	}
	partition := response.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	return kafkatest.ErrorOf(partition.ErrorCode, partition.ErrorMessage)
}
