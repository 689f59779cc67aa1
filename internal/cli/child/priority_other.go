//go:build !linux

package child

import "context"

// StartLowPriority is Start: priorities are set on Linux only.
func StartLowPriority(ctx context.Context, args ...string) (*Process, error) {
	return Start(ctx, args...)
}
