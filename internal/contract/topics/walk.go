package topics

import (
	"context"
	"strings"
)

// Listing selects the topics whose Log has a prefix and sorts after a name.
type Listing struct {
	Prefix, After string
	// Confirmed makes the call fail if no leader confirms the list. Otherwise it is as fresh as Describe.
	Confirmed bool
}

// Walker lists topics at a cost that follows the result, because every log is a topic. It is not part of Admin, which
// package server has released.
type Walker interface {
	// Walk calls yield for the topics in the order of their Log, until it returns false.
	// A topic that is created or deleted meanwhile may or may not appear.
	Walk(ctx context.Context, l Listing, yield func(*Topic) bool) error
}

// Walk is Walker.Walk for any Admin.
func Walk(ctx context.Context, a Admin, l Listing, yield func(*Topic) bool) error {
	if w, ok := a.(Walker); ok {
		return w.Walk(ctx, l, yield)
	}
	all, err := a.List(ctx)
	for _, t := range all {
		if t.Log > l.After && strings.HasPrefix(t.Log, l.Prefix) && !yield(t) {
			break
		}
	}
	return err
}
