package gccmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// NewCommand returns wpd gc.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gc",
		Short: "Watch, pause or run compaction and garbage collection",
		Long: `Nodes free space in the background. In each cycle they trim logs to their retention
limits, rewrite small and mostly dead objects (compaction), and delete the objects that
nothing needs any more (collection). These commands watch and control that.

Any node answers for the whole cluster. With --bucket and --data-dir, the commands work
on a single node that is stopped. docs/use/retention.md has the rules.`,
		Example: `  wpd gc status
  wpd gc run --dry-run
  wpd gc run --wait`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newGCStatusCommand(), newGCRunCommand(), newGCPauseCommand(), newGCResumeCommand())
	return cmd
}

// onCluster makes cmd run f on a server, or on a stopped single node. readOnly says, once the
// flags are parsed, whether f changes nothing.
func onCluster(cmd *cobra.Command, readOnly *bool, f func(context.Context, *wpd.Client, []string) error) *cobra.Command {
	if cmd.Args == nil {
		cmd.Args = cobra.NoArgs
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, c, done, err := connect.Existing(cmd, *readOnly)
		if err != nil {
			return err
		}
		return connect.JoinDone(f(ctx, c, args), done)
	}
	connect.AddFlags(cmd)
	return cmd
}

func newGCPauseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause",
		Short: "Stop compaction and deletion on all nodes",
		Long: `Stop compaction and the deletion of objects on all nodes, until wpd gc resume. The pause
outlasts restarts. Requests to the bucket that are under way still complete: wait until
wpd gc status shows no running cycle before you copy the bucket.

Retention goes on trimming logs, but their space is not freed. No item of the trash expires.`,
		Example: "  wpd gc pause",
	}
	return onCluster(cmd, new(false), func(ctx context.Context, c *wpd.Client, _ []string) error {
		return setGCPaused(ctx, cmd, c, true)
	})
}

func setGCPaused(ctx context.Context, cmd *cobra.Command, c *wpd.Client, paused bool) error {
	if err := c.SetGCPaused(ctx, paused); err != nil {
		return err
	}
	return output.Result(cmd, map[string]bool{"paused": paused}, func(w io.Writer, _ output.Ink) error {
		_, err := fmt.Fprintln(w, "garbage collection is "+pausedText(paused))
		return err
	})
}

func pausedText(paused bool) string {
	if paused {
		return "paused"
	}
	return "active"
}

// Status is what wpd gc status prints.
type Status struct {
	Paused         bool       `json:"paused"`
	Running        bool       `json:"running"` // on any node
	Pending        bool       `json:"pending"`
	Collected      *time.Time `json:"last_collection,omitempty"`
	DeletedObjects uint64     `json:"deleted_objects"`
	DeletedBytes   uint64     `json:"deleted_bytes"`
	Checkpoints    []string   `json:"checkpoints"`
	Nodes          []gcNode   `json:"nodes"`

	RetentionPaused uint64 `json:"retention_paused_logs,omitempty"`

	TrashItems         uint64  `json:"trash_items"`
	TrashWindowSeconds float64 `json:"trash_window_seconds"`
}

type gcNode struct {
	Node        string `json:"node"`
	Running     bool   `json:"running"`
	LastError   string `json:"last_error,omitempty"`
	Unreachable string `json:"unreachable,omitempty"`
	BucketFull  bool   `json:"bucket_full,omitempty"`
}

func newGCStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the state of garbage collection",
		Long: `Show whether collection is paused, when it last ran, what it has deleted in all, and
the metadata checkpoints in the bucket. "Pending" means that the metadata have changed
since the checkpoint that was last collected by; wpd du says how much that frees.

For each node, the command shows whether a cycle runs there, and why its last one failed.`,
		Example: `  wpd gc status
  wpd gc status -o json | jq .nodes`,
	}
	return onCluster(cmd, new(true), func(ctx context.Context, c *wpd.Client, _ []string) error {
		s, err := c.GCStatus(ctx)
		if err != nil {
			return err
		}
		v := &Status{
			Paused: s.Paused, Pending: s.Pending, DeletedObjects: s.DeletedObjects, DeletedBytes: s.DeletedBytes,
			Checkpoints: append([]string{}, s.Checkpoints...), RetentionPaused: s.RetentionPaused,
			TrashItems: s.TrashItems, TrashWindowSeconds: s.TrashWindow.Seconds(),
		}
		if !s.Collected.IsZero() {
			v.Collected = &s.Collected
		}
		for _, n := range s.Nodes {
			v.Running = v.Running || n.Running
			v.Nodes = append(v.Nodes, gcNode{n.Name, n.Running, n.LastError, n.Unreachable, n.BucketFull})
		}
		return output.Result(cmd, v, v.print)
	})
}

func (s *Status) print(w io.Writer, ink output.Ink) error {
	last, pending, checkpoints := "never", "no", "none"
	if s.Collected != nil {
		last = s.Collected.Local().Format(time.DateTime)
	}
	if s.Pending {
		pending = "yes"
	}
	if n := len(s.Checkpoints); n > 0 {
		checkpoints = fmt.Sprintf("%d, the newest is %s", n, s.Checkpoints[n-1])
	}
	fields := [][2]string{
		{"state", pausedText(s.Paused)}, {"last collection", last}, {"deleted in all", objectsText(s.DeletedObjects, s.DeletedBytes)},
		{"pending", pending}, {"checkpoints", checkpoints}, {"trash", s.trashText()},
	}
	if s.RetentionPaused > 0 {
		fields = append(fields, [2]string{"retention", ink.Red(notice.RetentionPausedText(s.RetentionPaused))})
	}
	for _, n := range s.Nodes {
		state := "idle"
		if n.Running {
			state = "a cycle is running"
		}
		if n.BucketFull {
			state += ink.Red("; the bucket's disk or quota is full")
		}
		if n.LastError != "" {
			state += ink.Red("; the last cycle failed: " + n.LastError)
		}
		if n.Unreachable != "" {
			state = ink.Red("does not answer: " + n.Unreachable)
		}
		fields = append(fields, [2]string{"node " + n.Node, state})
	}
	return output.Fields(w, ink, fields)
}

func (s *Status) trashText() string {
	text := itemsText(s.TrashItems) + ", kept for " + output.Duration(output.Seconds(s.TrashWindowSeconds))
	switch {
	case s.TrashWindowSeconds == 0 && s.TrashItems == 0:
		return "off"
	case s.TrashWindowSeconds == 0:
		text = "off, with " + itemsText(s.TrashItems) + " left"
	}
	if s.TrashItems > 0 && s.Paused {
		text += "; none expires during the pause"
	}
	return text
}

func objectsText(objects, bytes uint64) string {
	return output.Plural(int(objects), "object") + ", " + output.Size(int64(bytes))
}

// checkComplete returns an error that names what a survey has left out, if anything.
func checkComplete(skipped []string) error {
	if len(skipped) == 0 {
		return nil
	}
	incomplete := fmt.Errorf("the figures are incomplete, because they leave out: %s", strings.Join(skipped, "; "))
	return exit.Advise(incomplete, "wpd verify shows damaged objects")
}
