package syntax

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// Start says where a read starts.
type Start struct {
	From api.From
	N    uint64 // the LSN, or the number of entries before the tail; at least 1
	Time time.Time
}

// ErrStartSyntax is the error of ParseStart for a text that has none of its forms.
var ErrStartSyntax = errors.New("want earliest, tail, an LSN (the first is 1), -N for the last N entries, or " + TimeForms)

// ParseStart reads the value of --from.
func ParseStart(s string, now time.Time) (Start, error) {
	switch strings.ToLower(s) {
	case "earliest":
		return Start{From: api.FromEarliest}, nil
	case "tail", "latest":
		return Start{From: api.FromTail}, nil
	}
	digits, last := strings.CutPrefix(s, "-")
	if strings.Trim(digits, "0123456789") == "" {
		n, err := strconv.ParseUint(digits, 10, 64)
		switch {
		case err != nil || n == 0:
			return Start{}, ErrStartSyntax
		case last:
			return Start{From: api.FromLast, N: n}, nil
		}
		return Start{From: api.FromLSN, N: n}, nil
	}
	t, err := ParseTime(s, now)
	if errors.Is(err, ErrTimeSyntax) {
		err = ErrStartSyntax
	}
	return Start{From: api.FromTime, Time: t}, err
}
