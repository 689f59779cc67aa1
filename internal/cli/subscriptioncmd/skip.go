package subscriptioncmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/api"
)

// skipsAtOnce is how many calls --all has in flight, so that they share the coordinator's appends.
const skipsAtOnce = 64

// skipCommand is one wpd subscription skip.
type skipCommand struct {
	cmd *cobra.Command
	all bool
	log string // of the entry, under a prefix
	lsn wpd.LSN

	skipped atomic.Uint64
}

// skippedJSON is the result as -o json prints it.
type skippedJSON struct {
	Skipped uint64 `json:"skipped"`
}

func newSkipCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "skip LOG NAME [LSN]",
		Short: "Give up an entry of a subscription, or all its stuck entries",
		Long: `Count an entry as done although no worker has done it, so that the entries behind it are
delivered. It stays in its log, and does not become a dead letter. If it is trimmed or lost, the
rest of that range is skipped with it. With --prefix, --log names the entry's log.

--all skips the entries that are stuck now, after a confirmation. wpd subscription show lists
them. -o json prints how many were skipped.`,
		Example: `  wpd subscription skip orders billing 1042
  wpd subscription skip --prefix job/ workers 3 --log job/17
  wpd subscription skip --prefix job/ workers --all --yes`,
	}
	s := &skipCommand{cmd: cmd}
	cmd.Flags().BoolVar(&s.all, "all", false, "skip all stuck entries, instead of the one at LSN")
	cmd.Flags().StringVar(&s.log, "log", "", "with --prefix: the log of the entry")
	cmdline.AddYesFlag(cmd)
	return action{parse: s.parse, run: s.run}.attach(cmd)
}

func (s *skipCommand) parse(lsn []string) error {
	f := s.cmd.Flags()
	switch {
	case s.all && (len(lsn) > 0 || f.Changed("log")):
		return errors.New("--all takes neither an LSN nor --log")
	case s.all:
		return nil
	case len(lsn) == 0:
		return errors.New("want the LSN of the entry after the subscription's name, or --all")
	case f.Changed("prefix") && s.log == "":
		return errors.New("--log is missing; each log under a prefix has its own LSNs")
	case !f.Changed("prefix") && f.Changed("log"):
		return errors.New("--log needs --prefix")
	}
	n, err := strconv.ParseUint(lsn[0], 10, 64)
	if err != nil || n == 0 {
		return fmt.Errorf("the LSN is %q; want a decimal number from 1", lsn[0])
	}
	s.lsn = wpd.LSN(n)
	return nil
}

func (s *skipCommand) run(ctx context.Context, t target) error {
	skip := s.skipOne
	if s.all {
		skip = s.skipAll
	}
	before, err := t.client.Service().Subscription(ctx, t.ref)
	if err != nil {
		return err
	}
	err = skip(ctx, t)
	skipped := s.skipped.Load()
	// A call may skip a whole range of trimmed entries. If that cannot be counted, the calls are the best figure.
	if after, unknown := t.client.Service().Subscription(ctx, before.Ref); unknown == nil && after.Skipped > before.Skipped+skipped {
		skipped = after.Skipped - before.Skipped
	}
	switch {
	case err != nil && skipped > 0:
		return exit.WithCode(exit.Unknown, fmt.Errorf("skipped %s, then: %w", output.Entries(skipped), err))
	case err != nil:
		return err
	case output.WantsObjects(s.cmd):
		return output.Object(s.cmd, skippedJSON{skipped})
	}
	_, err = fmt.Fprintf(s.cmd.ErrOrStderr(), "skipped %s of %v\n", output.Entries(skipped), t.ref)
	return err
}

func (s *skipCommand) skipOne(ctx context.Context, t target) (err error) {
	log := t.log
	if log == nil {
		if log, err = lookup.Log(ctx, t.client, s.log); err != nil {
			return err
		}
	}
	err = t.client.Service().SkipEntry(ctx, t.ref, log.ID(), s.lsn)
	if errors.Is(err, wpd.ErrNotFound) {
		return exit.Advise(err, cmdline.SubscriptionCommand("show", t.ref)+" lists the stuck entries")
	} else if err != nil {
		return err
	}
	s.skipped.Add(1)
	return nil
}

// skipAll skips no more entries than the user has confirmed, because running workers may make new ones fail without end.
func (s *skipCommand) skipAll(ctx context.Context, t target) error {
	state, err := t.client.Service().Subscription(ctx, t.ref)
	if err != nil || state.Stuck == 0 {
		return err
	}
	what := fmt.Sprintf("This gives up %s of %v, which no worker has done", output.Entries(state.Stuck), t.ref)
	if err := cmdline.Confirm(ctx, s.cmd, what, "skip"); err != nil {
		return err
	}
	for left := state.Stuck; len(state.StuckEntries) > 0; {
		entries := state.StuckEntries[:min(uint64(len(state.StuckEntries)), left)]
		left -= uint64(len(entries))
		if err := s.skipEach(ctx, t, state.Ref, entries); err != nil || left == 0 {
			return err
		}
		if state, err = t.client.Service().Subscription(ctx, state.Ref); err != nil { // an answer has only the oldest
			return err
		}
	}
	return nil
}

func (s *skipCommand) skipEach(ctx context.Context, t target, ref api.SubscriptionRef, entries []api.StuckEntry) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(skipsAtOnce)
	for _, e := range entries {
		group.Go(func() error {
			err := t.client.Service().SkipEntry(ctx, ref, e.LogID, e.LSN)
			if errors.Is(err, wpd.ErrNotFound) { // a worker has done it since
				return nil
			} else if err != nil {
				return fmt.Errorf("skip LSN %d of log %s: %w", e.LSN, e.Log, err)
			}
			s.skipped.Add(1)
			return nil
		})
	}
	return group.Wait()
}
