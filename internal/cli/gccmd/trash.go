package gccmd

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
)

// NewTrashCommand returns wpd trash.
func NewTrashCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "trash",
		SuggestFor: []string{"undo", "undelete"},
		Short:      "Undo a deletion, a trim or a change of retention",
		Long: `The trash keeps a log or topic as it was before it was deleted, before its retention was
tightened or its compaction turned on or tightened, and before a trim by wpd log trim or the
console. An item stays for the cluster's window: 24 hours, unless wpd trash window
changes it.`,
		Example: `  wpd trash list
  wpd trash restore orders
  wpd trash restore orders --as orders-before
  wpd trash window 3d`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newListCommand(), newRestoreCommand(), newPurgeCommand(), newWindowCommand())
	return cmd
}

// onTrash connects, runs and closes. An embedded node runs no collection, so it expires no item meanwhile.
func onTrash(cmd *cobra.Command, readOnly bool, run func(context.Context, *wpd.Client) error) error {
	ctx, c, done, err := connect.Existing(cmd, readOnly)
	if err != nil {
		return err
	}
	return connect.JoinDone(run(ctx, c), done)
}

// withPrefix returns the items whose names start with prefix, which may be in Kafka's spelling. The oldest comes first.
func withPrefix(ctx context.Context, list func(context.Context, string) iter.Seq2[wpd.TrashItem, error], prefix string) (items []wpd.TrashItem, _ error) {
	common, _, _ := strings.Cut(prefix, "..")
	withSlashes := strings.ReplaceAll(prefix, "..", "/")
	for item, err := range list(ctx, common) {
		if err != nil {
			return nil, err
		}
		if strings.HasPrefix(item.Name, prefix) || strings.HasPrefix(item.Name, withSlashes) {
			items = append(items, item)
		}
	}
	return items, nil
}

// named returns the items that a name and --id select, the oldest first. They all have the same Name.
func named(ctx context.Context, cmd *cobra.Command, c *wpd.Client, name string, id uint64) ([]wpd.TrashItem, error) {
	items, err := withPrefix(ctx, c.Trash, name)
	if err != nil {
		return nil, err
	}
	asTopic := lookup.LogName(name)
	items = slices.DeleteFunc(items, func(item wpd.TrashItem) bool {
		otherName := item.Name != name && item.Name != asTopic
		otherID := id != 0 && item.ID != id
		return otherName || otherID
	})
	if slices.ContainsFunc(items, func(item wpd.TrashItem) bool { return item.Name != items[0].Name }) {
		return nil, exit.Usagef(cmd, "%s is ambiguous: the trash has a log of that name, and it is Kafka's name for %s; choose an item with --id", name, asTopic)
	}
	return items, nil
}

// checkID refuses --id 0, with which the command would act as if the flag had been left out.
func checkID(cmd *cobra.Command, id uint64) error {
	if cmd.Flags().Changed("id") && id == 0 {
		return exit.Usagef(cmd, "--id is 0; want an ID from wpd trash list")
	}
	return nil
}
