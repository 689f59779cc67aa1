package cmdline

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/wal/api"
)

// Place says where a read starts.
type Place struct {
	Kind api.From
	N    uint64 // the LSN, or the number of entries
	Time time.Time

	TombstonesFrom wpd.LSN         // see wpd.Resume
	History        api.HistoryMark // of an LSN that a read has printed
}

const (
	PlaceEarliest = api.FromEarliest
	PlaceTail     = api.FromTail
	PlaceLSN      = api.FromLSN  // n, at least 1
	PlaceLast     = api.FromLast // n entries before the tail, n at least 1
	PlaceTime     = api.FromTime
)

// ParsePlace reads the value of --from.
func ParsePlace(s string, now time.Time) (Place, error) {
	rest, history := cutHistory(s)
	rest, tombstonesFrom := CutTombstonesFrom(rest)
	start, err := syntax.ParseStart(rest, now)
	if err != nil {
		return Place{}, fmt.Errorf("--from is %q; %w", s, err)
	}
	return Place{start.From, start.N, start.Time, tombstonesFrom, history}, nil
}

// cutHistory splits an LSN such as 17h6a1b2c3 or 17t500h6a1b2c3, which an interrupted read has printed.
// It returns any other text unchanged.
func cutHistory(s string) (rest string, history api.HistoryMark) {
	digits := s[:len(s)-len(strings.TrimLeft(s, "0123456789"))]
	lsn, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return s, history
	}
	return api.CutHistory(s, wpd.LSN(lsn))
}

// CutTombstonesFrom splits an LSN or offset such as 17t500, which an interrupted first read of a compacted log has printed.
// It returns any other text unchanged.
func CutTombstonesFrom(s string) (rest string, tombstonesFrom wpd.LSN) {
	rest, ending, _ := strings.Cut(s, "t")
	_, errRest := strconv.ParseUint(rest, 10, 64)
	lsn, errEnding := strconv.ParseUint(ending, 10, 64)
	if errRest != nil || errEnding != nil {
		return s, 0
	}
	return rest, wpd.LSN(lsn)
}

// ParseLSNOrTime reads a flag that takes an LSN, written like any other number, or a time that has passed.
func ParseLSNOrTime(flag, s string, now time.Time) (Place, error) {
	const wanted = "want an LSN (the first LSN is 1), or " + syntax.TimeForms
	if digits, err := WholeNumber(s); err == nil {
		n, err := strconv.ParseUint(digits, 10, 64)
		if err != nil || n == 0 {
			return Place{}, fmt.Errorf("--%s is %s; %s", flag, s, wanted)
		}
		return Place{Kind: PlaceLSN, N: n}, nil
	}
	switch t, err := ParseTime(s, now); {
	case errors.Is(err, syntax.ErrTimeSyntax):
		return Place{}, fmt.Errorf("--%s is %q; %s", flag, s, wanted)
	case err != nil:
		return Place{}, fmt.Errorf("--%s is %q; %w", flag, s, err)
	case t.After(now):
		return Place{}, fmt.Errorf("--%s %s lies in the future; want a time that has passed", flag, s)
	default:
		return Place{Kind: PlaceTime, Time: t}, nil
	}
}

// LSNIn returns the LSN of a place other than earliest and tail. A time stands for the first entry left
// that was appended then or later, or for the tail.
func (p Place) LSNIn(ctx context.Context, log *wpd.Log) (wpd.LSN, error) {
	if p.Kind != PlaceTime && p.Kind != PlaceLast {
		return wpd.LSN(p.N), nil
	}
	r, err := log.Reader(ctx, p.Position(), wpd.Linearizable(), wpd.AllowIncomplete())
	if err != nil {
		return 0, err
	}
	return r.Position(), r.Close()
}

// Position is the place in terms of package wpd.
func (p Place) Position() wpd.Position {
	switch p.Kind {
	case PlaceTail:
		return wpd.Tail
	case PlaceLSN:
		return wpd.Resume(wpd.LSN(p.N), p.TombstonesFrom)
	case PlaceLast:
		return wpd.Last(p.N)
	case PlaceTime:
		return wpd.At(p.Time)
	}
	return wpd.Earliest
}

// LinearizableUsage is the help of --linearizable for a command that shows tails.
const LinearizableUsage = "fail, after the output, if a tail is not confirmed; --linearizable=false accepts what the node knows"
