package exportcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/tools/export"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/offline"
)

// awaitTransactions waits as a read does for the transactions that are open in some logs, and sets c.held if one stays
// open. Those that begin later hold back nothing that was acknowledged before the run.
func (c *exportCommand) awaitTransactions(ctx context.Context, logs ...*wpd.Log) error {
	if !c.strict || c.follow {
		return nil
	}
	err := topicio.Each(ctx, len(logs), func(ctx context.Context, i int) error {
		for _, err := range logs[i].Read(ctx, wpd.Tail, wpd.CountOnly(), wpd.AllowIncomplete(), wpd.OnWarning(func(error) {})) {
			if err != nil {
				return err
			}
		}
		return nil
	})
	if open, ok := errors.AsType[*wpd.OpenTransactionError](err); ok {
		c.held = open
		return nil
	}
	return err
}

// noteTransactions is awaitTransactions for a bucket, which cannot be waited for.
func (c *exportCommand) noteTransactions(logs ...*offline.Log) {
	if !c.strict || c.follow {
		return
	}
	for _, log := range logs {
		if log.Stable() < log.End {
			c.held = &wpd.OpenTransactionError{Log: log.Name}
			c.heldInBucket = true
			return
		}
	}
}

// finish ends a run whose passes have succeeded. It fails if a strict run has left out entries.
func (c *exportCommand) finish(ctx context.Context, x exporter) error {
	if c.follow { // a signal has ended it
		ctx = context.WithoutCancel(ctx)
	}
	switch err := x.Finish(ctx); {
	case errors.Is(err, export.ErrGap):
		return exit.Advise(exit.WithCode(exit.Conflict, err), "all that is left was exported; one run with --strict=false accepts the gap for good")
	case errors.Is(err, export.ErrMissedDeletions):
		return exit.Advise(exit.WithCode(exit.Conflict, err), "for a table, start anew with another --to; one run with --strict=false accepts the old values for good")
	case err != nil || c.held == nil:
		return err
	}
	err := fmt.Errorf("an open transaction holds back the export of log %s", c.held.Log)
	if ids := c.held.Transactions; ids != "" {
		err = fmt.Errorf("%w: %s", err, ids)
	}
	advice := "a later run adds the rest, and --strict=false accepts this"
	if !c.heldInBucket { // that command needs a node
		advice += "; wpd transaction list --open shows the transaction"
	}
	return exit.Advise(exit.WithCode(exit.Conflict, err), advice)
}
