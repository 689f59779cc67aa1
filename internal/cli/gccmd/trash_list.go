package gccmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
)

func newListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [PREFIX]",
		Aliases: []string{"ls"},
		Short:   "List what can be restored",
		Long: `List the items of the trash, the oldest first. Each is a log or topic as it was before one
change, so a name can have several. REASON is that change: deleted, trimmed, retention or
compaction. BY is the token that made it. EARLIER LIMITS are those that a restore brings back.

An expired item can be restored until the next cycle of garbage collection removes it.
A token sees only the names on which it has a permission.`,
		Example: `  wpd trash list
  wpd trash list orders/ -o json`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: lookup.CompleteTrash,
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return onTrash(cmd, true, func(ctx context.Context, c *wpd.Client) error { return list(ctx, cmd, c, cmd.Flags().Arg(0)) })
	}
	lookup.AddListingFlag(cmd)
	connect.AddFlags(cmd)
	return cmd
}

func list(ctx context.Context, cmd *cobra.Command, c *wpd.Client, prefix string) error {
	window, err := c.TrashWindow(ctx)
	if err != nil {
		return err
	}
	items, err := withPrefix(ctx, lookup.Listing(cmd, c.Trash, c.KnownTrash), prefix)
	if err != nil {
		return err
	}
	if err := printList(cmd, items); err != nil {
		return err
	}
	for _, item := range items {
		if item.RestoredAs != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: a restore of item %d has not finished; to finish it: %s\n", item.ID, restoreCommand(item, item.RestoredAs))
		}
	}
	if window == 0 {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: the trash", notice.TrashText(window))
	}
	return nil
}

// printList prints a table, or one object for each item.
func printList(cmd *cobra.Command, items []wpd.TrashItem) error {
	if !output.WantsObjects(cmd) {
		return output.Result(cmd, nil, func(w io.Writer, ink output.Ink) error { return printItems(w, ink, items) })
	}
	for _, item := range items {
		if err := output.Object(cmd, jsonOf(item)); err != nil {
			return err
		}
	}
	return nil
}

// itemJSON is an item as -o json prints it.
type itemJSON struct {
	ID         uint64          `json:"id"`
	Name       string          `json:"name"`
	Partitions int             `json:"partitions"`
	Reason     wpd.TrashReason `json:"reason"`
	Time       time.Time       `json:"time"`
	By         string          `json:"by"` // "": the root token, or none
	Expires    time.Time       `json:"expires"`
	RestoredAs string          `json:"restored_as,omitempty"` // by a restore that has not finished

	// The settings before the change.
	RetentionAgeSeconds float64 `json:"retention_age_seconds"` // 0: no limit
	RetentionBytes      uint64  `json:"retention_bytes"`       // 0: no limit
	Compacted           bool    `json:"compacted"`
	Encrypted           bool    `json:"encrypted"`
}

func jsonOf(item wpd.TrashItem) itemJSON {
	return itemJSON{
		ID: item.ID, Name: item.Name, Partitions: item.Partitions, Reason: item.Reason,
		Time: item.Time.UTC(), By: item.By, Expires: item.Expires.UTC(), RestoredAs: item.RestoredAs,
		RetentionAgeSeconds: item.Config.RetentionAge.Seconds(), RetentionBytes: item.Config.RetentionBytes,
		Compacted: item.Config.Compaction.Enabled, Encrypted: item.Config.Encrypt,
	}
}

func itemsJSON(items []wpd.TrashItem) []itemJSON {
	all := []itemJSON{}
	for _, item := range items {
		all = append(all, jsonOf(item))
	}
	return all
}

var columns = []output.Column{
	{Title: "ID"}, {Title: "NAME", Left: true}, {Title: "PARTITIONS"}, {Title: "REASON", Left: true}, {Title: "TIME", Left: true},
	{Title: "BY", Left: true}, {Title: "EXPIRES", Left: true}, {Title: "EARLIER LIMITS", Left: true},
}

func printItems(w io.Writer, ink output.Ink, items []wpd.TrashItem) error {
	var rows [][]string
	for _, item := range items {
		expires := output.Moment(item.Expires)
		if item.Expires.Before(time.Now()) {
			expires = "expired"
		}
		rows = append(rows, []string{
			strconv.FormatUint(item.ID, 10), item.Name, output.Count(item.Partitions), string(item.Reason), output.Moment(item.Time),
			cmp.Or(item.By, "-"), expires, limitsText(item.Config),
		})
	}
	return output.Table(w, ink, columns, rows)
}

// limitsText lists the settings that release entries: for example, "7 days, 1.00 GiB, compacted".
func limitsText(c wpd.LogConfig) string {
	var limits []string
	if c.RetentionAge > 0 {
		limits = append(limits, output.DurationInWords(c.RetentionAge))
	}
	if c.RetentionBytes > 0 {
		limits = append(limits, output.Size(int64(min(c.RetentionBytes, math.MaxInt64))))
	}
	if c.Compaction.Enabled {
		limits = append(limits, "compacted")
	}
	return cmp.Or(strings.Join(limits, ", "), "none")
}
