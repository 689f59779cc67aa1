// Package syntax parses the durations, times and positions that users type, in flags and in URLs.
package syntax

import (
	"errors"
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

// TimeForms lists what ParseTime takes, for help and errors.
const TimeForms = "a time such as 2026-01-31T15:04:05Z, 2026-01-31 15:04 or 2026-01-31 (local time), now, or -30d for thirty days ago"

// ErrTimeSyntax is the error of ParseTime for a text that has none of TimeForms.
var ErrTimeSyntax = errors.New("want " + TimeForms)

// timestamp captures the date, hours and minutes, seconds, and zone.
var timestamp = regexp.MustCompile(`(?i)^(\d{4}-\d\d-\d\d)(?:[T ](\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)?(?: ?([+-]\d\d(?::?\d\d)?))?)?(Z| ?UTC)?$`)

// ParseTime reads a point in time. A time without a zone is in the zone of now. "latest"
// means now, because that is where every log ends.
func ParseTime(s string, now time.Time) (time.Time, error) {
	if strings.EqualFold(s, "now") || strings.EqualFold(s, "latest") {
		return now, nil
	}
	if ago, ok := strings.CutPrefix(s, "-"); ok {
		d, err := ParseDuration(ago)
		if err != nil || d < 0 {
			return time.Time{}, ErrTimeSyntax
		}
		return now.Add(-d), nil
	}
	m := timestamp.FindStringSubmatch(s)
	if m == nil || m[4] != "" && m[5] != "" {
		return time.Time{}, ErrTimeSyntax
	}
	date, minutes, seconds, offset := m[1], m[2], m[3], "Z"
	if minutes == "" {
		minutes = "00:00"
	}
	if seconds == "" {
		seconds = ":00"
	}
	if m[4] != "" {
		offset = (strings.ReplaceAll(m[4], ":", "") + "00")[:5]
	}
	t, err := time.Parse("2006-01-02 15:04:05Z0700", date+" "+minutes+seconds+offset)
	switch {
	case err != nil:
		return time.Time{}, errors.New("there is no such date or time; the order is year-month-day hour:minute:second")
	case m[4] != "" || m[5] != "":
		return t, nil
	}
	return inZone(t, now.Location(), m[2] == "")
}

// inZone returns the instant at which the clocks of a zone show what wall shows in UTC. When
// the zone's offset changes there may be none or two. A day begins at its first instant.
func inZone(wall time.Time, zone *time.Location, wholeDay bool) (time.Time, error) {
	offsetAt := func(t time.Time) time.Duration {
		_, seconds := t.In(zone).Zone()
		return time.Duration(seconds) * time.Second
	}
	before, after := offsetAt(wall.Add(-day)), offsetAt(wall.Add(day))
	first, second := wall.Add(-before).In(zone), wall.Add(-after).In(zone)
	firstFits, secondFits := offsetAt(first) == before, offsetAt(second) == after
	switch {
	case secondFits && !firstFits:
		return second, nil
	case before == after, firstFits && !secondFits, wholeDay:
		return first, nil
	case firstFits:
		return time.Time{}, fmt.Errorf("the local clocks show that time twice; write %s or %s", first.Format(time.RFC3339), second.Format(time.RFC3339))
	}
	return time.Time{}, errors.New("the local clocks skip that time; add a zone, such as Z or +01:00")
}

// LacksZone reports whether s is a date or a time whose meaning depends on the zone.
func LacksZone(s string) bool {
	m := timestamp.FindStringSubmatch(s)
	return m != nil && m[4] == "" && m[5] == ""
}
