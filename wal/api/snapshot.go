package api

import (
	"fmt"
	"strings"
)

// incompleteNamed bounds the names in an error's text.
const incompleteNamed = 20

// IncompleteError means that a backup or a snapshot was stored, but may lack the newest
// acknowledged entries of some logs.
type IncompleteError struct {
	Logs []string // the names of the logs that may lack entries
}

func (e *IncompleteError) Error() string {
	names := strings.Join(e.Logs[:min(len(e.Logs), incompleteNamed)], ", ")
	if more := len(e.Logs) - incompleteNamed; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return "the newest acknowledged entries of these logs may be only in journals, because no writer uploaded them in time: " + names
}
