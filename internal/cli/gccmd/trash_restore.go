package gccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
)

func newRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore NAME",
		Short: "Bring back a log or topic",
		Long: `Bring back a log or topic as it was before a change: with its entries at their LSNs and times,
also those that were appended since, with its producers,
its earlier settings, and its groups, cursors and subscriptions. No entry is copied. The
item leaves the trash. If the name has several items, the newest is restored, or the one of --id.

A restore never overwrites. After a trim or a change of settings the name is still in use,
so give another with --as. The same goes for a name that was created again. To get that name
back, stop its producers and consumers, delete the new topic, and restore with --id.

The result is a fork with a new id. It needs the permissions read on the old name and create
on the new one. With --as, only the groups on which you have the permission group get their
offsets. After exit code 6, the same command finishes the restore.`,
		Example: `  wpd trash restore orders
  wpd trash restore orders --as orders-before
  wpd trash restore orders --id 42`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: lookup.CompleteTrash,
	}
	as := cmd.Flags().String("as", "", "restore under this `NAME` (default: the old one)")
	id := cmd.Flags().Uint64("id", 0, "the item's `ID` in wpd trash list (default: the newest of that name)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkID(cmd, *id); err != nil {
			return err
		}
		r := wpd.TrashRestore{Name: args[0], ID: *id, As: lookup.LogName(*as)}
		if err := fsm.CheckName(r.As); err != nil && cmd.Flags().Changed("as") {
			return exit.Usagef(cmd, "--as: %w", err)
		}
		return onTrash(cmd, false, func(ctx context.Context, c *wpd.Client) error { return restore(ctx, cmd, c, r) })
	}
	connect.AddFlags(cmd)
	return cmd
}

func restore(ctx context.Context, cmd *cobra.Command, c *wpd.Client, r wpd.TrashRestore) error {
	items, err := named(ctx, cmd, c, r.Name, r.ID)
	if err != nil {
		return err
	}
	if len(items) == 0 { // the node says whether the item or a permission is missing
		r.Name = lookup.LogName(r.Name)
	} else {
		r.Name = items[0].Name
	}
	restored, err := c.RestoreTrash(ctx, r)
	switch {
	case err == nil:
		return tellRestored(cmd, restored)
	case len(items) > 0:
		return adviseOnItem(err, items[len(items)-1], r.As)
	case errors.Is(err, wpd.ErrNotFound):
		return adviseMissing(ctx, c, err, r.Name)
	}
	return err
}

// adviseOnItem says how to go on after a restore has failed. Its commands name the item by its id,
// because deleting what has the name now makes that the newest item.
func adviseOnItem(err error, item wpd.TrashItem, as string) error {
	switch {
	case errors.Is(err, wpd.ErrUncertain):
		return exit.Advise(err, restoreCommand(item, as)+" finishes it; if that does not find the item, the restore is done")
	case errors.Is(err, wpd.ErrExists):
		other := strings.ReplaceAll(item.Name, "~", "-") + "-restored"
		if other == as {
			other += "-2"
		}
		try := restoreCommand(item, other)
		if item.Expires.After(time.Now()) { // otherwise the trash may be off, and the item go at any moment
			try += fmt.Sprintf("; or delete the present %s, which takes its entries to the trash, and then: %s", cmp.Or(as, item.Name), restoreCommand(item, as))
		}
		return exit.Advise(err, try)
	}
	return err
}

// adviseMissing says where else to look for a name that the trash does not have.
func adviseMissing(ctx context.Context, c *wpd.Client, err error, name string) error {
	topic, _ := fsm.SplitPartition(name)
	related, _ := withPrefix(ctx, c.Trash, topic) // without them, the advice is only less exact
	for _, item := range related {
		if of, _ := fsm.SplitPartition(item.Name); of == topic {
			return exit.Advise(err, fmt.Sprintf("%s shows what it has of that name, such as item %d of %s", output.ShellWords("wpd", "trash", "list", topic), item.ID, item.Name))
		}
	}
	return exit.Advise(err, "a backup may still have it: "+output.ShellWords("wpd", "restore", topic)+" --from COPY")
}

func restoreCommand(item wpd.TrashItem, as string) string {
	flags := []string{"--id", strconv.FormatUint(item.ID, 10)}
	if as != "" && as != item.Name {
		flags = append(flags, "--as", as)
	}
	return lookup.RestoreCommand(item.Name, flags...)
}

// restoredJSON is a restore as -o json prints it.
type restoredJSON struct {
	Name     string    `json:"name"`
	Item     itemJSON  `json:"item"`
	TailLSNs []wpd.LSN `json:"tail_lsns"` // by partition
	Groups   int       `json:"groups"`
	Cursors  int       `json:"cursors"`
	Warnings []string  `json:"warnings"`
}

var changes = map[wpd.TrashReason]string{
	wpd.TrashDeleted: "its deletion", wpd.TrashTrimmed: "the trim",
	wpd.TrashRetention: "the change of retention", wpd.TrashCompaction: "the start of compaction",
}

func tellRestored(cmd *cobra.Command, r wpd.TrashRestored) error {
	for _, warning := range r.Warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
	}
	if output.WantsObjects(cmd) {
		return output.Object(cmd, restoredJSON{
			Name: r.Name, Item: jsonOf(r.Item), TailLSNs: r.Tails, Groups: r.Groups, Cursors: r.Cursors, Warnings: append([]string{}, r.Warnings...),
		})
	}
	what := r.Item.Name
	if r.Name != r.Item.Name {
		what += " as " + r.Name
	}
	size := output.Plural(len(r.Tails), "partition")
	if len(r.Tails) == 1 {
		size = fmt.Sprintf("next LSN %d", r.Tails[0])
	}
	_, err := fmt.Fprintf(cmd.ErrOrStderr(), "restored %s, from before %s at %s: %s, the positions of %s and %s, and any subscriptions; limits: %s\n",
		what, cmp.Or(changes[r.Item.Reason], "the change"), output.Moment(r.Item.Time), size,
		output.Plural(r.Groups, "group"), output.Plural(r.Cursors, "cursor"), limitsText(r.Item.Config))
	return err
}
