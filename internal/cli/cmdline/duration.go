package cmdline

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

var daysOrWeeks = regexp.MustCompile(`[0-9.]+[dw]`)

// ParseDuration is time.ParseDuration with two more units: d (24 hours) and w (7 days).
func ParseDuration(s string) (time.Duration, error) {
	d, err := time.ParseDuration(daysOrWeeks.ReplaceAllStringFunc(s, func(part string) string {
		n, err := strconv.ParseFloat(part[:len(part)-1], 64)
		if err != nil {
			return part // time.ParseDuration refuses it
		}
		if strings.HasSuffix(part, "w") {
			n *= 7
		}
		return strconv.FormatFloat(n*24, 'f', -1, 64) + "h"
	}))
	if err != nil {
		return 0, fmt.Errorf("%q is no duration of up to 292 years; want for example 90s, 12h, 7d or 2w", s)
	}
	return d, nil
}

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
