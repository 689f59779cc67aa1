package main

import (
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
)

// logConfigFlags are the flags for what can be set per log.
type logConfigFlags struct {
	entryBytesMax  cmdline.ByteSize
	dedicated      bool
	zone           string
	retentionAge   cmdline.Duration
	retentionBytes cmdline.ByteSize
	durability     durabilityFlag
}

func addLogConfigFlags(cmd *cobra.Command) *logConfigFlags {
	f := &logConfigFlags{}
	flags := cmd.Flags()
	flags.Var(&f.entryBytesMax, "entry-bytes-max", "maximum size of an entry including its headers, up to 8MiB (0: 1MiB)")
	flags.BoolVar(&f.dedicated, "dedicated", false, "give a busy log its own chain, so that it shares no objects with other logs and never waits for them")
	flags.StringVar(&f.zone, "zone", "", "preferred zone of the log's writer (\"\": any)")
	flags.Var(&f.retentionAge, "retention-age", "trim entries older than this, for example 12h, 7d or 2w (0: no limit)")
	flags.Var(&f.retentionBytes, "retention-bytes", "trim the oldest entries beyond this stored size, for example 10GiB (0: no limit)")
	flags.Var(&f.durability, "durability", "acknowledge appends from the bucket, or sooner from the nodes' journals: bucket or journal")
	_ = cmd.RegisterFlagCompletionFunc("durability", cobra.FixedCompletions([]string{"bucket", "journal"}, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	return f
}

// given says whether any of the flags was.
func (f *logConfigFlags) given(cmd *cobra.Command) bool {
	return slices.ContainsFunc([]string{"entry-bytes-max", "dedicated", "zone", "retention-age", "retention-bytes", "durability"}, cmd.Flags().Changed)
}

// check refuses what no log can have.
func (f *logConfigFlags) check() error {
	if f.entryBytesMax > fragment.EntryBytesMax {
		return &wpd.LimitError{What: "--entry-bytes-max", Limit: fragment.EntryBytesMax, Value: uint64(f.entryBytesMax)}
	}
	return nil
}

// apply changes a configuration by the flags that were given.
func (f *logConfigFlags) apply(cmd *cobra.Command, c *wpd.LogConfig) {
	if cmd.Flags().Changed("entry-bytes-max") {
		c.EntryBytesMax = uint32(f.entryBytesMax)
	}
	if cmd.Flags().Changed("dedicated") {
		c.Dedicated = f.dedicated
	}
	if cmd.Flags().Changed("zone") {
		c.Zone = f.zone
	}
	if cmd.Flags().Changed("retention-age") {
		c.RetentionAge = time.Duration(f.retentionAge)
	}
	if cmd.Flags().Changed("retention-bytes") {
		c.RetentionBytes = uint64(f.retentionBytes)
	}
	if cmd.Flags().Changed("durability") {
		c.Durability = f.durability.Durability
	}
}

// durabilityFlag is a pflag.Value.
type durabilityFlag struct{ wpd.Durability }

func (*durabilityFlag) Type() string { return "word" }

func (f *durabilityFlag) Set(name string) (err error) {
	if f.Durability, err = wpd.ParseDurability(name); err != nil {
		return errors.New("want bucket or journal")
	}
	return nil
}
