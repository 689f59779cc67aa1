package copies

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/segment"
)

// CountIntact is backup.Config.CountIntact. Errors: those of Holders.
func CountIntact(ctx context.Context, store segment.Store, cluster fragment.ClusterID, lost []backup.LostEntries) (intact uint64, _ error) {
	wanted := make([]Entries, len(lost))
	for i, x := range lost {
		wanted[i] = Entries{Epoch: x.Epoch, Log: x.Log, Attachment: x.Attachment, From: x.From, To: x.To}
	}
	holders, err := Holders(ctx, store, cluster, wanted)
	for _, h := range holders {
		intact += uint64(h.To - h.From)
	}
	return intact, err
}
