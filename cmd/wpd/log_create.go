package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func newLogCreateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create LOG",
		Short: "Create an empty log",
		Long: `Create an empty log. If the name is taken, the command fails with exit code 4.
Without a retention limit the log keeps every entry. -o json prints the new log.`,
		Example: `  wpd log create orders
  wpd log create photos --entry-bytes-max 8MiB -o json
  wpd log create clicks --dedicated --retention-age 7d --retention-bytes 10GiB`,
	}
	flags := addLogConfigFlags(cmd)
	logCommand(cmd, func(ctx context.Context, c *wpd.Client, name string) error {
		if err := flags.check(); err != nil {
			return err
		}
		var config wpd.LogConfig
		flags.apply(cmd, &config)
		log, err := c.Create(ctx, name, config)
		if err != nil {
			return err
		}
		return tellLog(ctx, cmd, log, fmt.Sprintf("created log %s, id %d", log.Name(), log.ID()))
	})
	cmd.ValidArgsFunction = cobra.NoFileCompletions // a name that is there would be wrong
	return cmd
}

func newLogSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set LOG",
		Short: "Change a log's configuration",
		Long: `Change a log's configuration. Settings without a flag stay as they are. Open writers
keep the limits they were opened with. A retention limit takes effect with the next
garbage collection cycle, and 0 removes it. -o json prints the changed log.`,
		Example: `  wpd log set orders --entry-bytes-max 4MiB
  wpd log set orders --dedicated=false
  wpd log set orders --retention-age 30d --retention-bytes 0`,
	}
	flags := addLogConfigFlags(cmd)
	return logCommand(cmd, func(ctx context.Context, c *wpd.Client, name string) error {
		if !flags.given(cmd) {
			return exit.Usagef(cmd, "nothing to set; want --entry-bytes-max, --dedicated, --zone, --retention-age or --retention-bytes")
		}
		if err := flags.check(); err != nil {
			return err
		}
		log, err := findLog(ctx, c, name)
		if err != nil {
			return err
		}
		if err := log.Configure(ctx, func(config *wpd.LogConfig) { flags.apply(cmd, config) }); err != nil {
			return err
		}
		return tellLog(ctx, cmd, log, "changed log "+log.Name())
	})
}
