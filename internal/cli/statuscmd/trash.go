package statuscmd

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/rpc/client"
)

// trashPatience bounds the wait for a node that is starting.
const trashPatience = 2 * time.Second

// readTrashWindow returns the window in seconds, or nil if the node does not tell it.
func readTrashWindow(ctx context.Context, a *client.Admin) *float64 {
	ctx, cancel := context.WithTimeout(ctx, trashPatience)
	defer cancel()
	window, err := a.TrashWindow(ctx)
	if err != nil {
		return nil
	}
	return new(window.Seconds())
}
