package offline

import (
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/loginfo"
)

// Info describes the log as a node would. It lacks the writer, the sizes, the time of the last append and whether
// the log is closed. Without Metadata, it also lacks the holds, the time of creation and most settings.
func (l *Log) Info() api.LogInfo {
	m := l.newestMetadata()
	info := loginfo.Of(m)
	if m.Created == 0 {
		info.Created = time.Time{}
	}
	info.First, info.Tail = l.First, l.End
	for _, x := range l.Extents {
		info.Extents = append(info.Extents, api.Extent(x))
	}
	base.DescribeImported(l.Import, l.Base, &info)
	return info
}

// newestMetadata returns a copy of the checkpoint's metadata, with what the chains have recorded since.
func (l *Log) newestMetadata() *fsm.Log {
	var m fsm.Log
	if l.Metadata != nil {
		m = *l.Metadata
	}
	m.ID = l.ID
	m.Name = l.Name
	m.Released = m.Released && m.Generation == l.Generation
	m.Generation = l.Generation
	m.Term64 = l.Term64
	m.First = max(m.First, l.First)
	m.Fork = l.Fork
	m.Base = l.Base
	m.Import = l.Import
	m.Config.EntryBytesMax = l.EntryBytesMax
	m.Config.Key = l.Key
	m.Config.Compaction = l.Compaction
	return &m
}
