package cmdline

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/api"
)

// SubscriptionFlags are the flags that define a subscription.
type SubscriptionFlags struct {
	order       string
	maxAttempts uint32
	deadLetters string
}

// Add adds the flags to cmd. when begins the help of each.
func (s *SubscriptionFlags) Add(cmd *cobra.Command, when string) {
	f := cmd.Flags()
	f.StringVar(&s.order, "order", "", when+"which entries wait for each other: log, key or none (default for a new one: key for a log, log for a prefix)")
	f.Uint32Var(&s.maxAttempts, "max-attempts", 0, when+"move an entry to --dead-letters after this many failed attempts")
	f.StringVar(&s.deadLetters, "dead-letters", "", when+"the log for entries that have used up --max-attempts; it is created if it is missing")
	CompleteValues(cmd, "order", "log", "key", "none")
}

// Config returns what the flags say. Flags that were not given leave their fields zero.
func (s *SubscriptionFlags) Config(cmd *cobra.Command) (api.SubscriptionConfig, error) {
	f := cmd.Flags()
	order, err := api.ParseOrder(s.order)
	if err != nil || f.Changed("order") && order == api.OrderDefault {
		return api.SubscriptionConfig{}, fmt.Errorf("--order is %q; want log, key or none", s.order)
	}
	limited := f.Changed("max-attempts") || f.Changed("dead-letters")
	if limited && (s.maxAttempts == 0 || s.deadLetters == "") {
		return api.SubscriptionConfig{}, errors.New("--max-attempts and --dead-letters go together; want a number from 1, and the name of a log")
	}
	return api.SubscriptionConfig{Order: order, MaxAttempts: s.maxAttempts, DeadLetters: s.deadLetters}, nil
}

// CheckSubscriptionPrefix checks the value of --prefix. Unlike a read, a subscription cannot cover all logs.
func CheckSubscriptionPrefix(prefix string) error {
	if prefix == "" {
		return errors.New("--prefix is empty; a subscription needs the text that the names of its logs begin with")
	}
	return api.CheckPrefix(prefix)
}

// SubscriptionStart returns the place as the start of a subscription of a log.
func (p Place) SubscriptionStart(ctx context.Context, log *wpd.Log) (string, error) {
	switch p.Kind {
	case PlaceEarliest:
		return api.PrefixEarliest, nil
	case PlaceTail:
		return api.PrefixTail, nil
	}
	lsn, err := p.LSNIn(ctx, log)
	return strconv.FormatUint(uint64(lsn), 10), err
}

// SubscriptionCommand returns the command line of a subcommand of wpd subscription, for advice.
func SubscriptionCommand(subcommand string, ref api.SubscriptionRef, more ...string) string {
	words := []string{"wpd", "subscription", subcommand, ref.Log, ref.Name}
	if ref.Prefix != "" {
		words = []string{"wpd", "subscription", subcommand, "--prefix", ref.Prefix, ref.Name}
	}
	return output.ShellWords(append(words, more...)...)
}
