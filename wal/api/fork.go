package api

import (
	"github.com/wpd-io/wpd/fragment"
)

// ForkRequest asks for a log that begins with the entries of Source before At.
type ForkRequest struct {
	Source fragment.LogID
	Name   string       // of the new log
	At     fragment.LSN // the LSN of its first own entry; 0: the source's tail
	Config *LogConfig   // nil: the source's, without its TTL
}

// ForkInfo says where a log was forked. It is zero for a log that is not a fork.
type ForkInfo struct {
	// Source is the name of the log that it was forked from, which may be deleted. It is
	// empty if the caller has no permission on that name.
	Source   string
	SourceID fragment.LogID
	At       fragment.LSN // the LSN of its first own entry
	// SharedBytes is the approximate stored size of the retained entries before At. They are not part
	// of LogInfo.Bytes.
	SharedBytes uint64
}
