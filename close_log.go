package wpd

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
)

// CloseLog makes the log that has the name refuse all further entries with ErrLogClosed, for ever. Its followers end
// after the last entry. The call is durable on return, and safe to repeat. Errors: ErrNotFound; *FencedError (the log is
// exclusive: use Writer.CloseLog); ErrUnavailable, also while a transaction is open in the log; ErrUncertain.
func (c *Client) CloseLog(ctx context.Context, name string) error {
	log, err := c.Log(ctx, name)
	if err != nil {
		return err
	}
	_, err = c.service.CloseLog(ctx, log.id, 0)
	return err
}

// CloseLog calls Flush, and then closes the writer's log as Client.CloseLog does. If Flush fails, the log stays open.
// An exclusive writer gets a *FencedError once a successor has opened the log. The writer still needs its own Close.
func (w *Writer) CloseLog(ctx context.Context) error {
	if err := w.Flush(ctx); err != nil {
		return fmt.Errorf("log %q stays open: %w", w.handle.name, err)
	}
	var generation fragment.Generation
	if w.exclusive {
		claim, _ := w.claim() // the generation is always known
		generation = claim.Generation
	}
	_, err := w.service.CloseLog(ctx, w.log, generation)
	w.endIfFenced(ctx, err)
	return err
}
