package output

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Count is a number with commas: 1,234,567.
func Count[N int | int64 | uint64](n N) string {
	s := strconv.FormatInt(int64(n), 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Plural is a number and its noun: "1 kill", "2 kills".
func Plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return Count(n) + " " + noun
}

// Size is a number of bytes, to three digits, in powers of 1,024.
func Size(bytes int64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	v, u := float64(bytes), 0
	for v >= 1000 && u < len(units)-1 {
		v, u = v/1024, u+1
	}
	if u == 0 {
		return fmt.Sprintf("%d B", bytes)
	}
	return Digits(v) + " " + units[u]
}

// Digits is a number to three digits.
func Digits(v float64) string {
	switch {
	case v >= 99.95:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case v >= 9.995:
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return strconv.FormatFloat(v, 'f', 2, 64)
}

// Duration is a time to three digits.
func Duration(d time.Duration) string {
	switch {
	case d < 0:
		return "-" + Duration(-d)
	case d >= time.Minute:
		return d.Round(time.Second).String()
	case d >= time.Second:
		return Digits(d.Seconds()) + " s"
	case d >= time.Millisecond:
		return Digits(d.Seconds()*1e3) + " ms"
	}
	return Digits(d.Seconds()*1e6) + " µs"
}

// Micros is a time in microseconds to three digits.
func Micros(us float64) string { return Duration(time.Duration(us * float64(time.Microsecond))) }

// Seconds converts a number of seconds to a duration.
func Seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// PerSecond is the rate of v over d. It is finite even if d is zero.
func PerSecond(v float64, d time.Duration) float64 { return v / max(d.Seconds(), 1e-9) }

// Round keeps what can be meant: three decimals.
func Round(v float64) float64 { return math.Round(v*1000) / 1000 }

// OneOf lists alternatives: "a, b or c".
func OneOf(values []string) string {
	last := len(values) - 1
	return strings.Join(values[:last], ", ") + " or " + values[last]
}

// OneLine quotes foreign text if it could end a line or control the terminal.
func OneLine(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }) {
		return strconv.Quote(text)
	}
	return text
}

// Entries is "1 entry" or "2 entries".
func Entries(n uint64) string {
	if n == 1 {
		return "1 entry"
	}
	return Count(n) + " entries"
}

// Batches is "1 batch" or "2 batches".
func Batches(n uint64) string {
	if n == 1 {
		return "1 batch"
	}
	return Count(n) + " batches"
}

// Share gives a percentage. Only nothing is 0%.
func Share(share float64) string {
	if share > 0 && share < 0.01 {
		return "<1%"
	}
	return fmt.Sprintf("%.0f%%", 100*share)
}

// Moment is a time to the second, in UTC.
func Moment(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format("2006-01-02T15:04:05Z")
}

// Records is a number of records, in words.
func Records(n uint64) string {
	if n == 1 {
		return "1 record"
	}
	return Count(n) + " records"
}

// DurationInWords is, for example, "1 day 12 hours".
func DurationInWords(d time.Duration) string {
	var words []string
	for _, unit := range []struct {
		size time.Duration
		name string
	}{
		{24 * time.Hour, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}, {time.Second, "second"},
		{time.Millisecond, "millisecond"}, {time.Microsecond, "microsecond"}, {time.Nanosecond, "nanosecond"},
	} {
		if n := d / unit.size; n > 0 {
			words = append(words, Plural(int(n), unit.name))
		}
		d %= unit.size
	}
	return strings.Join(words, " ")
}
