package cmdline

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/frontend/syntax"
)

// TimeForms lists what ParseTime takes, for help.
const TimeForms = syntax.TimeForms

// ParseTime reads the value of a flag that takes a time. The command then calls SayZone.
func ParseTime(s string, now time.Time) (time.Time, error) { return syntax.ParseTime(s, now) }

// SayZone tells on stderr how the flags were read that hold a time without a zone.
func SayZone(cmd *cobra.Command, flags ...string) {
	for _, flag := range flags {
		s, _ := cmd.Flags().GetString(flag) // empty if cmd lacks the flag
		if !syntax.LacksZone(s) {
			continue
		}
		if t, err := ParseTime(s, time.Now()); err == nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "--%s %s is read in the local time zone, %s: %s\n", flag, s, t.Format("MST"), t.Format(time.RFC3339Nano))
		}
	}
}
