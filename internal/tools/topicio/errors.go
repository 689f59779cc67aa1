package topicio

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/retries"
)

// PartitionError is the error of one partition's log. Its text has offsets in place of LSNs.
type PartitionError struct {
	Partition int
	Err       error
}

func (e *PartitionError) Error() string {
	text := e.Err.Error()
	if x, ok := errors.AsType[*wpd.DataLossError](e.Err); ok {
		text = fmt.Sprintf("offsets %d to %d are lost: %v", x.From-1, x.To-2, x.Err)
	} else if x, ok := errors.AsType[*wpd.TrimmedError](e.Err); ok {
		text = fmt.Sprintf("offset %d is trimmed; the first offset left is %d", x.LSN-1, x.First-1)
	} else if x, ok := errors.AsType[*wpd.BeyondTailError](e.Err); ok && x.Restored {
		text = fmt.Sprintf("the cluster was restored from a copy that ends at offset %d, before offset %d", x.Tail-1, x.LSN-1)
	} else if ok {
		text = fmt.Sprintf("offset %d lies beyond the end offset %d", x.LSN-1, x.Tail-1)
	} else if errors.Is(e.Err, wpd.ErrDeleted) {
		return "the topic was deleted"
	}
	return fmt.Sprintf("partition %d: %s", e.Partition, text)
}

func (e *PartitionError) Unwrap() error { return e.Err }

// InPartition returns err as a *PartitionError, or nil.
func InPartition(partition int, err error) error {
	if err == nil {
		return nil
	}
	return &PartitionError{partition, err}
}

// Await repeats a call while the cluster is unavailable, for up to patience (0: no limit). An open
// reader or writer outlasts a restart by itself, but work on a topic keeps opening new ones.
func Await[T any](ctx context.Context, patience time.Duration, waiting func(error), call func() (T, error)) (T, error) {
	policy := retries.Outage.WithPatience(patience).OnRetry(func(err error) error {
		waiting(err)
		return nil
	})
	var v T
	err := policy.Call(ctx, func() (err error) {
		v, err = call()
		return err
	})
	return v, err
}
