package workloads

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

const (
	recordsPerSecond = 100
	partitions       = 12
	commitEvery      = 5 * time.Second // as Kafka's consumers do by default
)

// offsets has the next offset of each partition.
type offsets [partitions]int64

// A queue is a Kafka topic with one idempotent producer and one group. The group is away for half of each hour.
type queue struct {
	*world
	kafka    kafkaClient
	producer producerID
	sent     int
	acked    [partitions]atomic.Int64

	// The load reads away when it starts, so that changes only while the load is stopped.
	away bool

	committed offsets // by the group; each element belongs to the goroutine that consumes its partition
	catchUp   struct {
		took time.Duration
		gets trace
	}
}

func runQueue(t *testing.T, o options) figures {
	q := &queue{world: newWorld(t, o, needs{kafka: true})}
	q.brokers.Token = q.token
	q.brokers.CreateTopic(topic, partitions)
	q.kafka = kafkaClient{q.brokers}
	require.NoError(t, retryKafka(q.ctx, func() (err error) {
		q.producer, err = q.kafka.newProducer()
		return err
	}))

	var events []event
	hour := min(time.Hour, o.age)
	for back := hour * 5 / 6; back < o.age; back += hour {
		events = append(events,
			event{at: back - hour/2, do: q.leave, stopsLoad: true},
			event{at: back, do: q.comeBack},
			event{at: back, do: func() { q.away = false }, stopsLoad: true})
	}
	q.live(life{load: q.work, restart: q.restart, restarts: o.hourlyRestarts(), events: events})
	q.figure("catch-up: s", q.catchUp.took.Seconds())
	q.figure("catch-up: GETs", float64(q.catchUp.gets.gets))
	q.waitFigures("produce")
	q.waitFigures("delivery")
	q.trickleFigures()
	require.NoError(t, q.consume(q.ctx, reaches(q.ends()), false))

	// The writer's cache may have hidden the cost of the catch-up, so the group reads as much again from new processes.
	for p, end := range q.ends() {
		q.committed[p] = max(0, end-int64((hour/2).Seconds()*recordsPerSecond/partitions))
	}
	require.NoError(t, retryKafka(q.ctx, q.commitAll))
	q.restartAll()
	q.comeBack()
	q.figure("catch-up after a restart: s", q.catchUp.took.Seconds())
	q.figure("catch-up after a restart: GETs", float64(q.catchUp.gets.gets))
	return q.figures
}

func (q *queue) leave() { q.away = true }

// comeBack lets the group consume all that was acknowledged before the call.
func (q *queue) comeBack() {
	ends := q.ends()
	var lag int64
	for p, end := range ends {
		lag += end - q.committed[p]
	}
	q.catchUp.took, q.catchUp.gets = q.traced(func() { require.NoError(q.t, q.consume(q.ctx, reaches(ends), false)) })
	q.notef("the group caught up on %d records in %.2f s: %v", lag, q.catchUp.took.Seconds(), q.catchUp.gets)
}

func (q *queue) ends() (ends offsets) {
	for p := range ends {
		ends[p] = q.acked[p].Load()
	}
	return ends
}

// A goal reports whether a consumer at an offset of a partition may end.
type goal func(partition int32, next int64) bool

func reaches(ends offsets) goal {
	return func(p int32, next int64) bool { return next >= ends[p] }
}

func (q *queue) work(stop <-chan struct{}) error {
	clients, ctx := errgroup.WithContext(q.ctx)
	var waiting [partitions]chan time.Time // when each record that is not sent yet was made
	for p := range waiting {
		waiting[p] = make(chan time.Time, 1000)
		clients.Go(func() error { return q.produce(ctx, int32(p), waiting[p]) })
	}

	var stopped atomic.Bool
	if !q.away {
		clients.Go(func() error { return q.consume(ctx, func(int32, int64) bool { return stopped.Load() }, true) })
	}
	clients.Go(func() error {
		err := atRate(ctx, stop, recordsPerSecond, func() func() error {
			q.sent++
			partition := waiting[q.sent%partitions]
			return func() error {
				select {
				case partition <- time.Now():
					return nil
				case <-ctx.Done():
					return context.Cause(ctx)
				}
			}
		})
		stopped.Store(true)
		for _, partition := range waiting {
			close(partition)
		}
		return err
	})
	return clients.Wait()
}

// produce sends one batch at a time to a partition, with all the records that have come meanwhile.
func (q *queue) produce(ctx context.Context, p int32, waiting <-chan time.Time) error {
	var leader *kafkatest.Conn
	defer func() { hangUp(leader) }()
	for first := range waiting {
		made := []time.Time{first}
		for range len(waiting) {
			made = append(made, <-waiting)
		}
		offset := q.acked[p].Load()
		var records []recordtest.Record
		for i, at := range made {
			records = append(records, recordtest.Record{Time: at.UnixMilli(), Value: payload(int(p), int(offset)+i, entryBytes)})
		}

		err := retryKafka(ctx, func() (err error) {
			if leader == nil {
				if leader, err = q.kafka.connectToLeader(p); err != nil {
					return err
				}
			}
			if err = produceAt(leader, q.producer, p, offset, records); err != nil {
				hangUp(leader)
				leader = nil
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("produce to partition %d: %w", p, err)
		}
		for _, at := range made {
			q.waited("produce", at)
		}
		q.acked[p].Add(int64(len(made)))
		q.appended.Add(int64(len(made)) * entryBytes)
	}
	return nil
}

// consume reads on from the group's offsets until each partition has reached the goal. Like Kafka's clients, it has one
// fetch at a time for each broker. live says that the delay of each record is to be reported.
func (q *queue) consume(ctx context.Context, done goal, live bool) error {
	return retryKafka(ctx, func() error {
		leaders, err := q.kafka.leaders()
		if err != nil {
			return err
		}
		fetchers, ctx := errgroup.WithContext(ctx)
		for addr, led := range leaders {
			fetchers.Go(func() error { return q.consumeFrom(ctx, addr, led, done, live) })
		}
		return fetchers.Wait()
	})
}

func (q *queue) consumeFrom(ctx context.Context, addr string, led []int32, done goal, live bool) error {
	coordinator, err := q.kafka.connectToCoordinator()
	if err != nil {
		return err
	}
	defer hangUp(coordinator)
	leader, err := q.brokers.ConnectAt(addr)
	if err != nil {
		return err
	}
	defer hangUp(leader)

	next, err := fetchOffsets(coordinator, led)
	if err != nil {
		return err
	}
	for _, p := range led {
		if next[p] < q.committed[p] {
			return fmt.Errorf("the group has offset %d in partition %d, but has committed %d", next[p], p, q.committed[p])
		}
	}

	committedAt := time.Now()
	for ctx.Err() == nil {
		finished := true
		for _, p := range led {
			finished = finished && done(p, next[p])
		}
		if finished {
			return q.commit(coordinator, led, next)
		}
		if live && time.Since(committedAt) >= commitEvery {
			if err := q.commit(coordinator, led, next); err != nil {
				return err
			}
			committedAt = time.Now()
		}

		fetched, err := fetch(leader, led, next)
		if err != nil {
			return err
		}
		for _, p := range led {
			if next[p], err = q.receive(p, next[p], fetched[p], live); err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// receive checks the records of one fetch, and returns the partition's next offset.
func (q *queue) receive(p int32, from int64, records []recordtest.Record, live bool) (next int64, err error) {
	next = from
	for _, r := range records {
		if r.Offset < from { // a fetch returns whole batches
			continue
		}
		if r.Offset != next {
			return next, fmt.Errorf("partition %d: got offset %d, want %d", p, r.Offset, next)
		}
		if err := checkPayload(r.Value, int(p), int(next), entryBytes); err != nil {
			return next, err
		}
		if live {
			q.waited("delivery", time.UnixMilli(r.Time))
		}
		next++
	}
	return next, nil
}

func (q *queue) commit(coordinator *kafkatest.Conn, of []int32, next offsets) error {
	if err := commitOffsets(coordinator, of, next); err != nil {
		return err
	}
	for _, p := range of {
		q.committed[p] = next[p]
	}
	return nil
}

// commitAll sets the group's offsets to q.committed.
func (q *queue) commitAll() error {
	coordinator, err := q.kafka.connectToCoordinator()
	if err != nil {
		return err
	}
	defer hangUp(coordinator)
	var all []int32
	for p := range int32(partitions) {
		all = append(all, p)
	}
	return commitOffsets(coordinator, all, q.committed)
}
