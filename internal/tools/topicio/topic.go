// Package topicio works on a topic as a whole through a wpd.Client. It finds the partitions, reads
// them as one sequence, and chooses the partition of a key.
package topicio

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/records"
)

// callsMax bounds the concurrent calls about the partitions of a topic.
const callsMax = 32

// Topic is one life of a topic: a later topic of the same name is another. Not safe for concurrent use.
type Topic struct {
	Name       string      // as a log's name
	Partitions []*wpd.Log  // by number
	Info       wpd.LogInfo // of partition 0, when the partitions were last counted

	client *wpd.Client
}

// Open finds a topic by its name as a log's name. Errors: wpd.ErrNotFound.
func Open(ctx context.Context, c *wpd.Client, name string) (*Topic, error) {
	t, err := openAsKnown(ctx, c, name)
	if errors.Is(err, wpd.ErrDeleted) { // the node lagged and has caught up; a newer topic may have the name
		return openAsKnown(ctx, c, name)
	}
	return t, err
}

func openAsKnown(ctx context.Context, c *wpd.Client, name string) (*Topic, error) {
	first, err := c.Log(ctx, fsm.PartitionName(name, 0))
	if errors.Is(err, wpd.ErrNotFound) {
		first, err = c.Log(ctx, name)
	}
	if errors.Is(err, wpd.ErrNotFound) {
		return nil, fmt.Errorf("topic %s: %w", name, wpd.ErrNotFound)
	} else if err != nil {
		return nil, err
	}
	t := &Topic{Name: name, Partitions: []*wpd.Log{first}, client: c}
	return t, t.Refresh(ctx)
}

// Refresh adds the partitions that the topic has gained. Errors: wpd.ErrDeleted.
func (t *Topic) Refresh(ctx context.Context) error {
	info, err := t.Partitions[0].KnownInfo(ctx)
	if err != nil {
		return err
	}
	t.Info = info
	known := len(t.Partitions)
	if info.Partitions <= known {
		return nil
	}
	added := make([]*wpd.Log, info.Partitions-known)
	err = Each(ctx, len(added), func(ctx context.Context, i int) (err error) {
		added[i], err = t.client.Log(ctx, fsm.PartitionName(t.Name, known+i))
		return err
	})
	if err == nil {
		// The names were those of this topic only if it still exists.
		_, err = t.Partitions[0].KnownInfo(ctx)
	}
	if err == nil {
		t.Partitions = slices.Concat(t.Partitions, added)
	}
	return err
}

// Each calls f with the numbers below n, several at a time, and returns the first error.
func Each(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(callsMax)
	for i := range n {
		g.Go(func() error { return f(ctx, i) })
	}
	return g.Wait()
}

// RecordOf returns an entry of a partition as a record.
func RecordOf(partition int, e wpd.Entry) records.Record {
	return records.View(partition, e.LSN, e.Time, fragment.Entry{Headers: e.Headers, Data: e.Data})
}
