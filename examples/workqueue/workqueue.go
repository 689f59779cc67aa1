// Package workqueue is an example: workers that share a topic's jobs, as a Kafka consumer group.
//
//	wpd topic create jobs --partitions 6
package workqueue

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Work hands jobs to handle, until that fails or ctx ends. Start it in as many processes as you
// like: the group gives each partition to one worker, so partitions bound how many have work.
//
// A worker commits the jobs that it has done, also when it ends. Only after a crash do some of
// them come again, at another worker: handle must tolerate that.
func Work(ctx context.Context, brokers []string, topic, group string, handle func(job *kgo.Record) error) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), // a partition stays here from the poll to the commit
		kgo.HeartbeatInterval(time.Second), // how soon it hears of a new worker
	)
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance()
	for {
		fetches := client.PollRecords(ctx, 10)
		if err := errors.Join(fetches.Err(), work(ctx, client, fetches.Records(), handle)); err != nil {
			return err
		}
		client.AllowRebalance()
	}
}

func work(ctx context.Context, client *kgo.Client, jobs []*kgo.Record, handle func(*kgo.Record) error) (failure error) {
	for i, job := range jobs {
		if failure = handle(job); failure != nil {
			jobs = jobs[:i]
			break
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	return errors.Join(failure, client.CommitRecords(ctx, jobs...))
}
