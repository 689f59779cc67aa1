// Package warn tells the user what a command is about to release, asks at a terminal, and serves --dry-run.
//
// The figures are the node's preview of the very request that the command will send. Except in a dry run, a
// preview that fails only makes them unknown: a script goes on.
package warn

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/service/preview"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// How long a command waits for its preview. A user waits for the figures, and a script only for the change.
const (
	userPatience   = 25 * time.Second
	scriptPatience = 5 * time.Second
)

// AddFlags adds --dry-run and --yes.
func AddFlags(cmd *cobra.Command) {
	AddDryRunFlag(cmd)
	cmdline.AddYesFlag(cmd)
}

// AddDryRunFlag is AddFlags for a command that never asks.
func AddDryRunFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("dry-run", false, "say what would go, or fail as the command would, and change nothing")
}

// DryRun reports whether --dry-run was given.
func DryRun(cmd *cobra.Command) bool {
	dry, _ := cmd.Flags().GetBool("dry-run") // false if the command has no such flag
	return dry
}

// Target is the log or topic that a command changes.
type Target struct {
	Name  string // as a log's
	Topic bool
}

// Preview is what is known of a change before it is made.
type Preview struct {
	cmd     *cobra.Command
	target  Target
	request *logv1.PreviewChangeRequest
	answer  *logv1.PreviewChangeResponse // nil after a failure
	failure error                        // of the preview itself

	subscriptions    []unreadBy // that are behind
	subscriptionsErr error      // why some may be missing
}

// Ask gets the preview of a request.
func Ask(ctx context.Context, cmd *cobra.Command, a *client.Admin, target Target, r *logv1.PreviewChangeRequest) *Preview {
	ctx, cancel := context.WithTimeout(ctx, patience(ctx, cmd))
	defer cancel()
	p := &Preview{cmd: cmd, target: target, request: r}
	p.answer, p.failure = a.PreviewChange(ctx, r)
	return p
}

// Nothing is the preview of a change that is known to release nothing.
func Nothing(cmd *cobra.Command, target Target) *Preview {
	return &Preview{cmd: cmd, target: target, answer: &logv1.PreviewChangeResponse{Entries: new(uint64(0)), Bytes: new(uint64(0))}}
}

// patience leaves most of --timeout to the change itself.
func patience(ctx context.Context, cmd *cobra.Command) time.Duration {
	if DryRun(cmd) {
		return userPatience
	}
	wait := scriptPatience
	if cmdline.Asks(cmd) {
		wait = userPatience
	}
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/4)
	}
	return wait
}

// Tightens reports whether a new configuration keeps less than the old one.
func Tightens(before, after wpd.LogConfig) bool { return preview.Tightening(before, after) != nil }

// Err returns what the change would fail with, or why that is not known.
func (p *Preview) Err() error {
	if p.failure != nil {
		return fmt.Errorf("preview the change: %w", p.failure)
	}
	return rpc.FromError(p.answer.GetRefusal())
}

func (p *Preview) refused() bool { return p.answer.GetRefusal() != nil }

// releases reports whether entries go, or may go.
func (p *Preview) releases() bool { return !p.counted() || p.answer.GetEntries() > 0 }

func (p *Preview) counted() bool { return p.answer != nil && p.answer.Entries != nil }

// Confirm is cmdline.Confirm for a trim or a deletion. what says what it does, as in "this drops 3 entries".
func (p *Preview) Confirm(ctx context.Context, what, word string) error {
	yes, _ := p.cmd.Flags().GetBool("yes") // AddFlags has added it
	asks := cmdline.Asks(p.cmd)
	if asks && p.refused() {
		return p.Err()
	}
	if yes || asks {
		p.warn(p.details())
	}
	if asks {
		p.warn(p.undoOffer())
	}
	return cmdline.Confirm(ctx, p.cmd, sentence(p.headline(what)), word)
}

// ConfirmSettings warns of settings that release entries, and wants a confirmation only if it can ask.
func (p *Preview) ConfirmSettings(ctx context.Context, what string) error {
	asks := cmdline.Asks(p.cmd)
	switch {
	case p.refused() && asks:
		return p.Err()
	case p.refused(): // the command itself reports that, as it always has
	case !p.releases():
		p.warn(p.details())
	case asks:
		return p.Confirm(ctx, what, "yes")
	default:
		p.warn(append([]string{p.headline(what)}, p.details()...))
	}
	return nil
}

func (p *Preview) warn(lines []string) {
	for _, line := range lines {
		fmt.Fprintln(p.cmd.ErrOrStderr(), "warning:", line)
	}
}

// SayUndo says how to undo the change that was made, if it has released anything and the trash keeps that.
// It also says what the new item means for the log's space.
func (p *Preview) SayUndo() {
	if output.WantsObjects(p.cmd) {
		return
	}
	if p.Undoable() && (p.releases() || p.deletes()) {
		fmt.Fprintln(p.cmd.ErrOrStderr(), "undo:", p.undoText())
	}
	for _, line := range p.spaceLines() {
		fmt.Fprintln(p.cmd.ErrOrStderr(), "space:", line)
	}
}

// Undoable reports whether the trash is known to keep the log or topic as it is.
func (p *Preview) Undoable() bool { return p.undoWindow() > 0 }

// Final reports whether the trash is known not to keep the log or topic. After a failed preview, that is not known.
func (p *Preview) Final() bool { return p.Examined() && !p.Undoable() }

// Examined reports whether the node has said what the change does.
func (p *Preview) Examined() bool { return p.failure == nil && !p.refused() }

func (p *Preview) deletes() bool {
	return p.request.GetDeleteLog() != nil || p.request.GetDeleteTopic() != nil
}

func (p *Preview) erases() bool {
	return p.request.GetDeleteLog().GetErase() || p.request.GetDeleteTopic().GetErase()
}

func (p *Preview) undoWindow() time.Duration { return rpc.DurationFrom(p.answer.GetUndoMicros()) }
