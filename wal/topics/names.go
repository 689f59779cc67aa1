package topics

import (
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/wal/api"
)

// NameBytesMax is Kafka's limit on a topic's name.
const NameBytesMax = 249

// Both errors are api.ErrInvalid too.
var (
	ErrName       = fmt.Errorf("%w topic name", api.ErrInvalid)
	ErrPartitions = fmt.Errorf("%w number of partitions", api.ErrInvalid)
)

// LogName returns a topic's name as a log's name, on which permissions are checked. Kafka's names
// have no slash, so two dots stand for one. Where that gives no log's name, as for a.., the dots
// stay. No other topic's log has two dots. Errors: ErrName.
func LogName(topic string) (string, error) {
	if topic == "" || len(topic) > NameBytesMax {
		return "", fmt.Errorf("%w: it has %d bytes, want 1 to %d", ErrName, len(topic), NameBytesMax)
	}
	for i := range len(topic) {
		if c := topic[i]; !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '.' || c == '_' || c == '-') {
			return "", fmt.Errorf("%w %q: byte %d is not one of A-Z a-z 0-9 . _ -", ErrName, topic, i)
		}
	}
	if topic == "." || topic == ".." {
		return "", fmt.Errorf("%w %q: want more than one or two dots", ErrName, topic)
	}
	log := strings.ReplaceAll(topic, "..", "/")
	for part := range strings.SplitSeq(log, "/") {
		if part == "" || part == "." {
			return topic, nil
		}
	}
	return log, nil
}

// Reserved reports whether Kafka keeps a name for an internal topic. A tool that finds such a
// topic reads it, and would conclude from an empty one that there are no groups.
func Reserved(topic string) bool {
	switch topic {
	case "__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata":
		return true
	}
	return false
}

// CheckUnreserved returns ErrName for a name that is Reserved.
func CheckUnreserved(topic string) error {
	if Reserved(topic) {
		return fmt.Errorf("%w %q: Kafka reserves it for an internal topic, which wpd does not have", ErrName, topic)
	}
	return nil
}

// NameOf reverses LogName. False: no topic's name stands for the log.
func NameOf(log string) (string, bool) {
	topic := strings.ReplaceAll(log, "/", "..")
	back, err := LogName(topic)
	return topic, err == nil && back == log
}

// OtherLog returns a log that a topic's name may also stand for; "" if there is none. For example, a...b
// is the topic of the log a/.b, but a user may mean a./b or the log a...b. first returns the first log
// by name that has a prefix, or "".
func OtherLog(topic string, first func(prefix string) (string, error)) (string, error) {
	own, err := LogName(topic)
	if err != nil { // the commands also take names that have slashes already
		own = strings.ReplaceAll(topic, "..", "/")
	}
	var search func(prefix, rest string) (string, error)
	search = func(prefix, rest string) (string, error) {
		before, after, more := strings.Cut(rest, "..")
		prefix += before
		// Each pair of dots doubles the names, so the search follows only prefixes that some log has.
		if !strings.HasPrefix(own, prefix) {
			log, err := first(prefix)
			if err != nil || log == "" {
				return log, err
			}
			if !more && log == prefix { // the name is complete, and a log has it
				return log, nil
			}
		}
		if !more {
			return "", nil
		}
		if log, err := search(prefix+"/", after); log != "" || err != nil {
			return log, err
		}
		return search(prefix+".", "."+after)
	}
	return search("", topic)
}
