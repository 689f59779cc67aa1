// Package subscriptioncmd implements wpd subscription, which lists, shows, resets, skips in and deletes subscriptions.
// Their worker, wpd read --subscription, is in package readcmd.
package subscriptioncmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/wal/api"
)

// NewCommand returns wpd subscription.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "subscription",
		Aliases: []string{"subscriptions"},
		Short:   "List, show, reset and delete subscriptions, and skip their stuck entries",
		Long: `A subscription shares the entries of a log, or of all logs under a prefix, among workers.
It delivers each entry until a worker has done it. wpd read LOG --subscription NAME is a
worker, and the first one creates the subscription.

The commands take the log and the subscription's name, or --prefix and the name. A name has
up to 128 letters, digits and "._-".`,
		Example: `  wpd subscription list
  wpd subscription show orders billing
  wpd subscription skip orders billing 1042
  wpd subscription reset --prefix job/ workers`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newListCommand(), newShowCommand(), newResetCommand(), newSkipCommand(), newDeleteCommand())
	return cmd
}

// target is the subscription that a command line names.
type target struct {
	ref    api.SubscriptionRef
	client *wpd.Client
	log    *wpd.Log // nil for a prefix
}

// action is a command whose first arguments name a subscription.
type action struct {
	// parse checks the flags before the command connects. last is the one argument after the name, if there is any.
	// nil: the command takes no such argument.
	parse func(last []string) error
	run   func(ctx context.Context, t target) error
}

// attach makes cmd run the action.
func (a action) attach(cmd *cobra.Command) *cobra.Command {
	var t target
	cmd.Flags().StringVar(&t.ref.Prefix, "prefix", "", "the prefix that the subscription covers, instead of LOG")
	connect.AddFlags(cmd)
	cmd.ValidArgsFunction = lookup.CompleteSubscription
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("prefix") {
			if err := cmdline.CheckSubscriptionPrefix(t.ref.Prefix); err != nil {
				return err
			}
		} else if len(args) > 0 {
			t.ref.Log = args[0]
			args = args[1:]
		}
		if len(args) == 0 || len(args) > 2 || len(args) == 2 && a.parse == nil {
			return fmt.Errorf("want %s, or --prefix in place of LOG", cmd.Use)
		}
		t.ref.Name = args[0]
		if a.parse == nil {
			return nil
		}
		return a.parse(args[1:])
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) (err error) {
			t.client = c
			if t.ref.Prefix == "" {
				if t.log, err = lookup.Partition(ctx, cmd, c, t.ref.Log); err != nil {
					return err
				}
				t.ref.Log = t.log.Name()
			}
			return advise(a.run(ctx, t), t.ref)
		})
	}
	return cmd
}

func advise(err error, ref api.SubscriptionRef) error {
	switch {
	case errs.Has[*wpd.TrimmedError](err), errs.Has[*wpd.BeyondTailError](err):
		return exit.AdviseByDefault(err, "a subscription must start between the positions earliest and tail")
	case errors.Is(err, wpd.ErrUncertain):
		return exit.AdviseByDefault(err, cmdline.SubscriptionCommand("show", ref)+" tells whether it took effect")
	case errors.Is(err, wpd.ErrNotFound):
		return exit.AdviseByDefault(err, "wpd subscription list shows what is there")
	}
	return err
}

func newDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete LOG NAME",
		Aliases: []string{"rm"},
		Short:   "Delete a subscription",
		Long: `Delete a subscription, with its record of what is done. The entries stay in their logs. Its
running workers end with exit code 3. A worker that starts later creates it anew.`,
		Example: `  wpd subscription delete orders billing
  wpd subscription delete --prefix job/ workers`,
	}
	return action{run: func(ctx context.Context, t target) error {
		if err := t.client.Service().DeleteSubscription(ctx, t.ref); err != nil {
			return err
		}
		_, err := fmt.Fprintf(cmd.ErrOrStderr(), "deleted %v\n", t.ref)
		return err
	}}.attach(cmd)
}
