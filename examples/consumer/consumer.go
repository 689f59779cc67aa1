// Package consumer is an example: a consumer that goes on where it stopped.
package consumer

import (
	"context"
	"errors"
	"io"

	"github.com/wpd-io/wpd"
)

// Run hands a log's entries to handle, until that fails, ctx ends or the log is closed. It commits after each batch,
// so after a failure or a crash some entries come again: handle must tolerate that. If another
// process runs under the same name, the older one ends with a *wpd.FencedError. At entries that
// cannot be read, Run ends with a *wpd.DataLossError, and gets them after a repair.
func Run(ctx context.Context, log *wpd.Log, name string, handle func(wpd.Entry) error) error {
	reader, err := log.CursorReader(ctx, name, wpd.Earliest, wpd.Follow())
	if err != nil {
		return err
	}
	defer reader.Close()
	for {
		entries, err := reader.NextBatch(ctx)
		if errors.Is(err, io.EOF) { // the log is closed
			return nil
		}
		if err != nil {
			return err
		}
		for _, entry := range entries {
			if err := handle(entry); err != nil {
				return err
			}
		}
		if err := reader.Commit(ctx); err != nil {
			return err
		}
	}
}
