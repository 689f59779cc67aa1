package logconfig

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/wal/api"
)

// compactionFlags are the flags for compaction by key.
type compactionFlags struct {
	enabled                      bool
	tombstoneAge, minLag, maxLag cmdline.Duration
	dirtyRatio                   ratioFlag
}

func (f *compactionFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&f.enabled, "compact", false, "keep only the last entry of each key; --compact=false stops that")
	flags.Var(&f.tombstoneAge, "tombstone-age", "with --compact: how long a tombstone stays after its first cleaning (1d unless set)")
	flags.Var(&f.minLag, "compact-min-lag", "with --compact: clean no entry that is younger than this")
	flags.Var(&f.maxLag, "compact-max-lag", "with --compact: clean once an uncleaned entry is this old (0: no limit)")
	flags.Var(&f.dirtyRatio, "compact-dirty-ratio", "with --compact: clean once this share of the bytes is uncleaned, from 0 to 1 (0.5 unless set)")
}

func compactionGiven(cmd *cobra.Command) bool {
	return slices.ContainsFunc([]string{"compact", "tombstone-age", "compact-min-lag", "compact-max-lag", "compact-dirty-ratio"}, cmd.Flags().Changed)
}

func (f *compactionFlags) apply(cmd *cobra.Command, c *wpd.Compaction) {
	given := cmd.Flags().Changed
	if given("compact") {
		c.Enabled = f.enabled
	}
	if given("tombstone-age") {
		c.TombstoneAge = max(time.Duration(f.tombstoneAge), api.TombstoneAgeMin)
	}
	if given("compact-min-lag") {
		c.MinLag = time.Duration(f.minLag)
	}
	if given("compact-max-lag") {
		c.MaxLag = time.Duration(f.maxLag)
	}
	if given("compact-dirty-ratio") {
		c.DirtyRatio = max(float64(f.dirtyRatio), api.DirtyRatioMin)
	}
}

// EchoCompaction spells out on stderr what the flags for compaction have led to. For undoable, see EchoRetention.
func EchoCompaction(cmd *cobra.Command, log string, c wpd.LogConfig, undoable bool) {
	switch w := cmd.ErrOrStderr(); {
	case !compactionGiven(cmd):
	case c.Compaction.Enabled:
		fmt.Fprintf(w, "compaction: entries of %s that a later one with the same key replaces will be removed%s\n", log, permanently(undoable))
		if c.RetentionAge != 0 || c.RetentionBytes != 0 {
			fmt.Fprintln(w, "warning: the retention limit applies too, and trims even the last value of a key")
		}
	case !cmd.Flags().Changed("compact"):
		fmt.Fprintf(w, "warning: %s is not compacted, so the settings of compaction have no effect without --compact\n", log)
	}
}

// ratioFlag is a pflag.Value from 0 to 1.
type ratioFlag float64

func (*ratioFlag) Type() string { return "ratio" }

func (f *ratioFlag) String() string { return strconv.FormatFloat(float64(*f), 'g', -1, 64) }

func (f *ratioFlag) Set(text string) error {
	v, err := strconv.ParseFloat(text, 64)
	if err != nil || !(v >= 0 && v <= 1) {
		return errors.New("want a number from 0 to 1, such as 0.25")
	}
	*f = ratioFlag(v)
	return nil
}
