package filter

import (
	"strings"

	"github.com/wpd-io/wpd/fragment"
)

// recordDirective ends an expression whose headers are those of a Kafka record. As a comment, it passes
// through every interface that takes an expression, and moves no position in an error.
const recordDirective = "\n//wpd:record"

// ForRecords returns an expression in which headers has only the producer's own, under their own names.
func ForRecords(expression string) string {
	if expression == "" {
		return ""
	}
	return expression + recordDirective
}

// appendRecordHeaders leaves out the headers that hold a record's other fields; see docs/kafka/README.md.
func appendRecordHeaders(dst, stored []fragment.Header) []fragment.Header {
	for _, h := range stored {
		if h.Key == "kafka.key" || h.Key == "kafka.time" || h.Key == "kafka.null" {
			continue
		}
		if strings.HasPrefix(h.Key, "kafka.kafka.") {
			h.Key = h.Key[len("kafka."):]
		}
		dst = append(dst, h)
	}
	return dst
}
