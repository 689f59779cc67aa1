package node

import (
	"context"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/membership/health"
	"github.com/wpd-io/wpd/internal/storage/diskcache"
	"github.com/wpd-io/wpd/internal/storage/journal"
	"github.com/wpd-io/wpd/internal/storage/storesensor"
)

// sensors implements health.Sensors for a node of a cluster. Its fields do not change after attach.
type sensors struct {
	bucket   *storesensor.Watched
	trial    *storesensor.Trial
	outages  *health.Outage // of the periodic reads, which are all that an idle node makes
	journals *journal.Store
	cache    *diskcache.Cache // nil: there is none
}

// attach gives the sensors to the member. It returns the view of the bucket that the logs must use.
func (s *sensors) attach(m *cluster.Member, b *blobstore.Bucket, outages *health.Outage, journals *journal.Store) *storesensor.Watched {
	s.bucket = storesensor.Watch(b)
	s.trial = storesensor.NewTrial(b, fragment.BootKey(m.Identity(), m.Boot()))
	s.outages = outages
	s.journals = journals
	cluster.SetSensors(m, s)
	return s.bucket
}

// Delays implements health.Sensors.
func (s *sensors) Delays() health.Delays {
	d := health.Delays{Bucket: max(s.bucket.Delay(), s.outages.ReadsFailFor()), JournalDisk: s.journals.Delay()}
	if s.cache != nil {
		d.CacheDisk = s.cache.Delay()
	}
	return d
}

// TryBucket implements health.Sensors.
func (s *sensors) TryBucket(ctx context.Context) error { return s.trial.Run(ctx) }
