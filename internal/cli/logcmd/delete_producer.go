package logcmd

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
)

func newLogDeleteProducerCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete-producer LOG NAME",
		Short: "Delete a named producer",
		Long: `Delete a named producer that is no longer needed. Its entries stay in the log, and a
writer that still uses it fails. A later writer of that name starts at sequence 1, so
wpd append --resume would store its input again. -o json prints the deleted producer.

wpd log set --producer-expiry deletes idle producers automatically.`,
		Example: `  wpd log delete-producer orders import-2024`,
	}
	logCommand(cmd, func(ctx context.Context, c *wpd.Client, name string) error {
		log, err := lookup.Partition(ctx, cmd, c, name)
		if err != nil {
			return err
		}
		return deleteProducer(ctx, cmd, log, cmd.Flags().Arg(1))
	})
	cmd.Args = cobra.ExactArgs(2)
	return cmd
}

func deleteProducer(ctx context.Context, cmd *cobra.Command, log *wpd.Log, name string) error {
	p, err := log.Producer(ctx, name)
	if err == nil {
		err = log.DeleteProducer(ctx, name)
	}
	switch {
	case errors.Is(err, wpd.ErrNotFound), errors.Is(err, wpd.ErrUncertain):
		return exit.Advise(err, "wpd log producers "+log.Name()+" lists its producers")
	case err != nil:
		return err
	}
	return output.Result(cmd, makeProducerJSON(p), func(w io.Writer, _ output.Ink) error {
		_, err := fmt.Fprintf(w, "deleted producer %q of log %s\n", name, log.Name())
		return err
	})
}
