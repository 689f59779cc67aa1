package examples_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/examples/workqueue"
	"github.com/wpd-io/wpd/node"
)

// Three workers share jobs, and then one fails. Each job is done exactly once.
func TestWorkQueue(t *testing.T) {
	const partitions = 6
	n, err := node.Open(t.Context(), node.Config{Bucket: "mem://", Kafka: node.KafkaConfig{Listen: "127.0.0.1:0", AutoCreate: true, Partitions: partitions}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	brokers := []string{n.KafkaAddr().String()}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()

	producer, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.AllowAutoTopicCreation(), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	require.NoError(t, err)
	defer producer.Close()
	var mu sync.Mutex
	var sent int
	var failing bool
	done, byWorker := make(map[string]int), make(map[int]int) // byWorker is of the last round
	send := func() {
		var jobs []*kgo.Record
		for range 10 * partitions {
			jobs, sent = append(jobs, &kgo.Record{Topic: "jobs", Value: fmt.Append(nil, "job ", sent)}), sent+1
		}
		require.NoError(t, producer.ProduceSync(ctx, jobs...).FirstErr())
	}
	// await returns how many workers have had a part in the jobs since the last call.
	await := func() int {
		for ; ; time.Sleep(20 * time.Millisecond) {
			require.NoError(t, ctx.Err())
			mu.Lock()
			all, active := len(done) == sent, len(byWorker)
			if all {
				clear(byWorker)
			}
			mu.Unlock()
			if all {
				return active
			}
		}
	}

	send()
	failure, ends := errors.New("failure"), make([]error, 3)
	for worker := range ends {
		workers.Go(func() {
			ends[worker] = workqueue.Work(ctx, brokers, "jobs", "workers", func(job *kgo.Record) error {
				mu.Lock()
				defer mu.Unlock()
				if failing && worker == 0 && byWorker[0] == 3 {
					return failure
				}
				done[string(job.Value)]++
				byWorker[worker]++
				return nil
			})
		})
	}
	for await() < 3 {
		send()
	}
	mu.Lock()
	failing = true
	mu.Unlock()
	send()
	await()
	cancel()
	workers.Wait()
	for worker, want := range []error{failure, context.Canceled, context.Canceled} {
		require.ErrorIs(t, ends[worker], want)
	}
	for job, times := range done {
		require.Equal(t, 1, times, job)
	}
}
