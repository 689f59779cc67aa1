package rpc

import (
	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// CleanedTo converts a cleaned part to its message, which is nil for none.
func CleanedTo(p api.CleanedPart) *logv1.CleanedPart {
	if p.To == 0 {
		return nil
	}
	return &logv1.CleanedPart{ToLsn: uint64(p.To), DroppedTombstoneLsn: uint64(p.DroppedTombstone)}
}

// CleanedFrom is the inverse of CleanedTo.
func CleanedFrom(m *logv1.CleanedPart) api.CleanedPart {
	return api.CleanedPart{To: fragment.LSN(m.GetToLsn()), DroppedTombstone: fragment.LSN(m.GetDroppedTombstoneLsn())}
}
