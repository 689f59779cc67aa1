package gccmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/wal/trash"
)

func newWindowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "window [DURATION | off]",
		Short: "Show or set how long the trash keeps an item",
		Long: `Show how long the trash keeps an item, or set it for the whole cluster: from 1s to 365d.
The units are s, m (minutes), h, d and w. 0 or off turns the trash off. Setting it needs
the permission admin, also with --dry-run.

The window also applies to the items that the trash has. If a shorter one expires any,
the command asks for confirmation. Without a terminal it then requires --yes.`,
		Example: `  wpd trash window
  wpd trash window 3d
  wpd trash window off --dry-run`,
		Args: cobra.MaximumNArgs(1),
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return []string{"1h", "24h", "7d", "off"}, cobra.ShellCompDirectiveNoFileComp
		},
	}
	dryRun := addFinalFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return onTrash(cmd, true, func(ctx context.Context, c *wpd.Client) error { return showWindow(ctx, cmd, c) })
		}
		window, err := parseWindow(args[0])
		if err != nil {
			return exit.UsageError(cmd, err)
		}
		return onTrash(cmd, *dryRun, func(ctx context.Context, c *wpd.Client) error { return setWindow(ctx, cmd, c, window, *dryRun) })
	}
	connect.AddFlags(cmd)
	return cmd
}

func parseWindow(s string) (time.Duration, error) {
	if strings.EqualFold(s, "off") {
		return 0, nil
	}
	window, err := cmdline.ParseDuration(s)
	if err != nil {
		return 0, fmt.Errorf("%w, or off", err)
	}
	return window, trash.CheckWindow(window)
}

func windowText(window time.Duration) string {
	if window == 0 {
		return "off"
	}
	return output.DurationInWords(window)
}

func showWindow(ctx context.Context, cmd *cobra.Command, c *wpd.Client) error {
	window, err := c.TrashWindow(ctx)
	if err != nil {
		return err
	}
	return output.Result(cmd, map[string]float64{"window_seconds": window.Seconds()}, func(w io.Writer, _ output.Ink) error {
		_, err := fmt.Fprintln(w, "the trash", notice.TrashText(window))
		return err
	})
}

// windowJSON is a change of the window as -o json prints it.
type windowJSON struct {
	DryRun         bool       `json:"dry_run"`
	WindowSeconds  float64    `json:"window_seconds"` // 0: off
	EarlierSeconds float64    `json:"earlier_window_seconds"`
	Expired        []itemJSON `json:"expired"` // by this change
}

func setWindow(ctx context.Context, cmd *cobra.Command, c *wpd.Client, window time.Duration, dryRun bool) error {
	if dryRun {
		if err := warn.CheckAdmin(ctx, cmd); err != nil {
			return err
		}
	}
	earlier, err := c.TrashWindow(ctx)
	if err != nil {
		return err
	}
	var expired []wpd.TrashItem
	if window < earlier {
		if expired, err = expiredBy(ctx, c, earlier, window); err != nil {
			return err
		}
	}
	result := windowJSON{DryRun: dryRun, WindowSeconds: window.Seconds(), EarlierSeconds: earlier.Seconds(), Expired: itemsJSON(expired)}
	change := fmt.Sprintf("the window of the trash from %s to %s", windowText(earlier), windowText(window))
	what := "This changes " + change
	if len(expired) > 0 {
		what += fmt.Sprintf(", and removes %s for ever", output.Plural(len(expired), "item"))
	}
	if dryRun {
		return printDryRun(cmd, result, expired, what)
	}
	if len(expired) > 0 {
		if err := confirm(ctx, cmd, expired, what, "yes"); err != nil {
			return err
		}
	}
	if err := c.SetTrashWindow(ctx, window); err != nil {
		return err
	}
	if output.WantsObjects(cmd) {
		return output.Object(cmd, result)
	}
	said := "changed " + change
	if window == earlier {
		said = "the window of the trash stays " + windowText(window)
	}
	if len(expired) > 0 {
		said += "; the next cycle of garbage collection removes " + output.Plural(len(expired), "expired item")
	}
	_, err = fmt.Fprintln(cmd.ErrOrStderr(), said)
	return err
}

// expiredBy returns the items that have outlived a shorter window. It goes by their expiry, because a recovery
// restarts the window. A window of 0 takes every item, even if a node's clock is ahead of this machine's.
func expiredBy(ctx context.Context, c *wpd.Client, earlier, window time.Duration) ([]wpd.TrashItem, error) {
	items, err := withPrefix(ctx, c.Trash, "")
	stays := func(item wpd.TrashItem) bool { return window != 0 && time.Until(item.Expires) > earlier-window }
	return slices.DeleteFunc(items, stays), err
}
