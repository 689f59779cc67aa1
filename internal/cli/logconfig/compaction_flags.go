package logconfig

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
)

func compactionGiven(cmd *cobra.Command) bool {
	return slices.ContainsFunc([]string{"compact", "tombstone-age", "compact-min-lag", "compact-max-lag", "compact-dirty-ratio"}, cmd.Flags().Changed)
}

// EchoCompaction spells out on stderr what the flags for compaction have led to. For final, see EchoRetention.
func EchoCompaction(cmd *cobra.Command, log string, c wpd.LogConfig, final bool) {
	switch w := cmd.ErrOrStderr(); {
	case !compactionGiven(cmd):
	case c.Compaction.Enabled:
		fmt.Fprintf(w, "compaction: entries of %s that a later one with the same key replaces will be removed%s\n", log, permanently(final))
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
