package logcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/rpc"
)

// NewCursorCommand returns wpd cursor.
func NewCursorCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "cursor",
		Aliases: []string{"cursors"},
		Short:   "List, set and delete the positions of consumers",
		Long: `A cursor is a named, durable position in a log: the LSN of the first entry that its
consumer has not processed. wpd read LOG --cursor NAME reads from there and moves it.
A name has up to 128 letters, digits and "._-".`,
		Example: `  wpd cursor list orders
  wpd cursor set orders billing earliest
  wpd cursor delete orders billing`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newCursorListCommand(), newCursorSetCommand(), newCursorDeleteCommand())
	return cmd
}

type cursorJSON struct {
	Log     string    `json:"log"`
	Name    string    `json:"name"`
	NextLSN wpd.LSN   `json:"next_lsn"`
	Lag     uint64    `json:"lag"`
	Hold    bool      `json:"hold"`
	Trimmed bool      `json:"trimmed"`
	Updated time.Time `json:"updated"`
}

func makeCursorJSON(log string, c wpd.Cursor) cursorJSON {
	return cursorJSON{log, c.Name, c.Next, c.Lag, c.Hold, c.Trimmed, c.Updated.UTC()}
}

func newCursorListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [LOG]",
		Aliases: []string{"ls"},
		Short:   "List cursors with their position and lag",
		Long: `List the cursors of a log, or of all logs that you may read. NEXT is the LSN that the
consumer gets next, and LAG the number of LSNs from there to the tail. That includes
transaction markers, aborted entries, and LSNs that cleaning has removed or an import has skipped.

If some logs are unavailable, it lists the others, names those, and exits with 6.`,
		Example: `  wpd cursor list
  wpd cursor list orders -o json`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: lookup.CompleteLogs,
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error { return showCursors(ctx, cmd, c, args) })
	}
	connect.AddFlags(cmd)
	return cmd
}

func showCursors(ctx context.Context, cmd *cobra.Command, c *wpd.Client, logs []string) error {
	all, missing, err := listCursors(ctx, c, logs)
	if err != nil {
		return err
	}
	err = output.Result(cmd, all, func(w io.Writer, ink output.Ink) error { return printCursors(w, ink, all) })
	lags := slices.ContainsFunc(all, func(c cursorJSON) bool { return c.Lag > 0 })
	if lags && !output.WantsObjects(cmd) {
		notice.CountsLSNs(cmd.ErrOrStderr(), "LAG")
	}
	if err != nil || len(missing) == 0 {
		return err
	}
	for _, err := range missing {
		fmt.Fprintln(cmd.ErrOrStderr(), "not listed:", err)
	}
	err = fmt.Errorf("the list lacks the cursors of %s", output.Plural(len(missing), "unavailable log"))
	try := "wpd status names the chains that wait for journals"
	if slices.ContainsFunc(missing, exit.AwaitsLoss) {
		try = exit.TryVerify
	}
	return exit.WithCode(exit.Unknown, exit.Advise(err, try))
}

// cursorListsAtOnce is how many logs are asked together: each may wait for a take-over.
const cursorListsAtOnce = 32

// listCursors returns the cursors of the given log or, without one, of all that can be read.
// Logs that are unavailable do not keep it from the others: missing has an error for each.
func listCursors(ctx context.Context, c *wpd.Client, names []string) (all []cursorJSON, missing []error, err error) {
	if len(names) > 0 {
		log, err := lookup.Log(ctx, c, names[0])
		if err != nil {
			return nil, nil, err
		}
		all, err = cursorsOf(ctx, c, log.ID(), names[0])
		return all, nil, err
	}
	var ids []wpd.LogID
	for info, err := range c.KnownLogs(ctx, "") {
		if err != nil {
			return nil, nil, err
		}
		ids = append(ids, info.ID)
		names = append(names, info.Name)
	}
	lists, errs := make([][]cursorJSON, len(ids)), make([]error, len(ids))
	var g errgroup.Group
	g.SetLimit(cursorListsAtOnce)
	for i, id := range ids {
		g.Go(func() error {
			lists[i], errs[i] = cursorsOf(ctx, c, id, names[i])
			return nil
		})
	}
	_ = g.Wait() // errs has the errors
	all = []cursorJSON{}
	for i, err := range errs {
		switch {
		case err == nil:
			all = append(all, lists[i]...)
		case errors.Is(err, wpd.ErrNotFound), errors.Is(err, wpd.ErrDeleted):
		case errors.Is(err, wpd.ErrNotAllowed) && !errors.Is(err, wpd.ErrUnauthenticated):
		case errors.Is(err, wpd.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
			missing = append(missing, fmt.Errorf("log %s: %w", names[i], err))
		default:
			return nil, nil, err
		}
	}
	return all, missing, nil
}

// cursorsOf makes one call for most logs. A handle of the log would make up to three.
func cursorsOf(ctx context.Context, c *wpd.Client, log wpd.LogID, name string) ([]cursorJSON, error) {
	all := []cursorJSON{}
	for after := ""; ; after = all[len(all)-1].Name {
		page, err := c.Service().Cursors(ctx, log, after, rpc.PageMax)
		if err != nil {
			return nil, err
		}
		for _, cursor := range page {
			all = append(all, makeCursorJSON(name, cursor))
		}
		if len(page) < rpc.PageMax {
			return all, nil
		}
	}
}

func printCursors(w io.Writer, ink output.Ink, all []cursorJSON) error {
	var rows [][]string
	for _, c := range all {
		note := "-"
		if c.Trimmed {
			note = "trimmed"
		} else if c.Hold {
			note = "holds"
		}
		rows = append(rows, []string{c.Log, c.Name, fmt.Sprint(uint64(c.NextLSN)), output.Count(c.Lag), c.Updated.Format(time.RFC3339), note})
	}
	return output.Table(w, ink, []output.Column{
		{Title: "LOG", Left: true}, {Title: "CURSOR", Left: true}, {Title: "NEXT"}, {Title: "LAG"}, {Title: "UPDATED", Left: true}, {Title: "RETENTION", Left: true},
	}, rows)
}

func newCursorSetCommand() *cobra.Command {
	var hold bool
	cmd := &cobra.Command{
		Use:   "set LOG NAME [POSITION]",
		Short: "Create or move a cursor, or let it hold back retention",
		Long: `Create a cursor, or move it forward or back. That fences its reader, whose next commit
fails. POSITION is earliest, tail, an LSN, a time, or, after --, -N (the last N entries)
or -5m (that long ago). A time after the last entry means the tail.

With --hold, neither retention nor wpd log trim drops the entries from the cursor on, and
the log can't be deleted. --hold=false ends that. Without POSITION, only the hold changes.
-o json prints the changed cursor.`,
		Example: `  wpd cursor set orders billing earliest --hold
  wpd cursor set orders billing 1000
  wpd cursor set orders billing -- -1h
  wpd cursor set orders billing --hold=false`,
	}
	cmd.Flags().BoolVar(&hold, "hold", false, "keep the entries from the cursor on (default: as it is)")
	var to *wpd.Position
	cursorCommand(cmd, func(ctx context.Context, log *wpd.Log, name string) (err error) {
		var c wpd.Cursor
		if to != nil {
			if c, err = log.SetCursor(ctx, name, *to); err != nil {
				return err
			}
		}
		if cmd.Flags().Changed("hold") {
			if c, err = log.HoldCursor(ctx, name, hold); err != nil && to != nil {
				return fmt.Errorf("the cursor was set, but not its hold: %w", err)
			} else if err != nil {
				return err
			}
		}
		if c.Hold {
			notice.LateHold(ctx, cmd, log, c.Next)
		}
		if output.WantsObjects(cmd) {
			if c, err = log.Cursor(ctx, name); err != nil {
				return err
			}
			return output.Object(cmd, makeCursorJSON(log.Name(), c))
		}
		said := fmt.Sprintf("cursor %s of log %s is at LSN %d", name, log.Name(), c.Next)
		if c.Hold {
			said += ", and holds back retention"
		}
		_, err = fmt.Fprintln(cmd.ErrOrStderr(), said)
		return err
	})
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) == 2 && cmd.Flags().Changed("hold"):
			return nil
		case len(args) != 3:
			return exit.Usagef(cmd, "want a log, the name of a cursor, and a position or --hold")
		}
		p, err := cmdline.ParsePlace(args[2], time.Now())
		if err != nil {
			return exit.Usagef(cmd, "the position is %q; %s", args[2], syntax.ErrStartSyntax)
		}
		to = new(p.Position())
		return nil
	}
	return cmd
}

func newCursorDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete LOG NAME",
		Aliases: []string{"rm"},
		Short:   "Delete a cursor",
		Long:    `Delete a cursor. Its reader's next commit fails, and it no longer holds back retention.`,
		Example: `  wpd cursor delete orders billing`,
	}
	return cursorCommand(cmd, func(ctx context.Context, log *wpd.Log, name string) error {
		if err := log.DeleteCursor(ctx, name); err != nil {
			return err
		}
		_, err := fmt.Fprintf(cmd.ErrOrStderr(), "deleted cursor %s of log %s\n", name, log.Name())
		return err
	})
}

// cursorCommand is a command whose first arguments name a log and a cursor.
func cursorCommand(cmd *cobra.Command, run func(ctx context.Context, log *wpd.Log, name string) error) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cobra.ExactArgs(2), lookup.CompleteLogs
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			log, err := lookup.Partition(ctx, cmd, c, args[0])
			if err != nil {
				return err
			}
			switch err := run(ctx, log, args[1]); {
			case errs.Has[*wpd.TrimmedError](err), errs.Has[*wpd.BeyondTailError](err):
				return exit.Advise(err, "a cursor must lie between the positions earliest and tail")
			case errors.Is(err, wpd.ErrNotFound), errors.Is(err, wpd.ErrUncertain):
				return exit.Advise(err, "wpd cursor list "+args[0]+" shows its cursors")
			default:
				return err
			}
		})
	}
	connect.AddFlags(cmd)
	return cmd
}
