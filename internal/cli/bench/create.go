package bench

import (
	"context"
	"time"

	"github.com/wpd-io/wpd"
)

// createGrace is how long the creation of a log goes on after an interrupt.
const createGrace = 10 * time.Second

// createRemovable creates a log that the run deletes at its end. An interrupt does not abandon
// the call, because the log might then exist without a handle to delete it by.
func createRemovable(ctx context.Context, c *wpd.Client, name string, config wpd.LogConfig) (*wpd.Log, error) {
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	call, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(createGrace, cancel) })
	defer stop()
	return c.Create(call, name, config)
}
