package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
)

// place says where a read starts.
type place struct {
	kind placeKind
	n    uint64 // the LSN, or the number of entries
	time time.Time
}

type placeKind int

const (
	placeEarliest placeKind = iota
	placeTail
	placeLSN  // n, at least 1
	placeLast // n entries before the tail, n at least 1
	placeTime
)

const placeWanted = "want earliest, tail, an LSN (the first is 1), -N for the last N entries, or " + cmdline.TimeForms

// parsePlace reads the value of --from.
func parsePlace(s string, now time.Time) (place, error) {
	wrong := fmt.Errorf("--from is %q; %s", s, placeWanted)
	switch strings.ToLower(s) {
	case "earliest":
		return place{kind: placeEarliest}, nil
	case "tail", "latest":
		return place{kind: placeTail}, nil
	}
	digits, last := strings.CutPrefix(s, "-")
	if strings.Trim(digits, "0123456789") == "" {
		n, err := strconv.ParseUint(digits, 10, 64)
		switch {
		case err != nil || n == 0:
			return place{}, wrong
		case last:
			return place{kind: placeLast, n: n}, nil
		}
		return place{kind: placeLSN, n: n}, nil
	}
	t, err := parseTime(s, now)
	if errors.Is(err, cmdline.ErrTimeSyntax) {
		return place{}, wrong
	} else if err != nil {
		return place{}, fmt.Errorf("--from is %q; %w", s, err)
	}
	return place{kind: placeTime, time: t}, nil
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
