package rpc

import (
	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func SnapshotTo(x api.SnapshotInfo) *logv1.Snapshot {
	return &logv1.Snapshot{
		Id: uint64(x.ID), NextLsn: uint64(x.Next), KeepFromLsn: uint64(x.KeepFrom), TimeMicros: microsTo(x.Time),
		Bytes: x.Size, Chunks: x.Chunks, Crc32C: x.Checksum, Metadata: []byte(x.Metadata),
	}
}

func SnapshotFrom(m *logv1.Snapshot) api.SnapshotInfo {
	return api.SnapshotInfo{
		ID: fragment.LogID(m.GetId()), Next: fragment.LSN(m.GetNextLsn()), Size: m.GetBytes(), Chunks: m.GetChunks(),
		Checksum: m.GetCrc32C(), KeepFrom: fragment.LSN(m.GetKeepFromLsn()), Time: microsFrom(m.GetTimeMicros()),
		Metadata: string(m.GetMetadata()),
	}
}
