package syntax

import (
	"errors"
	"strings"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

var errPrefixStart = errors.New("want earliest, tail, or a position from an earlier read of this prefix; an LSN or a time works only for one log")

// ParsePrefixStart returns the api.PrefixRequest.From for what a user has written. Only the node can check a position.
func ParsePrefixStart(s string) (string, error) {
	start, err := ParseStart(s, time.Now())
	isStartOfLog := err == nil
	switch {
	case isStartOfLog && start.From == api.FromEarliest:
		return api.PrefixEarliest, nil
	case isStartOfLog && start.From == api.FromTail:
		return api.PrefixTail, nil
	case isStartOfLog, strings.TrimSpace(s) == "":
		return "", errPrefixStart
	}
	return s, nil
}
