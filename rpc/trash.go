package rpc

import (
	"time"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// TrashItemTo converts an item of the trash to its message.
func TrashItemTo(t api.TrashItem) *logv1.TrashItem {
	return &logv1.TrashItem{
		Id: t.ID, Name: t.Name, Partitions: uint32(t.Partitions), Reason: string(t.Reason), By: t.By,
		TimeMicros: t.Time.UnixMicro(), ExpiresMicros: t.Expires.UnixMicro(), Config: ConfigTo(t.Config), RestoredAs: t.RestoredAs,
		MayRestore: t.MayRestore, MayPurge: t.MayPurge,
	}
}

// TrashItemFrom reverses TrashItemTo.
func TrashItemFrom(m *logv1.TrashItem) api.TrashItem {
	return api.TrashItem{
		ID: m.GetId(), Name: m.GetName(), Partitions: int(m.GetPartitions()), Reason: api.TrashReason(m.GetReason()), By: m.GetBy(),
		Time: time.UnixMicro(m.GetTimeMicros()), Expires: time.UnixMicro(m.GetExpiresMicros()), Config: ConfigFrom(m.GetConfig()), RestoredAs: m.GetRestoredAs(),
		MayRestore: m.GetMayRestore(), MayPurge: m.GetMayPurge(),
	}
}
