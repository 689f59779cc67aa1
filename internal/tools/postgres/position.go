package postgres

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd"
)

// Position is a byte position in PostgreSQL's WAL. Its text form is PostgreSQL's, such as 0/16B3748.
type Position uint64

// ParsePosition reads the text form.
func ParsePosition(s string) (Position, error) {
	upper, lower, _ := strings.Cut(s, "/")
	high, errHigh := strconv.ParseUint(upper, 16, 32)
	low, errLow := strconv.ParseUint(lower, 16, 32)
	if errHigh != nil || errLow != nil {
		return 0, fmt.Errorf("%q is no WAL position; want one such as 0/16B3748", s)
	}
	return Position(high<<32 | low), nil
}

func (p Position) String() string { return fmt.Sprintf("%X/%X", uint32(p>>32), uint32(p)) }

func (p Position) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

func (p *Position) UnmarshalText(text []byte) (err error) {
	*p, err = ParsePosition(string(text))
	return err
}

// segmentStart returns the start of the segment that holds p.
func (p Position) segmentStart(size Position) Position { return p - p%size }

// walFile matches the names that PostgreSQL asks for: a timeline, and then a segment or ".history".
var walFile = regexp.MustCompile(`^([0-9A-F]{8})(?:([0-9A-F]{8})([0-9A-F]{8})|\.history)$`)

// fileName is a parsed name of a segment or a history file.
type fileName struct {
	timeline  uint32
	history   bool
	high, low uint32 // the upper half of the segment's position, and its number within that half
}

func parseFileName(name string) (fileName, error) {
	m := walFile.FindStringSubmatch(name)
	if m == nil {
		return fileName{}, refuse(wpd.ErrInvalid, "", "%q is no WAL file; want a name such as 000000010000000000000003 or 00000002.history", name)
	}
	hex := func(s string) uint32 {
		n, _ := strconv.ParseUint(s, 16, 32) // the pattern has checked it; empty gives 0
		return uint32(n)
	}
	return fileName{timeline: hex(m[1]), history: m[2] == "", high: hex(m[2]), low: hex(m[3])}, nil
}

func segmentName(timeline uint32, p, size Position) string {
	return fmt.Sprintf("%08X%08X%08X", timeline, uint32(p>>32), uint32(Position(uint32(p))/size))
}

// ancestor is a line of a history file: a timeline, and the position at which the next one left it.
type ancestor struct {
	timeline uint32
	end      Position
}

// parseHistory returns the ancestors in a history file, oldest first.
//
// After a recovery that stopped early, PostgreSQL lists the timeline that it was heading for as the parent,
// with a position from before that timeline began. Such timelines were never reached, and are left out.
func parseHistory(history []byte) ([]ancestor, error) {
	var all []ancestor
	for line := range strings.Lines(string(history)) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		timeline, err := strconv.ParseUint(fields[0], 10, 32)
		if err != nil || len(fields) < 2 {
			return nil, fmt.Errorf("the line %q of a timeline's history does not begin with a timeline and a position", line)
		}
		end, err := ParsePosition(fields[1])
		if err != nil {
			return nil, fmt.Errorf("a timeline's history: %w", err)
		}
		next := ancestor{uint32(timeline), end}
		for len(all) > 0 && all[len(all)-1].end >= end {
			next.timeline, all = all[len(all)-1].timeline, all[:len(all)-1]
		}
		all = append(all, next)
	}
	return all, nil
}
