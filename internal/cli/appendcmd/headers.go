package appendcmd

import (
	"math/bits"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
)

// headerBytes is what headers take of the limits of an entry.
func headerBytes(headers []wpd.Header) (n int) {
	for _, h := range headers {
		n += varintBytes(len(h.Key)) + len(h.Key) + varintBytes(len(h.Value)) + len(h.Value)
	}
	return n
}

func varintBytes(n int) int { return (bits.Len(uint(n)|1) + 6) / 7 }

// dataLimit is how many bytes of an input fit into an entry of a log beside
// the headers. Errors: *wpd.LimitError if the headers alone are over a limit.
func dataLimit(config wpd.LogConfig, headers []wpd.Header) (int, error) {
	limit, n := int(config.EntryBytesMax), headerBytes(headers)
	if limit == 0 {
		limit = fragment.EntryBytesDefault
	}
	if n > fragment.HeaderBytesMax {
		return 0, &wpd.LimitError{What: "entry header bytes", Limit: fragment.HeaderBytesMax, Value: uint64(n)}
	}
	if n > limit {
		return 0, &wpd.LimitError{What: "entry bytes, by the headers alone", Limit: uint64(limit), Value: uint64(n)}
	}
	return limit - n, nil
}
