package node

import (
	"context"
	"log/slog"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/cluster/storesensor"
	"github.com/wpd-io/wpd/segment/diskcache"
	"github.com/wpd-io/wpd/segment/journal"
)

// sensors implements health.Sensors for a node of a cluster. Its fields do not change after attach.
type sensors struct {
	bucket   *storesensor.Watched
	trial    *storesensor.Trial
	writes   *storesensor.SizeTrial
	outages  *health.Outage // of the periodic reads, which are all that an idle node makes
	journals *journal.Store
	cache    *diskcache.Cache // nil: there is none
}

// attach gives the sensors to the member. It returns the view of the bucket that the logs must use. The caller must call close.
func (s *sensors) attach(m *cluster.Member, b *blobstore.Bucket, outages *health.Outage, journals *journal.Store, logger *slog.Logger) *storesensor.Watched {
	s.bucket = storesensor.Watch(b)
	s.trial = storesensor.NewTrial(b, m.Identity(), m.Boot(), logger)
	s.trial.SweepLeftovers()
	s.writes = storesensor.NewSizeTrial(s.trial, s.bucket)
	s.outages = outages
	s.journals = journals
	cluster.SetSensors(m, s)
	return s.bucket
}

func (s *sensors) close(ctx context.Context) error {
	s.trial.Close(ctx)
	return nil
}

// Delays implements health.Sensors.
func (s *sensors) Delays() health.Delays {
	readsFail := s.outages.ReadsFailFor()
	d := health.Delays{
		Bucket:        max(s.bucket.DelayWithoutLoad(), readsFail),
		BucketLoaded:  s.bucket.Delay(),
		BucketStalled: max(s.bucket.Stalled(), readsFail),
		JournalDisk:   s.journals.Delay(),
	}
	if s.cache != nil {
		d.CacheDisk = s.cache.Delay()
	}
	return d
}

// Traffic implements health.Sensors.
func (s *sensors) Traffic() health.Traffic { return s.bucket.Traffic() }

// PauseTraffic implements health.Sensors.
func (s *sensors) PauseTraffic(ctx context.Context) (resume func()) {
	return link.Of(s.bucket).Pause(ctx)
}

// TryBucket implements health.Sensors.
func (s *sensors) TryBucket(ctx context.Context) error { return s.writes.Write(ctx) }

// TryRead implements health.Sensors.
func (s *sensors) TryRead(ctx context.Context) error { return s.trial.Read(ctx) }
