package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
)

// electionPatience is how long a partition may have no leader that tells its bounds.
const electionPatience = 30 * time.Second

// listBounds is source.ListBounds, and waits through elections. No element of the result has an error.
func (m *Mirror) listBounds(ctx context.Context, partitions []source.Partition) (map[source.Partition]source.Bounds, error) {
	began := time.Now()
	all := make(map[source.Partition]source.Bounds, len(partitions))
	for n := 0; ; n++ {
		maps.Copy(all, source.ListBounds(ctx, m.source, partitions))
		partitions = slices.DeleteFunc(slices.Clone(partitions), func(p source.Partition) bool { return all[p].Err == nil })
		if len(partitions) == 0 {
			return all, nil
		}
		p := partitions[0]
		mayPass := source.Transient(all[p].Err) && time.Since(began) < electionPatience
		if !mayPass || retry.Sleep(ctx, backoff.Jittered(n)) != nil {
			return nil, &SourceError{fmt.Errorf("partition %d of %s: %w", p.Number, p.Topic, all[p].Err)}
		}
	}
}
