package lookup

import (
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/keycompact/base"
	"github.com/wpd-io/wpd/internal/streams"
	"github.com/wpd-io/wpd/wal/offline"
)

func InfoInBucket(l *offline.Log) wpd.LogInfo {
	info := wpd.LogInfo{Name: l.Name, ID: l.ID, Generation: l.Generation, First: l.First, Tail: l.End}
	info.Exclusive = l.Generation != 0 && (l.Metadata == nil || !l.Metadata.Released || l.Metadata.Generation != l.Generation)
	for _, x := range l.Extents {
		info.Extents = append(info.Extents, wpd.Extent(x))
	}
	if f := l.Fork; f != nil {
		info.Fork = wpd.ForkInfo{Source: f.Ancestors[0].Name, SourceID: f.Ancestors[0].Log, At: f.At}
	}
	if l.Import != nil {
		info.Importing, info.ImportSource = l.Import.Active(), l.Import.Source
	}
	if m := l.Metadata; m != nil {
		info.ConfigVersion, info.Created, info.Expired = m.ConfigVersion, momentOf(m.Created), momentOf(m.Expired)
		info.Config = wpd.LogConfig{
			Dedicated: m.Config.Dedicated, Zone: m.Config.Zone,
			RetentionAge: time.Duration(m.Config.RetentionAge) * time.Microsecond, RetentionBytes: m.Config.RetentionBytes,
			ProducerExpiry: time.Duration(m.Config.ProducerExpiry) * time.Microsecond,
		}
		streams.Describe(m.Config.Attributes, &info)
		if m.Config.Journal {
			info.Config.Durability = wpd.DurabilityJournal
		}
		for _, h := range m.Holds {
			info.Holds = append(info.Holds, wpd.Hold(h))
		}
		for _, x := range m.Snapshots {
			info.Snapshots = append(info.Snapshots, wpd.SnapshotInfo{
				ID: x.Data, Next: x.Next, KeepFrom: x.KeepFrom, Time: momentOf(x.Time), Size: int64(x.Bytes), Chunks: x.Chunks, Checksum: x.Checksum,
			})
		}
	}
	info.Config.EntryBytesMax, info.Config.Encrypt = l.EntryBytesMax, !l.Key.IsZero()
	base.Describe(l.Compaction, l.Base, &info)
	base.DescribeImported(l.Import, l.Base, &info)
	info.Keys = (&fsm.Log{First: l.First, Fork: l.Fork, Base: l.Base, Config: fsm.LogConfig{Key: l.Key}}).Keys()
	return info
}

// momentOf keeps "never" as the zero time.
func momentOf(t fragment.Micros) time.Time {
	if t == 0 {
		return time.Time{}
	}
	return time.UnixMicro(int64(t))
}
