package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

func newLogForkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "fork SRC DST",
		Short: "Create a log that shares the entries of another",
		Long: `Create the log DST, which begins with the entries of SRC before --at, at the same LSNs.
No entry is copied. From then on, appending to, trimming or deleting one log does not
change the other. DST gets the configuration of SRC, with its retention limits, except
where flags say otherwise. -o json prints the new log.`,
		Example: `  wpd log fork orders orders-test
  wpd log fork orders before-the-bug --at 1200 --retention-age 0`,
		Args: cobra.ExactArgs(2),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return completeLogs(cmd, args, prefix)
		},
	}
	flags := addLogConfigFlags(cmd)
	at := cmd.Flags().Uint64("at", 0, "the `LSN` of the fork's first own entry (default: the tail of SRC)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("at") && *at == 0 {
			return exit.Usagef(cmd, "--at 0: LSNs start at 1; leave --at out to fork at the tail")
		}
		if err := flags.check(); err != nil {
			return err
		}
		return withClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			source, err := findLog(ctx, c, args[0])
			if err != nil {
				return err
			}
			o := wpd.ForkOptions{At: wpd.LSN(*at)}
			if flags.given(cmd) {
				info, err := source.Info(ctx)
				if err != nil {
					return err
				}
				o.Config = &info.Config
				flags.apply(cmd, o.Config)
			}
			log, err := source.Fork(ctx, args[1], o)
			switch {
			case errors.Is(err, wpd.ErrUncertain):
				return exit.Advise(err, "wpd log show "+args[1]+" shows whether it was done")
			case errors.As(err, new(*wpd.BeyondTailError)), errors.As(err, new(*wpd.TrimmedError)):
				return exit.Advise(err, "choose an LSN from the first left to the tail, or leave --at out")
			case err != nil:
				return err
			}
			flags.echoRetention(cmd, args[1])
			return tellLog(ctx, cmd, log, fmt.Sprintf("forked log %s as %s, id %d", source.Name(), log.Name(), log.ID()))
		})
	}
	connect.AddFlags(cmd)
	return cmd
}

// forkJSON says where a log was forked.
type forkJSON struct {
	Source      string    `json:"source"` // "": the token has no permission on it
	SourceID    wpd.LogID `json:"source_id"`
	AtLSN       wpd.LSN   `json:"at_lsn"`
	SharedBytes uint64    `json:"shared_bytes"`
}

func makeForkJSON(f wpd.ForkInfo) forkJSON {
	return forkJSON{f.Source, f.SourceID, f.At, f.SharedBytes}
}

// forkFields are the lines of wpd log show about a fork.
func forkFields(f wpd.ForkInfo) [][2]string {
	if f.At == 0 {
		return nil
	}
	source := fmt.Sprintf("log %d", f.SourceID)
	if f.Source != "" {
		source = fmt.Sprintf("%s (id %d)", f.Source, f.SourceID)
	}
	return [][2]string{{"fork of", source + " at LSN " + lsnText(f.At)}, {"shared", output.Size(int64(f.SharedBytes))}}
}
