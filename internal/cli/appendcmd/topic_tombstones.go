package appendcmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

const (
	// bulkBytes is the size of a chunk from which the input counts as a bulk load. That does not
	// wait for a read of every partition before each chunk.
	bulkBytes = 4 << 10
	// deletingBytesMax bounds keySearch.deleting.
	deletingBytesMax = 1 << 20
)

// keySearch is the state that sends a tombstone to every partition with a value of its key.
type keySearch struct {
	index   *topicio.KeyIndex // nil until the first tombstone, and after the topic has grown
	updated time.Time

	// The keys whose tombstones in other partitions may not be stored yet.
	deleting      map[string]bool
	deletingBytes int
}

// searchKeys brings the index up to date if a chunk has a tombstone, and the user has not chosen its partition.
func (a *topicAppending) searchKeys(ctx context.Context, c *chunk) error {
	s := &a.search
	chosen := a.options.Partition >= 0 || a.options.KeepPartitions || !a.options.SearchKeys
	notDue := c.size >= bulkBytes && time.Since(s.updated) < topicio.RefreshEvery
	if chosen || notDue || !slices.ContainsFunc(c.entries, wpd.Entry.IsTombstone) {
		return nil
	}
	_, err := topicio.Await(ctx, a.Patience, a.outage.Unavailable, func() (struct{}, error) { return struct{}{}, a.countPartitions(ctx) })
	if err != nil {
		return fmt.Errorf("search for the keys to delete: %w", err)
	}
	if len(a.topic.Partitions) == 1 {
		s.updated = time.Now()
		return nil
	}
	if s.index == nil {
		if err := a.flush(ctx); err != nil { // the index must see what was sent before the topic grew
			return err
		}
		s.index = topicio.NewKeyIndex(a.topic, a.partitioner.Hash)
		s.index.Patience = a.Patience
	}
	slow := time.AfterFunc(cmdline.StallNoticeAfter, func() {
		a.warnOnce("the search for the keys to delete reads the whole topic, and waits for open transactions; --search-keys=false leaves it out")
	})
	defer slow.Stop()
	_, err = topicio.Await(ctx, a.Patience, a.outage.Unavailable, func() (struct{}, error) { return struct{}{}, s.index.Update(ctx) })
	if err != nil {
		return fmt.Errorf("search for the keys to delete: %w", err)
	}
	s.updated = time.Now()
	if err := s.index.Incomplete(); err != nil {
		a.warnOnce(fmt.Sprintf("each tombstone also goes to the partitions that cannot be searched for its key, unless --search-keys=false is given: %v", err))
	}
	return nil
}

// otherPartitions returns where a record must go besides its own partition, and opens those writers.
// A key's next record waits for such tombstones, so that it comes after them in a read of the topic.
func (a *topicAppending) otherPartitions(ctx context.Context, e wpd.Entry) ([]int, error) {
	s := &a.search
	key, _ := e.Key()
	if s.deleting[string(key)] || s.deletingBytes > deletingBytesMax {
		if err := a.flush(ctx); err != nil {
			return nil, err
		}
		clear(s.deleting)
		s.deletingBytes = 0
	}
	if s.index == nil || !e.IsTombstone() {
		return nil, nil
	}
	others := s.index.Remove(key)
	if len(others) == 0 {
		return nil, nil
	}
	if s.index.Incomplete() == nil {
		a.warnOnce("some keys have values in other partitions than --partitioner chooses, and get a tombstone there too")
	}
	s.deleting[string(key)] = true
	s.deletingBytes += len(key)
	return others, a.openWriters(ctx, others)
}
