package collect

import (
	"context"
	"iter"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

// fenceBytesMax is far more than a fence has, which only registers a boot.
const fenceBytesMax = 64 << 10

// recordsAfter is the plan for a stateless node's records, from those after a checkpoint up to the state.
func (f *finder) recordsAfter(swept checkpoint.ID) plan {
	return func(ctx context.Context, yield func(listing) bool) {
		yield(listing{f.recordKeys(ctx, swept), judgeRecord})
	}
}

// strayRecords is the plan for records in collected keys. A create that was sent twice leaves one if the second
// request is late, or its sender was paused.
//
// Only a read tells such a record from a fence, and each start leaves a fence for ever. So the plan has only the
// newest keys that are not known as fences, and the next search goes further back.
func (f *finder) strayRecords() plan {
	return func(ctx context.Context, yield func(listing) bool) {
		yield(listing{f.newestUnknown(f.recordKeys(ctx, checkpoint.ID{})), judgeRecord})
	}
}

// newestUnknown yields the last searchRecords keys that the collector does not know to be permanent.
func (f *finder) newestUnknown(keys iter.Seq2[string, error]) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		var newest []string
		for key, err := range keys {
			if err != nil {
				yield("", err)
				return
			}
			if !f.permanent.has(key) {
				newest = append(newest, key)
				newest = newest[max(len(newest)-searchRecords, 0):]
			}
		}
		given(newest)(yield)
	}
}

// recordKeys lists the records from those after a checkpoint up to the state.
func (f *finder) recordKeys(ctx context.Context, after checkpoint.ID) iter.Seq2[string, error] {
	next := checkpoint.Of(f.state)
	next.Index++
	return f.between(ctx, metalog.Prefix, metalog.Key(after), metalog.Key(next))
}

func judgeRecord(_ context.Context, key string) (Reason, error) {
	if _, ok := metalog.ParseKey(key); ok {
		return OldRecord, nil
	}
	return "", nil
}

// mayDeleteRecord is mayDelete for a record. Its head has no checksum of its own, so a record that is small enough to
// be a fence must be intact as a whole.
func mayDeleteRecord(cluster fragment.ClusterID, key string, start []byte, size int64) (bool, error) {
	if size <= fenceBytesMax {
		if _, err := metalog.Decode(key, start); err != nil {
			return false, err
		}
	}
	h, err := metalog.DecodeHead(key, start)
	return err == nil && !h.Fence && h.Cluster == cluster, err
}
