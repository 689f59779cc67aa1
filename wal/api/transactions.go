package api

import (
	"github.com/wpd-io/wpd/fragment"
)

// AtomicRequest is an append to several logs. The cluster remembers the last Sequence that each ID has committed.
type AtomicRequest struct {
	ID       string
	Sequence uint64
	Parts    []AtomicPart // at most one for each log
}

// AtomicPart is the entries of an AtomicRequest for one log.
type AtomicPart struct {
	Log     fragment.LogID
	Entries []fragment.Entry
	IfTail  fragment.LSN // the LSN that the first entry must get; 0: any
	// Generation is that of the log's exclusive writer, from Opened. With 0, an exclusive log refuses the part.
	Generation fragment.Generation
}
