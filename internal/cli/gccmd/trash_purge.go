package gccmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
)

const (
	// purgesAtOnce lets the node put many purges into one write of its metadata.
	purgesAtOnce = 32
	// shownMax is how many items a question lists.
	shownMax = 20
)

func newPurgeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "purge {NAME | --all}",
		Short: "Remove items from the trash for good",
		Long: `Remove all items of a name from the trash, or only the one of --id. They cannot be restored
afterwards, and garbage collection frees their space. --all removes every item whose name
you have the permission delete on.

The command asks for confirmation. Without a terminal it requires --yes. An item that
arrives in the trash meanwhile stays.`,
		Example: `  wpd trash purge orders
  wpd trash purge orders --id 42 --yes
  wpd trash purge --all --dry-run`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: lookup.CompleteTrash,
	}
	id := cmd.Flags().Uint64("id", 0, "only the item with this `ID` in wpd trash list")
	all := cmd.Flags().Bool("all", false, "all items that you may purge")
	dryRun := addFinalFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case *all == (len(args) == 1):
			return exit.Usagef(cmd, "want either a name or --all")
		case *all && cmd.Flags().Changed("id"):
			return exit.Usagef(cmd, "--id and --all exclude each other: give the item's name with its --id")
		}
		if err := checkID(cmd, *id); err != nil {
			return err
		}
		return onTrash(cmd, *dryRun, func(ctx context.Context, c *wpd.Client) error {
			p := &purge{cmd: cmd, client: c, dryRun: *dryRun}
			if *all {
				return p.all(ctx)
			}
			return p.name(ctx, args[0], *id)
		})
	}
	connect.AddFlags(cmd)
	return cmd
}

// addFinalFlags adds the flags of a command that can remove items.
func addFinalFlags(cmd *cobra.Command) (dryRun *bool) {
	cmdline.AddYesFlag(cmd)
	return cmd.Flags().Bool("dry-run", false, "list the items that would go, and change nothing")
}

// confirm asks before items go for good.
func confirm(ctx context.Context, cmd *cobra.Command, items []wpd.TrashItem, what, word string) error {
	if cmdline.Asks(cmd) {
		w := cmd.ErrOrStderr()
		if err := printItems(w, output.InkFor(cmd, w), items[:min(len(items), shownMax)]); err != nil {
			return err
		}
		if len(items) > shownMax {
			fmt.Fprintf(w, "and %s more; --dry-run lists all\n", output.Count(len(items)-shownMax))
		}
	}
	return cmdline.Confirm(ctx, cmd, what, word)
}

// printDryRun prints the items that would go, and what the command would do.
func printDryRun(cmd *cobra.Command, result any, items []wpd.TrashItem, what string) error {
	return output.Result(cmd, result, func(w io.Writer, ink output.Ink) error {
		if len(items) > 0 {
			if err := printItems(w, ink, items); err != nil {
				return err
			}
		}
		_, err := fmt.Fprintf(w, "%s\nDry run: nothing was changed\n", what)
		return err
	})
}

// purge is one run of wpd trash purge. It removes items by their ids, so that only what was confirmed goes.
type purge struct {
	cmd       *cobra.Command
	client    *wpd.Client
	dryRun    bool
	forbidden int // items that --all leaves
}

// purgedJSON is a purge as -o json prints it.
type purgedJSON struct {
	DryRun     bool       `json:"dry_run"`
	Purged     []itemJSON `json:"purged"`
	NotAllowed int        `json:"not_allowed"` // items that --all leaves
}

func (p *purge) name(ctx context.Context, name string, id uint64) error {
	items, err := named(ctx, p.cmd, p.client, name, id)
	if err != nil {
		return err
	}
	if len(items) == 0 {
		what := fmt.Sprintf("%q", name)
		if id != 0 {
			what = fmt.Sprintf("item %d of %q", id, name)
		}
		return exit.Advise(exit.WithCode(exit.NotFound, fmt.Errorf("the trash has no %s", what)), "wpd trash list shows what it has")
	}
	if !items[0].MayPurge {
		return fmt.Errorf("%w: a purge needs the permission delete on %q", wpd.ErrNotAllowed, items[0].Name)
	}
	return p.run(ctx, items, name)
}

func (p *purge) all(ctx context.Context) error {
	items, err := withPrefix(ctx, p.client.Trash, "")
	if err != nil {
		return err
	}
	visible := len(items)
	items = slices.DeleteFunc(items, func(item wpd.TrashItem) bool { return !item.MayPurge })
	p.forbidden = visible - len(items)
	if p.forbidden > 0 {
		fmt.Fprintf(p.cmd.ErrOrStderr(), "warning: the trash keeps %s that you lack the permission delete on\n", output.Plural(p.forbidden, "item"))
	}
	return p.run(ctx, items, "yes")
}

// run asks for word, and removes the items.
func (p *purge) run(ctx context.Context, items []wpd.TrashItem, word string) error {
	what := fmt.Sprintf("This removes %s from the trash, for ever", output.Plural(len(items), "item"))
	if p.dryRun {
		return printDryRun(p.cmd, purgedJSON{DryRun: true, Purged: itemsJSON(items), NotAllowed: p.forbidden}, items, what)
	}
	if len(items) > 0 {
		if err := confirm(ctx, p.cmd, items, what, word); err != nil {
			return err
		}
	}
	purged, err := p.remove(ctx, items)
	if err != nil && len(purged) > 0 {
		err = fmt.Errorf("purged %d of %s: %w", len(purged), output.Plural(len(items), "item"), err)
		return exit.Advise(exit.WithCode(exit.Unknown, err), "run it again")
	}
	if err != nil {
		return err
	}
	if gone := len(items) - len(purged); gone > 0 {
		fmt.Fprintf(p.cmd.ErrOrStderr(), "warning: %s had left the trash meanwhile: restored, purged or expired\n", output.Plural(gone, "item"))
	}
	if output.WantsObjects(p.cmd) {
		return output.Object(p.cmd, purgedJSON{Purged: itemsJSON(purged), NotAllowed: p.forbidden})
	}
	_, err = fmt.Fprintf(p.cmd.ErrOrStderr(), "purged %s\n", output.Plural(len(purged), "item"))
	return err
}

// remove returns the items that it has removed, also after an error. It skips those that are gone.
func (p *purge) remove(ctx context.Context, items []wpd.TrashItem) (purged []wpd.TrashItem, _ error) {
	removed := make([]int, len(items))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(purgesAtOnce)
	for i, item := range items {
		g.Go(func() (err error) {
			removed[i], err = p.client.PurgeTrash(ctx, item.Name, item.ID)
			if errors.Is(err, wpd.ErrNotFound) {
				return nil
			}
			return err
		})
	}
	err := g.Wait()
	for i, item := range items {
		if removed[i] > 0 {
			purged = append(purged, item)
		}
	}
	return purged, err
}
