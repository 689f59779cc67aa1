package cmdline

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/frontend/syntax"
)

const day = 24 * time.Hour

// ParseDuration is syntax.ParseDuration.
func ParseDuration(s string) (time.Duration, error) { return syntax.ParseDuration(s) }

// Duration is a flag's duration, in the syntax of ParseDuration. It is not negative.
type Duration time.Duration

// Set implements pflag.Value.
func (d *Duration) Set(s string) error {
	v, err := ParseDuration(s)
	switch {
	case err != nil:
		return err
	case v < 0:
		return fmt.Errorf("%s is negative", s)
	}
	*d = Duration(v)
	return nil
}

// String implements pflag.Value. It gives whole days, and leaves out zero parts at the end: 7d, 1d12h.
func (d *Duration) String() string {
	days, rest := time.Duration(*d)/day, time.Duration(*d)%day
	s := rest.String()
	if rest%time.Minute == 0 {
		s = strings.TrimSuffix(s, "0s")
	}
	if rest%time.Hour == 0 {
		s = strings.TrimSuffix(s, "0m")
	}
	switch {
	case days > 0:
		return strconv.FormatInt(int64(days), 10) + "d" + s
	case s == "":
		return "0"
	}
	return s
}

// Type implements pflag.Value.
func (d *Duration) Type() string { return "time" }
