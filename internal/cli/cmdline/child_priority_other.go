//go:build !linux

package cmdline

import "context"

// StartLowPriorityChild is StartChild: priorities are set on Linux only.
func StartLowPriorityChild(ctx context.Context, args ...string) (*Child, error) {
	return StartChild(ctx, args...)
}
