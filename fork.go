package wpd

import (
	"context"

	"github.com/wpd-io/wpd/wal/api"
)

// ForkInfo says where a log was forked; see LogInfo.Fork. It is zero for a log that is not a fork.
//
// Its definition:
//
//	type ForkInfo struct {
//		// Source is the name of the log that it was forked from, which may be deleted. It is
//		// empty if the caller has no permission on that name.
//		Source   string
//		SourceID LogID
//		At       LSN // the LSN of its first own entry
//		// SharedBytes is the approximate stored size of the retained entries before At. They are not part
//		// of LogInfo.Bytes.
//		SharedBytes uint64
//	}
type ForkInfo = api.ForkInfo

// ForkOptions say where and how to fork a log. The zero value forks at the tail.
type ForkOptions struct {
	// At is the LSN of the fork's first own entry. 0 means the tail, so that the fork has all
	// entries that were acknowledged before the call.
	//
	// A transaction whose marker has an LSN of At or higher is aborted in the fork, unless the fork inherits a
	// snapshot that includes it. The fork then begins after the marker, or is refused if other entries lie
	// before that.
	At LSN
	// Config is the fork's configuration. nil means the source's, with its retention limits.
	Config *LogConfig
}

// Fork creates a log that begins with this log's entries before o.At, at the same LSNs. No
// entry is copied. From then on the two are independent: appending to, trimming or deleting one
// does not change the other. The fork has no producers, holds or exclusive writer. Errors:
// ErrExists, ErrDeleted, *TrimmedError, *BeyondTailError, ErrInvalid.
func (l *Log) Fork(ctx context.Context, name string, o ForkOptions) (*Log, error) {
	if err := l.client.check(); err != nil {
		return nil, err
	}
	info, err := l.client.service.Fork(ctx, api.ForkRequest{Source: l.id, Name: name, At: o.At, Config: o.Config})
	if err != nil {
		return nil, err
	}
	return newLog(l.client, info.Name, info.ID), nil
}
