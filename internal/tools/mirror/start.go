package mirror

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// awaitFirstView is readFirstView. A follower repeats it through an outage of either side.
func (m *Mirror) awaitFirstView(ctx context.Context) error {
	waiting := make(map[uint64]*topic) // by the copy's id
	var reported time.Time
	for tries := 0; ; tries++ {
		err := m.readFirstView(ctx)
		if err == nil || !m.cfg.Follow || ctx.Err() != nil || !isOutage(err) {
			return err
		}
		if time.Since(reported) > settingsRetry {
			reported = time.Now()
			m.cfg.Logger.Warn("cannot read the topics; trying again", "err", err)
			m.pauseExistingCopies(ctx, waiting)
		}
		if err := retry.Sleep(ctx, backoff.Jittered(tries)); err != nil {
			return err
		}
	}
}

func (m *Mirror) readFirstView(ctx context.Context) error {
	hello, err := m.cfg.Admin.Hello(ctx)
	if err != nil {
		return err
	}
	m.ownCluster = hello.GetClusterId()
	return m.refresh(ctx)
}

// isOutage tells what may pass from a wrong login or certificate, of which the operator should learn at the start.
func isOutage(err error) bool {
	if errs.Has[*SourceError](err) {
		return !source.Refused(err) && source.CertificateAdvice(err) == ""
	}
	return errors.Is(err, wpd.ErrUnavailable)
}

// pauseExistingCopies is keepPausing for a follower that has not seen its source yet. It cannot tell that source's
// copies from another's, and a pause deletes nothing.
func (m *Mirror) pauseExistingCopies(ctx context.Context, waiting map[uint64]*topic) {
	copies, err := m.cfg.Admin.Topics(ctx, &logv1.ListTopicsRequest{})
	if err != nil { // the caller reports an outage, and the pauses outlast many tries
		return
	}
	var renewals sync.WaitGroup
	for _, copied := range copies {
		_, mirrored := parseOrigin(copied.GetImportSource())
		if !mirrored || !m.cfg.Topics.Match(copied.GetKafkaName()) {
			continue
		}
		t := waiting[copied.GetId()]
		if t == nil {
			t = &topic{m: m, name: copied.GetKafkaName()}
			waiting[copied.GetId()] = t
		}
		t.setOverrides(m.cfg.changeOverrides(storedOverrides(copied)), copied, false)
		renewals.Go(func() { t.renewPause(ctx, copied) })
	}
	renewals.Wait()
}
