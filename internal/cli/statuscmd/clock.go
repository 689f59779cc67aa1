package statuscmd

import (
	"fmt"
	"time"
)

// logAheadJSON is a log whose new entries get a time in the future.
type logAheadJSON struct {
	Log  string    `json:"log"`
	Time time.Time `json:"time"`
}

// aheadLinesMax is how many such logs wpd status names for people.
const aheadLinesMax = 10

func aheadLines(logs []logAheadJSON) (lines []string) {
	for _, l := range logs[:min(len(logs), aheadLinesMax)] {
		lines = append(lines, fmt.Sprintf("log %s gives new entries the time %s: a clock was ahead, or this one is behind", l.Log, l.Time.Format(time.RFC3339)))
	}
	if len(logs) > aheadLinesMax {
		lines = append(lines, "-o json names more such logs")
	}
	return lines
}
