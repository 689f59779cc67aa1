package bench

import (
	"context"
	"errors"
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

// removeLog deletes a log of the run, and does not leave it in the trash.
func removeLog(ctx context.Context, c *wpd.Client, name string) error {
	if err := c.Delete(ctx, name); err != nil {
		return err
	}
	_, err := c.PurgeTrash(ctx, name, 0)
	if errors.Is(err, wpd.ErrNotFound) || errors.Is(err, wpd.ErrInvalid) { // the trash is off, or the server is older
		return nil
	}
	return err
}
