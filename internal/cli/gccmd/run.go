package gccmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/logservice"
)

func newGCRunCommand() *cobra.Command {
	var wait, dryRun, keepTrash bool
	cmd := &cobra.Command{
		Use:   "run [--wait | --dry-run] [--keep-trash=false]",
		Short: "Do a whole cycle now",
		Long: `Do a whole cycle for the whole cluster now: apply retention, clean the logs with
--compact that are due, compact all that is durable, and delete what is dead. The node
that answers does the work.

The trash keeps the items that are within its window. --keep-trash=false empties it first,
so deletions and trims can no longer be undone. A terminal asks before that, and an item
that arrives meanwhile stays.

Without flags, the command starts the cycle and returns; wpd gc status shows how it ends.
With --wait, it returns when the space is free, and says what was freed. There is no time
limit unless --timeout sets one. Interrupting the command or stopping the node ends the
cycle, and what it did stays done. With --bucket, the command always waits.

--dry-run lists the objects that the cycle would delete, and then their totals. It changes
nothing, with --bucket neither in the bucket nor in the data directory. It also works
during a pause. It does not foresee what cleaning frees.`,
		Example: `  wpd gc run --wait
  wpd gc run --wait --keep-trash=false
  wpd gc run --dry-run -o json | jq -r '.key // empty'
  wpd gc run --bucket file:///var/lib/wpd/objects --data-dir /var/lib/wpd/node`,
	}
	cmd.Flags().BoolVar(&wait, "wait", false, "return when the space is free")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "list what would be deleted, and change nothing")
	cmd.Flags().BoolVar(&keepTrash, "keep-trash", true, "keep the items of the trash; false empties it first")
	cmdline.AddYesFlag(cmd)
	return onCluster(cmd, &dryRun, func(ctx context.Context, c *wpd.Client, _ []string) (err error) {
		var items uint64
		var cycle logservice.Cycle
		if !keepTrash {
			if cycle, items, err = confirmPurge(ctx, cmd, c, dryRun); err != nil {
				return err
			}
		}
		collector := c.Service()
		switch bucket, _ := cmd.Flags().GetString("bucket"); {
		case dryRun:
			err = planGC(ctx, cmd, collector, cycle, items)
		case wait || bucket != "": // an embedded node ends with the command
			err = runGC(ctx, cmd, collector, cycle)
		default:
			err = startGC(ctx, cmd, collector, cycle, items)
		}
		if err != nil {
			return err
		}
		warnOfPausedRetention(ctx, cmd, c)
		return nil
	})
}

// confirmPurge returns the request for a cycle that purges the trash, and the number of items that go.
// At a terminal it asks, and the cycle then spares the items that have arrived since.
func confirmPurge(ctx context.Context, cmd *cobra.Command, c *wpd.Client, dryRun bool) (_ logservice.Cycle, items uint64, _ error) {
	s, err := c.GCStatus(ctx)
	switch {
	case err != nil:
		return logservice.Cycle{}, 0, err
	case dryRun, !cmdline.Asks(cmd):
		return logservice.EmptyingCycle, s.TrashItems, nil
	case s.TrashItems == 0, s.Paused: // during a pause, the cycle is refused
		return logservice.Cycle{}, 0, nil
	}
	var newest uint64
	for item, err := range c.Trash(ctx, "") {
		if err != nil {
			return logservice.Cycle{}, 0, err
		}
		newest = item.ID
		items++
	}
	if items > 0 {
		what := fmt.Sprintf("This removes %s from the trash for good", itemsText(items))
		err = cmdline.Confirm(ctx, cmd, what, "purge")
	}
	return logservice.Cycle{PurgeThrough: newest}, items, err
}

func itemsText(items uint64) string { return output.Plural(int(items), "item") }

type gcStarted struct {
	Started     bool   `json:"started"`
	PurgedItems uint64 `json:"purged_items,omitempty"`
}

// startGC is given the number of items that the cycle removes from the trash.
func startGC(ctx context.Context, cmd *cobra.Command, c logservice.Collector, cycle logservice.Cycle, items uint64) error {
	if err := c.StartGC(ctx, cycle); err != nil {
		return err
	}
	return output.Result(cmd, gcStarted{true, items}, func(w io.Writer, _ output.Ink) error {
		text := "started a cycle; wpd gc status shows how it ends\n"
		if items > 0 {
			text += "purged " + itemsText(items) + " of the trash\n"
		}
		_, err := io.WriteString(w, text)
		return err
	})
}

// Report is what wpd gc run prints.
type Report struct {
	TrimmedLogs    uint64  `json:"trimmed_logs"`
	CleanedLogs    uint64  `json:"cleaned_logs"`
	RemovedEntries uint64  `json:"removed_entries"`
	Compactions    uint64  `json:"compactions"`
	ReadBytes      uint64  `json:"read_bytes"`
	WrittenBytes   uint64  `json:"written_bytes"`
	RetiredChains  uint64  `json:"retired_chains"`
	DeletedObjects uint64  `json:"deleted_objects"`
	DeletedBytes   uint64  `json:"deleted_bytes"`
	FreedBytes     uint64  `json:"freed_bytes"`
	Seconds        float64 `json:"seconds"`
	PurgedItems    uint64  `json:"purged_items"`
}

func runGC(ctx context.Context, cmd *cobra.Command, c logservice.Collector, cycle logservice.Cycle) error {
	start, progress := time.Now(), output.NewProgress(cmd)
	progress.Say("compacting and collecting")
	r, err := c.RunGC(ctx, cycle)
	progress.Clear()
	const again = "the cycle's progress is kept; run it again"
	switch {
	case err == nil:
	case errors.Is(err, wpd.ErrUncertain):
		return exit.AdviseCycle(exit.Advise(err, again))
	case r == wpd.GCReport{}, cmd.Context().Err() != nil:
		return exit.AdviseCycle(err)
	default:
		err = exit.AdviseCycle(exit.Advise(exit.WithCode(exit.Unknown, err), again))
	}
	v := Report{
		r.TrimmedLogs, r.CleanedLogs, r.RemovedEntries, r.Compactions, r.ReadBytes, r.WrittenBytes, r.RetiredChains, r.DeletedObjects, r.DeletedBytes,
		r.DeletedBytes - min(r.WrittenBytes, r.DeletedBytes), output.Round(time.Since(start).Seconds()), r.PurgedItems,
	}
	return errors.Join(err, output.Result(cmd, v, func(w io.Writer, ink output.Ink) error {
		return output.Fields(w, ink, [][2]string{
			{"purged", itemsText(v.PurgedItems) + " of the trash"},
			{"trimmed", output.Plural(int(v.TrimmedLogs), "log") + " by retention"},
			{"cleaned", output.Plural(int(v.CleanedLogs), "log") + " by key: removed " + output.Entries(v.RemovedEntries)},
			{"compacted", fmt.Sprintf("%s: read %s, wrote %s", output.Plural(int(v.Compactions), "job"), output.Size(int64(v.ReadBytes)), output.Size(int64(v.WrittenBytes)))},
			{"retired", output.Plural(int(v.RetiredChains), "chain")},
			{"deleted", objectsText(v.DeletedObjects, v.DeletedBytes)},
			{"freed", output.Size(int64(v.FreedBytes))},
			{"took", output.Duration(output.Seconds(v.Seconds))},
		})
	}))
}

type garbageJSON struct {
	Key         string `json:"key"`
	Reason      string `json:"reason"`
	Bytes       uint64 `json:"bytes"`
	CopiedBytes uint64 `json:"copied_bytes"`
}

// Plan follows the objects of a dry run.
type Plan struct {
	DryRun      bool     `json:"dry_run"`
	Objects     uint64   `json:"objects"`
	Bytes       uint64   `json:"bytes"`
	CopiedBytes uint64   `json:"copied_bytes"`
	FreedBytes  uint64   `json:"freed_bytes"`
	Skipped     []string `json:"skipped,omitempty"`
	PurgedItems uint64   `json:"purged_items"`
}

// planGC prints each object as it comes, so that a list of any length takes no memory. For items, see startGC.
func planGC(ctx context.Context, cmd *cobra.Command, c logservice.Collector, cycle logservice.Cycle, items uint64) error {
	p, err := c.PlanGC(ctx, cycle, func(o wpd.Garbage) error {
		return output.Result(cmd, garbageJSON(o), func(w io.Writer, ink output.Ink) error {
			_, err := fmt.Fprintf(w, "%9s  %s  %s\n", output.Size(int64(o.Bytes)), o.Key, ink.Dim(o.Reason))
			return err
		})
	})
	if err != nil {
		return err
	}
	v := Plan{true, p.Objects, p.Bytes, p.CopiedBytes, p.Bytes - p.CopiedBytes, p.Skipped, items}
	err = output.Result(cmd, v, func(w io.Writer, _ output.Ink) error {
		if v.PurgedItems > 0 {
			if _, err := fmt.Fprintf(w, "a cycle would purge %s of the trash\n", itemsText(v.PurgedItems)); err != nil {
				return err
			}
		}
		_, err := fmt.Fprintf(w, "a cycle would delete %s, copy about %s of that first, and free about %s\n",
			objectsText(v.Objects, v.Bytes), output.Size(int64(v.CopiedBytes)), output.Size(int64(v.FreedBytes)))
		return err
	})
	if err != nil {
		return err
	}
	return checkComplete(p.Skipped)
}
