package cmdline

import (
	"errors"
	"fmt"
	"math"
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

// ParseExpires returns the lifetime that --expires asks for. A date alone is the start of that day.
func ParseExpires(s string, now time.Time) (time.Duration, error) {
	if s == "never" {
		return 0, nil
	}
	d, err := ParseDuration(s)
	if err != nil {
		t, err := ParseTime(s, now)
		if errors.Is(err, syntax.ErrTimeSyntax) {
			err = errors.New("want a duration such as 12h or 30d, or a time such as 2030-01-31 or 2030-01-31T15:04:05Z")
		}
		if err != nil {
			return 0, fmt.Errorf("--expires is %q; %w", s, err)
		}
		if d = t.Sub(now); d == math.MaxInt64 {
			return 0, fmt.Errorf("--expires %s is more than 292 years away; for a token that never expires, give never, or leave it out when you create one", s)
		}
	} else if d == 0 {
		return 0, errors.New("--expires is 0; for a token that never expires, give never, or leave it out when you create one")
	}
	if d <= 0 {
		return 0, fmt.Errorf("--expires %s lies in the past", s)
	}
	return d, nil
}
