package main

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/synadia-io/orbit.go/jetstreamext"
	"golang.org/x/sync/errgroup"
)

// What NATS 2.15 syncs before it acknowledges, with sync_interval: always:
//
//   - With one replica, it syncs the stream's file for each single message, and for each message of a fast-ingest
//     batch. It stages an atomic batch in a file of its own, and syncs that file and the stream's once at the commit.
//   - With three, two servers sync their Raft logs, whichever way the messages came. One sync covers up to 256 KiB.
//     The streams' files are synced later, for a snapshot.
//
// persist_mode: async would be faster, but acknowledges before any sync.

// natsPatience is how long a publisher waits for an acknowledgement. The default of 5 s is too short for a slow disk.
const natsPatience = time.Minute

var (
	atomicSizes = []int{128, 512, 2048, 4096, window}
	// fastFlows are numbers of messages for each acknowledgement. The server allows at most 500.
	fastFlows = []uint16{100, 500}
)

// publishers returns the ways to keep a window of messages in flight. It leaves out those that sync each message.
func (s *stream) publishers(replicas int) (ways []way) {
	for _, size := range atomicSizes {
		ways = append(ways, way{fmt.Sprint("atomic batches of ", size), s.atomicBatches(size)})
	}
	if replicas > 1 {
		ways = append(ways, way{"single messages", pipelined(s.start)})
		for _, flow := range fastFlows {
			ways = append(ways, way{fmt.Sprint("fast ingest, a flow of ", flow), s.fastIngest(flow)})
		}
	}
	for i := range ways {
		ways[i].load = s.counted(ways[i].load)
	}
	return ways
}

// atomicBatches keeps as many batches in flight as fit into the window. Unlike wpd's, they may be stored in any order.
func (s *stream) atomicBatches(size int) load {
	batch := slices.Repeat([]*nats.Msg{{Subject: subject, Data: payload}}, size)
	onlyCommit := jetstreamext.BatchFlowControl{AckTimeout: natsPatience} // no other message waits for an answer
	return func(ctx context.Context, length time.Duration) (sample, error) {
		var count atomic.Int64
		g, ctx := errgroup.WithContext(ctx)
		began := time.Now()
		for range window / size {
			g.Go(func() error {
				for more := true; more; more = time.Since(began) < length {
					if _, err := jetstreamext.PublishMsgBatch(ctx, s.js, batch, onlyCommit); err != nil {
						return err
					}
					count.Add(int64(size))
				}
				return nil
			})
		}
		err := g.Wait()
		return sample{count: int(count.Load()), took: time.Since(began)}, err
	}
}

// fastIngest sends a round as one batch, which the server acknowledges as it goes.
func (s *stream) fastIngest(flow uint16) load {
	control := jetstreamext.FastPublishFlowControl{Flow: flow, MaxOutstandingAcks: window / flow, AckTimeout: natsPatience}
	return func(ctx context.Context, length time.Duration) (r sample, _ error) {
		began := time.Now()
		p, err := jetstreamext.NewFastPublisher(s.js, control)
		if err != nil {
			return r, err
		}
		for !roundOver(r.count, began, length) {
			if _, err := p.Add(subject, payload); err != nil {
				return r, err
			}
			r.count++
		}
		_, err = p.Close(ctx)
		r.took = time.Since(began)
		return r, err
	}
}

// counted fails a round unless the stream has grown by exactly its messages.
func (s *stream) counted(l load) load {
	return func(ctx context.Context, length time.Duration) (sample, error) {
		before, err := s.lastSequence(ctx)
		if err != nil {
			return sample{}, err
		}
		r, err := l(ctx, length)
		if err != nil {
			return r, err
		}
		after, err := s.lastSequence(ctx)
		if err == nil && after-before != uint64(r.count) {
			return r, fmt.Errorf("NATS has stored %d messages; want %d", after-before, r.count)
		}
		return r, err
	}
}

func (s *stream) lastSequence(ctx context.Context) (uint64, error) {
	found, err := s.js.Stream(ctx, subject)
	if err != nil {
		return 0, err
	}
	return found.CachedInfo().State.LastSeq, nil
}
