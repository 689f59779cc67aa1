package readcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/wal/api"
)

const readSubscriptionLong = `With --subscription, the command is one of any number of workers that share the entries of LOG
or of --prefix. The first worker creates the subscription, at --from. That is earliest by
default, also with --follow. An entry is done once it is written to stdout, and on Linux once
it has left a pipe. After a crash, entries may come again. By default, a log's entries keep
their order only within a key, and those without a key have none; --order log keeps all in order.

A worker with --exec runs the command once for each entry, up to --concurrency at a time. Its
stdin has the entry in --format; a line does not begin with the log's name. Its environment has
SUBSCRIPTION_NAME, SUBSCRIPTION_LOG, SUBSCRIPTION_LSN and SUBSCRIPTION_ATTEMPT (from 1). If it
fails, the worker goes on, and the entry is tried again after a growing delay. The exit status
and the last line of its stderr are kept as the error, which wpd subscription show prints. The
command starts once its input is whole, so a large value needs room in $TMPDIR.

Without --follow, a worker ends when nothing can be delivered. The exit code is 1 if entries have
failed and are not done, or if the subscription waits, as for an open transaction. An interrupt
or SIGTERM lets running commands finish; a second one kills them.

`

// concurrencyMax bounds the child processes of a worker.
const concurrencyMax = 1024

// subscriptionFlags are the flags of wpd read that are about a subscription.
type subscriptionFlags struct {
	name        string
	concurrency int
	lease       time.Duration
	definition  cmdline.SubscriptionFlags
}

const (
	takesAllEntries = "a subscription delivers every entry"
	hasNoEnd        = "a worker ends when nothing can be delivered, or with --follow at a signal"
	alwaysCurrent   = "the subscription's coordinator reads the entries, and it waits for all that are acknowledged"
)

// notWithSubscription has the flags that a worker cannot honour, with the reason.
var notWithSubscription = []struct{ flag, why string }{
	{"cursor", "a subscription keeps its own position"},
	{"where", takesAllEntries + "; let the command of --exec pass over the others"},
	{"count", takesAllEntries + "; wpd subscription show prints its backlog"},
	{"limit", hasNoEnd},
	{"to", hasNoEnd},
	{"until", hasNoEnd},
	{"backward", "a subscription moves only forwards"},
	{"batch", "the command runs once for each entry; --concurrency runs several at a time"},
	{"skip-lost", "lost entries stay stuck until wpd subscription skip gives them up"},
	{"linearizable", alwaysCurrent},
	{"max-lag", alwaysCurrent},
	{"strict", alwaysCurrent},
	{"at", "a subscription needs a server or --data-dir, and cannot read a backup copy"},
}

func (s *subscriptionFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.name, "subscription", "", "share the entries with the other workers of this subscription")
	f.IntVar(&s.concurrency, "concurrency", 1, "with --subscription and --exec: how many commands run at a time")
	f.DurationVar(&s.lease, "lease", api.DefaultLease, "with --subscription: how long the entries of a worker that has died wait for another")
	s.definition.Add(cmd, "with --subscription: ")
	f.Lookup("exec").Usage = "with --cursor or --subscription: pass entries to this shell command; they are done once it has succeeded"
}

// check refuses the flags that need --subscription if it is missing, and otherwise those that do not go with it.
func (s *subscriptionFlags) check(cmd *cobra.Command) error {
	f := cmd.Flags()
	if !f.Changed("subscription") {
		for _, flag := range []string{"concurrency", "lease", "order", "max-attempts", "dead-letters"} {
			if f.Changed(flag) {
				return fmt.Errorf("--%s needs --subscription", flag)
			}
		}
		return nil
	}
	for _, not := range notWithSubscription {
		if f.Changed(not.flag) {
			return fmt.Errorf("--%s does not work with --subscription: %s", not.flag, not.why)
		}
	}
	switch {
	case s.name == "":
		return errors.New("--subscription is empty; want the name of a subscription")
	case connect.OfflineURL(cmd) != "":
		return errors.New("--subscription needs a server or --data-dir: a read from the bucket alone writes nothing")
	case s.concurrency < 1 || s.concurrency > concurrencyMax:
		return fmt.Errorf("--concurrency is %d; want a number from 1 to %d", s.concurrency, concurrencyMax)
	case s.concurrency > 1 && !f.Changed("exec"):
		return errors.New("--concurrency needs --exec: stdout takes one entry at a time")
	case s.lease < api.LeaseMin || s.lease > api.LeaseMax:
		return fmt.Errorf("--lease is %v; want a time from %v to %v", s.lease, api.LeaseMin, api.LeaseMax)
	}
	return nil
}

// parseWorker is parse for a worker. The start of a log's subscription is still missing, because it may need the log.
func (c *readCommand) parseWorker(cmd *cobra.Command) (*worker, error) {
	config, err := c.subscription.definition.Config(cmd)
	if err != nil {
		return nil, err
	}
	w := &worker{
		ref:  api.SubscriptionRef{Name: c.subscription.name, Prefix: c.prefix},
		exec: c.cursor.Exec,
		work: wpd.WorkOptions{
			Concurrency: c.subscription.concurrency,
			Order:       config.Order,
			MaxAttempts: int(config.MaxAttempts),
			DeadLetters: config.DeadLetters,
			Lease:       c.subscription.lease,
			UntilIdle:   !c.follow,
		},
	}
	rest := *c
	if cmd.Flags().Changed("prefix") {
		if err := cmdline.CheckSubscriptionPrefix(c.prefix); err != nil {
			return nil, err
		}
		if w.work.Start, err = syntax.ParsePrefixStart(c.from); err != nil {
			return nil, fmt.Errorf("--from is %q; %w", c.from, err)
		}
		rest.from = "earliest" // parse knows only the starts of a log
	}
	if w.options, err = rest.parse(cmd, time.Now()); err != nil {
		return nil, err
	}
	if cmd.Flags().Changed("exec") {
		return w, checkCommand(w.exec)
	}
	return w, nil
}

func (c *readCommand) runWorker(cmd *cobra.Command) error {
	w, err := c.parseWorker(cmd)
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	cmdline.SayZone(cmd, "from")
	return connect.WithClient(cmd, func(ctx context.Context, client *wpd.Client) error {
		w.client = client
		if w.ref.Prefix != "" {
			return w.run(ctx, wpd.OfPrefix(w.ref.Prefix))
		}
		log, err := lookup.Partition(ctx, cmd, client, w.options.Name)
		if err != nil {
			return err
		}
		w.ref.Log = log.Name()
		if w.work.Start, err = w.options.From.SubscriptionStart(ctx, log); err != nil {
			return err
		}
		return w.run(ctx, wpd.OfLog(w.ref.Log))
	})
}
