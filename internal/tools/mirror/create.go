package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/topics"
)

// attach finds or creates a topic's copy, and gives it the source's partitions. s has passed its check.
func (t *topic) attach(ctx context.Context, s sides, listed map[source.Partition]source.Bounds) (*attachment, error) {
	spec, err := t.spec(s, listed)
	if err != nil {
		return nil, err
	}
	created, err := t.create(ctx, spec)
	if err != nil {
		return nil, err
	}
	had := len(created.Logs) // the partitions from before this attempt
	switch {
	case !created.Existed:
		had = 0
	case s.copy.GetId() == uint64(created.Logs[0]):
		had = int(s.copy.GetPartitions())
	}
	if len(created.Logs) != len(spec.First) { // a newer view tells whether that lasts
		return nil, fmt.Errorf("%w: the source had %d partitions, and the copy has %d", errChanged, len(spec.First), len(created.Logs))
	}
	a := &attachment{name: spec.Name, created: time.Now(), sourceID: s.source.TopicID}
	switch {
	case s.copy.GetForkOf() != nil: // it is back from the trash, and has the time of the restore
		a.created = time.Time{}
	case s.copy != nil:
		a.created = time.UnixMicro(s.copy.GetCreatedMicros())
	}
	for i, id := range source.PartitionsOf(*s.source) {
		p := &partition{t: t, a: a, id: id, log: created.Logs[i], listed: listed[id], untouched: i >= had}
		p.progress.begin(listed[id], fetch.Offset(created.First[i]))
		a.partitions = append(a.partitions, p)
	}
	t.warnOfUncopied(s)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.attached = a
	t.judged.copy = a.id()
	return a, nil
}

func (t *topic) spec(s sides, listed map[source.Partition]source.Bounds) (importing.Spec, error) {
	name, err := topics.LogName(t.name)
	if err != nil {
		return importing.Spec{}, err
	}
	if n := len(s.source.Partitions); n == 0 || n > topics.PartitionsMax {
		return importing.Spec{}, fmt.Errorf("%w: the source has %d, and a topic of wpd has 1 to %d", topics.ErrPartitions, n, topics.PartitionsMax)
	}
	values := make(topics.Values)
	maps.Copy(values, s.settings.Values)
	maps.Copy(values, t.overrides())
	t.pauseNewCopy(values)
	var config topics.Config
	values.Store(&config)
	config.ContentType = s.settings.ContentType
	spec := importing.Spec{Name: name, Source: s.origin.String(), Topic: true, Config: config.LogConfig, Settings: config.Settings}
	if s.copy != nil {
		spec.Source = s.copy.GetImportSource()
	}
	for _, id := range source.PartitionsOf(*s.source) {
		spec.First = append(spec.First, fetch.LSN(listed[id].Start))
	}
	return spec, nil
}

// create also adds the partitions that an existing copy lacks.
func (t *topic) create(ctx context.Context, spec importing.Spec) (created importing.Created, _ error) {
	err := call(ctx, t.m.calls, func() (err error) {
		created, err = t.m.imports.Create(ctx, spec)
		return err
	})
	switch {
	case errors.Is(err, api.ErrForbidden):
		return created, fmt.Errorf("%w: %w", ErrTrashed, err)
	case err != nil:
		return created, fmt.Errorf("create the topic in wpd: %w", err)
	case created.Promoted:
		return created, errPromoted
	case !created.Existed && spec.Config.Durability == api.DurabilityJournal:
		t.checkJournal(ctx, spec.Name)
	}
	return created, nil
}

// checkJournal warns if a new copy has not got the durability journal, which a stateless node replaces.
func (t *topic) checkJournal(ctx context.Context, name string) {
	var copied *logv1.Topic
	err := call(ctx, t.m.calls, func() (err error) {
		copied, _, err = t.m.cfg.Admin.Topic(ctx, name)
		return err
	})
	switch {
	case err != nil:
		t.warnOnce("cannot tell whether the setting wpd.durability=journal has carried over: %v", err)
	case copied.GetConfig().GetDurability() != logv1.Durability_DURABILITY_JOURNAL:
		t.warnOnce("the setting wpd.durability=journal does not carry over: a stateless node has no journals without journal_buckets")
	}
}

// changedSettings returns the settings in which a copy differs from what it would get now.
func (t *topic) changedSettings(s sides) []*logv1.TopicSetting {
	if s.copy == nil || s.settings.Err != nil {
		return nil
	}
	return differing(wantedSettings(s, t.overrides()), settingsOf(s.copy))
}

// wantedSettings leaves out the source's values of wpd's own settings. Those belong to each cluster, so they count only
// when the copy is created.
func wantedSettings(s sides, overrides topics.Values) topics.Values {
	want := maps.Clone(s.settings.Effective)
	maps.DeleteFunc(want, func(name, _ string) bool { return strings.HasPrefix(name, "wpd.") })
	maps.Copy(want, overrides)
	return want
}

func differing(want, have topics.Values) (changed []*logv1.TopicSetting) {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if want[name] != have[name] {
			changed = append(changed, &logv1.TopicSetting{Name: name, Value: new(want[name])})
		}
	}
	return changed
}

func settingsText(settings []*logv1.TopicSetting) string {
	var pairs []string
	for _, s := range settings {
		pairs = append(pairs, s.GetName()+"="+s.GetValue())
	}
	return strings.Join(pairs, " ")
}

// settingsRetry keeps a change that wpd refuses from filling the audit log.
const settingsRetry = time.Minute

// refusal is the last change that has failed.
type refusal struct {
	change string
	at     time.Time
}

func (r *refusal) note(change string) { *r = refusal{change, time.Now()} }

func (r *refusal) due(change string) bool {
	return change != r.change || time.Since(r.at) >= settingsRetry
}

// syncSettings gives the copy the source's present settings. A failure does not keep the records from being copied.
func (t *topic) syncSettings(ctx context.Context, s sides) {
	t.warnOfUncopied(s)
	changed := t.changedSettings(s)
	if len(changed) > 0 && t.refused.due(settingsText(changed)) {
		t.changeSettings(ctx, s, changed)
	}
	t.syncContentType(ctx, s) // last, because it changes the copy's version
}

// changeSettings tries the settings that decide what is deleted on their own, if wpd refuses the whole change. Otherwise
// any one setting could leave the copy with a retention that the source has raised.
func (t *topic) changeSettings(ctx context.Context, s sides, changed []*logv1.TopicSetting) {
	err := t.configure(ctx, s, changed)
	if err == nil {
		return
	}
	t.refused.note(settingsText(changed))
	var deciding, others []*logv1.TopicSetting
	for _, setting := range changed {
		if source.DecidesDeletion(setting.GetName()) {
			deciding = append(deciding, setting)
		} else {
			others = append(others, setting)
		}
	}
	if len(deciding) > 0 && len(others) > 0 && t.configure(ctx, s, deciding) == nil {
		changed = others
	}
	t.warnOnce("the copy did not get the settings %s: %v", settingsText(changed), err)
}

// configure returns only an error that the operator should learn of.
func (t *topic) configure(ctx context.Context, s sides, changed []*logv1.TopicSetting) error {
	// The version changes with a promotion, so a follower never changes a promoted topic.
	request := &logv1.ConfigureTopicRequest{Name: s.copy.GetName(), Id: s.copy.GetId(), ConfigVersion: s.copy.GetConfigVersion(), Settings: changed}
	err := call(ctx, t.m.calls, func() error {
		_, err := t.m.cfg.Admin.ConfigureTopic(ctx, request)
		return err
	})
	_, stale := errors.AsType[*wpd.StaleError](err)
	switch {
	case ctx.Err() != nil, stale && t.m.cfg.Follow:
	case err != nil:
		return err
	default: // a warning, because it may undo an operator's change, or release records
		t.m.cfg.Logger.Warn("changed the copy's settings to "+settingsText(changed), "topic", t.name)
	}
	return nil
}
