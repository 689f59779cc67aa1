package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/wal/api"
)

// place says where a read starts.
type place struct {
	kind api.From
	n    uint64 // the LSN, or the number of entries
	time time.Time
}

const (
	placeEarliest = api.FromEarliest
	placeTail     = api.FromTail
	placeLSN      = api.FromLSN  // n, at least 1
	placeLast     = api.FromLast // n entries before the tail, n at least 1
	placeTime     = api.FromTime
)

var placeWanted = syntax.ErrStartSyntax.Error()

// parsePlace reads the value of --from.
func parsePlace(s string, now time.Time) (place, error) {
	start, err := syntax.ParseStart(s, now)
	if err != nil {
		return place{}, fmt.Errorf("--from is %q; %w", s, err)
	}
	return place{start.From, start.N, start.Time}, nil
}

// parseLSNOrTime reads a flag that takes an LSN, written like any other number, or a time that has passed.
func parseLSNOrTime(flag, s string, now time.Time) (place, error) {
	const wanted = "want an LSN (the first LSN is 1), or " + syntax.TimeForms
	if digits, err := cmdline.WholeNumber(s); err == nil {
		n, err := strconv.ParseUint(digits, 10, 64)
		if err != nil || n == 0 {
			return place{}, fmt.Errorf("--%s is %s; %s", flag, s, wanted)
		}
		return place{kind: placeLSN, n: n}, nil
	}
	switch t, err := parseTime(s, now); {
	case errors.Is(err, syntax.ErrTimeSyntax):
		return place{}, fmt.Errorf("--%s is %q; %s", flag, s, wanted)
	case err != nil:
		return place{}, fmt.Errorf("--%s is %q; %w", flag, s, err)
	case t.After(now):
		return place{}, fmt.Errorf("--%s %s lies in the future; want a time that has passed", flag, s)
	default:
		return place{kind: placeTime, time: t}, nil
	}
}

// lsnIn returns the LSN of what parseLSNOrTime has read. A time stands for the first entry left
// that was appended then or later, or for the tail.
func (p place) lsnIn(ctx context.Context, log *wpd.Log) (wpd.LSN, error) {
	if p.kind != placeTime {
		return wpd.LSN(p.n), nil
	}
	r, err := log.Reader(ctx, p.position(), wpd.Linearizable())
	if err != nil {
		return 0, err
	}
	return r.Position(), r.Close()
}

// parseTime reads the value of any flag that takes a time. The command then calls cmdline.SayZone.
func parseTime(s string, now time.Time) (time.Time, error) { return cmdline.ParseTime(s, now) }

// position is the place in terms of package wpd.
func (p place) position() wpd.Position {
	switch p.kind {
	case placeTail:
		return wpd.Tail
	case placeLSN:
		return wpd.From(wpd.LSN(p.n))
	case placeLast:
		return wpd.Last(p.n)
	case placeTime:
		return wpd.At(p.time)
	}
	return wpd.Earliest
}

// lsnFlag is a flag's LSN. It is always decimal, so 010 is ten. 0 means that it was not given.
type lsnFlag wpd.LSN

// Set implements pflag.Value.
func (f *lsnFlag) Set(s string) error {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil || n == 0 {
		return errors.New("want a decimal LSN; the first is 1")
	}
	*f = lsnFlag(n)
	return nil
}

// String implements pflag.Value.
func (f *lsnFlag) String() string { return strconv.FormatUint(uint64(*f), 10) }

// Type implements pflag.Value.
func (f *lsnFlag) Type() string { return "LSN" }
