package topics

import (
	"context"
	"strings"
)

// Walker lists topics at a cost that follows the result, because every log is a topic. It is not part of Admin, which
// package server has released.
type Walker interface {
	// Walk calls yield for the topics whose Log has a prefix and sorts after a name, in that order, until it returns false.
	// It is as fresh as Describe. A topic that is created or deleted meanwhile may or may not appear.
	Walk(ctx context.Context, prefix, after string, yield func(*Topic) bool) error
}

// Walk is Walker.Walk for any Admin.
func Walk(ctx context.Context, a Admin, prefix, after string, yield func(*Topic) bool) error {
	if w, ok := a.(Walker); ok {
		return w.Walk(ctx, prefix, after, yield)
	}
	all, err := a.List(ctx)
	for _, t := range all {
		if t.Log > after && strings.HasPrefix(t.Log, prefix) && !yield(t) {
			break
		}
	}
	return err
}
