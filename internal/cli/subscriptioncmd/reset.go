package subscriptioncmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/wal/api"
)

// resetCommand is one wpd subscription reset.
type resetCommand struct {
	cmd        *cobra.Command
	definition cmdline.SubscriptionFlags
	request    api.SubscriptionReset
	place      *cmdline.Place // in a log, which must resolve it; nil: request.Start is final
}

func newResetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reset LOG NAME [POSITION]",
		Short: "Retry a subscription's failed entries now, or change, move or create it",
		Long: `Without POSITION, the subscription stays where it is, and its failed entries are tried again
at once. --max-attempts with --dead-letters, or --no-dead-letters, changes its limit of attempts.

With POSITION, it forgets what is done, ends all leases, and delivers the entries from there on.
It is created if it does not exist. Only then can --order change. POSITION is earliest or tail.
For a log, it may also be an LSN, a time, or, after --, -N (the last N entries) or -5m (that
long ago). For a prefix, it may be a position that wpd read --prefix has printed.

-o json prints the changed subscription.`,
		Example: `  wpd subscription reset orders billing
  wpd subscription reset orders billing -- -1h
  wpd subscription reset --prefix job/ workers earliest --order none
  wpd subscription reset --prefix job/ workers --max-attempts 5 --dead-letters failed-jobs`,
	}
	r := &resetCommand{cmd: cmd}
	r.definition.Add(cmd, "")
	cmd.Flags().BoolVar(&r.request.NoDeadLetters, "no-dead-letters", false, "remove the limit of attempts, so that an entry is tried until it is done")
	return action{parse: r.parse, run: r.run}.attach(cmd)
}

func (r *resetCommand) parse(position []string) (err error) {
	if r.request.Config, err = r.definition.Config(r.cmd); err != nil {
		return err
	}
	switch {
	case r.request.NoDeadLetters && r.request.Config.DeadLetters != "":
		return errors.New("--no-dead-letters and --dead-letters exclude each other")
	case len(position) == 0:
		return nil
	case r.cmd.Flags().Changed("prefix"):
		if r.request.Start, err = syntax.ParsePrefixStart(position[0]); err != nil {
			return fmt.Errorf("the position is %q; %w", position[0], err)
		}
		return nil
	}
	place, err := cmdline.ParsePlace(position[0], time.Now())
	if err != nil {
		return fmt.Errorf("the position is %q; %w", position[0], syntax.ErrStartSyntax)
	}
	r.place = &place
	return nil
}

func (r *resetCommand) run(ctx context.Context, t target) (err error) {
	request := r.request
	request.Ref = t.ref
	if r.place != nil {
		if request.Start, err = r.place.SubscriptionStart(ctx, t.log); err != nil {
			return err
		}
	}
	if request.Start == "" { // a misspelt name must not create a subscription
		existing, err := t.client.Service().Subscription(ctx, t.ref)
		if errors.Is(err, wpd.ErrNotFound) {
			return exit.Advise(err, "wpd subscription list shows what is there; with a position such as earliest, this command creates it")
		} else if err != nil {
			return err
		}
		request.Ref.ID = existing.Ref.ID
	}
	s, err := t.client.Service().ResetSubscription(ctx, request)
	if err != nil {
		return err
	}
	if output.WantsObjects(r.cmd) {
		return output.Object(r.cmd, jsonlines.SubscriptionOf(s))
	}
	_, err = fmt.Fprintf(r.cmd.ErrOrStderr(), "%v %s; order: %v; attempts: %s\n", t.ref, effect(request), s.Config.Order, attemptsText(s.Config))
	return err
}

// effect says what a reset has done to the position.
func effect(r api.SubscriptionReset) string {
	switch {
	case r.Start == "":
		return "tries its failed entries again now"
	case r.Start == api.PrefixEarliest:
		return "starts at the earliest entry"
	case r.Start == api.PrefixTail:
		return "starts at the tail"
	case r.Ref.Prefix != "":
		return "starts at that position"
	}
	return "starts at LSN " + r.Start
}
