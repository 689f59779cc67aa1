package mirror

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/topics"
)

// A source often has records that the same settings expire in wpd: Kafka deletes whole segments, and another wpd counts
// from the append. So a follower pauses its copies' retention, and only the source's start trims them.
const (
	// A follower renews a pause to pauseMax once less than pauseMin is left.
	pauseMin = 12 * time.Hour
	pauseMax = 24 * time.Hour
	// pauseAfterPromotion lets lagging consumers finish, and an operator raise the retention.
	pauseAfterPromotion = time.Hour
	// clockMargin allows for a follower whose clock is ahead of this machine's.
	clockMargin = time.Minute
)

func (t *topic) pausesRetention() bool { return t.m.cfg.Follow && !overridesRetention(t.overrides()) }

func pauseValue(d time.Duration) string { return time.Now().Add(d).UTC().Format(time.RFC3339) }

// pauseEnd is zero if a copy's retention is not paused.
func pauseEnd(copied *logv1.Topic) time.Time {
	for _, s := range copied.GetSettings() {
		if s.GetName() == topics.PausedUntil {
			return topics.PauseEnd(s.GetValue())
		}
	}
	return time.Time{}
}

// pauseNewCopy gives a copy its pause from the start. The first renewal is due at once, so that a token which cannot
// renew gets its warning in time.
func (t *topic) pauseNewCopy(values topics.Values) {
	if t.pausesRetention() {
		values[topics.PausedUntil] = pauseValue(pauseMin)
	}
}

// keepPausing renews the pauses. It does not use the views, because there are none while the source is down.
func (m *Mirror) keepPausing(ctx context.Context) {
	for retry.Sleep(ctx, settingsRetry) == nil {
		copies, err := m.cfg.Admin.Topics(ctx, &logv1.ListTopicsRequest{AllowStale: true})
		if err != nil { // keepRefreshing reports that, and the pauses outlast many tries
			continue
		}
		followed := make(map[uint64]*topic)
		for _, t := range slices.Concat(m.topicsIn(Starting), m.topicsIn(Copying), m.topicsIn(Retrying)) {
			if a := t.attachment(); a != nil {
				followed[a.id()] = t
			}
		}
		var renewals sync.WaitGroup
		for _, copied := range copies {
			if t := followed[copied.GetId()]; t != nil {
				t.followOverrides(copied)
				renewals.Go(func() { t.renewPause(ctx, copied) })
			}
		}
		renewals.Wait()
	}
}

// renewPause extends the pause of a copy, which may be nil, if that is due. A failure does not stop the copying.
func (t *topic) renewPause(ctx context.Context, copied *logv1.Topic) {
	due := copied.GetImporting() && time.Until(pauseEnd(copied)) < pauseMin
	if !due || !t.pausesRetention() {
		return
	}
	// The version changes with a promotion, so a follower never pauses a promoted topic.
	request := &logv1.ConfigureTopicRequest{
		Name: copied.GetName(), Id: copied.GetId(), ConfigVersion: copied.GetConfigVersion(),
		Settings: []*logv1.TopicSetting{{Name: topics.PausedUntil, Value: new(pauseValue(pauseMax))}},
	}
	err := call(ctx, t.m.calls, func() error {
		_, err := t.m.cfg.Admin.ConfigureTopic(ctx, request)
		return err
	})
	const risk = "wpd's retention may delete records that the source still has, because the mirror cannot keep it paused"
	switch {
	case err == nil, ctx.Err() != nil, errs.Has[*wpd.StaleError](err):
	case errors.Is(err, wpd.ErrNotAllowed):
		t.warnOnce(risk + " without the permission admin")
	default:
		t.warnOnce(risk+": %v", err)
	}
}

func hasRetention(copied *logv1.Topic) bool {
	return copied.GetConfig().GetRetentionAgeMicros() > 0 || copied.GetConfig().GetRetentionBytes() > 0
}

func pausedByOperator(copied *logv1.Topic) bool {
	return time.Until(pauseEnd(copied)) > pauseMax+clockMargin
}

// endPause lets a promoted topic's retention resume after a time, which may be 0. It returns the end of the pause that the topic has
// then, also with an error. A pause that is longer than a follower's is an operator's, and stays.
func endPause(ctx context.Context, admin *client.Admin, copied *logv1.Topic, after time.Duration) (time.Time, error) {
	setting := &logv1.TopicSetting{Name: topics.PausedUntil}
	switch {
	case pausedByOperator(copied):
		return pauseEnd(copied), nil
	case after > 0:
		setting.Value = new(pauseValue(after))
	case pauseEnd(copied).IsZero():
		return time.Time{}, nil
	}
	request := &logv1.ConfigureTopicRequest{Name: copied.GetName(), Id: copied.GetId(), Settings: []*logv1.TopicSetting{setting}}
	err := retries.Import.Call(ctx, func() error {
		_, err := admin.ConfigureTopic(ctx, request)
		return err
	})
	if err != nil {
		return pauseEnd(copied), err
	}
	return topics.PauseEnd(setting.GetValue()), nil
}
