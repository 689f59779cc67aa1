package largevalue

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// UnexpectedError ends a node's read before a large value that its client has not asked for. It is an api.ErrInvalid.
type UnexpectedError struct {
	LSN   fragment.LSN // of the final entry
	Bytes int64
}

func (e *UnexpectedError) Error() string {
	return fmt.Sprintf("the entry at LSN %d is a large value of %d bytes, which only a read of entries with large_values takes", e.LSN, e.Bytes)
}

func (*UnexpectedError) Unwrap() error { return api.ErrInvalid }

// Refuse returns an *UnexpectedError if the entry with these headers is a final entry.
func Refuse(lsn fragment.LSN, headers []fragment.Header) error {
	if value, large := Of(headers); large {
		return &UnexpectedError{LSN: lsn, Bytes: value.Bytes}
	}
	return nil
}

// MirrorSoftware is the name by which wpd mirror tells a Kafka listener that it copies the chunks and final entries as
// they are stored. It is also the mirror's default client id, which is all that a mirror of 0.8.0 sends.
const MirrorSoftware = "wpd-mirror"
