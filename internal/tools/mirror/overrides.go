package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/topics"
)

// retentionSettings decide which records a topic keeps.
var retentionSettings = []string{"retention.ms", "retention.bytes", topics.CleanupPolicy}

// overridesRetention reports whether a copy with these overrides is meant to keep other records than its source.
func overridesRetention(overrides topics.Values) bool {
	return slices.ContainsFunc(retentionSettings, func(name string) bool {
		_, set := overrides[name]
		return set
	})
}

// knownOverrides is what a run knows of the overrides of a topic's copy. It outlasts an attempt, so that a follower
// gives them to a copy that it creates again, or that a recovery has left with an earlier state or none.
type knownOverrides struct {
	values        topics.Values // nil until an attempt has found them; never changed
	copy, version uint64        // of the copy that they were read from or stored in
	unstored      bool          // wpd has refused to store them
}

func (t *topic) knownOverrides() knownOverrides {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.known
}

// overrides returns the settings that do not follow the source. The caller must not change them.
func (t *topic) overrides() topics.Values {
	if known := t.knownOverrides().values; known != nil {
		return known
	}
	return t.m.cfg.Settings
}

func (t *topic) setOverrides(values topics.Values, copied *logv1.Topic, unstored bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.known = knownOverrides{values: values, copy: copied.GetId(), version: copied.GetConfigVersion(), unstored: unstored}
}

// followOverrides takes over what another run has stored in a copy.
func (t *topic) followOverrides(copied *logv1.Topic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	newer := copied.GetId() == t.known.copy && copied.GetConfigVersion() > t.known.version
	if newer && copied.GetMirror() != nil && !t.known.unstored {
		t.known.values = storedOverrides(copied)
		t.known.version = copied.GetConfigVersion()
	}
}

// checkOverrides returns an ErrOverride if wpd would refuse the settings of this run for the copy.
func (t *topic) checkOverrides(ctx context.Context, s sides, a *attachment) (err error) {
	const durability = "wpd.durability" // without journals the copy is no less durable, so that is only a warning
	given := maps.Clone(t.m.cfg.Settings)
	delete(given, durability)
	if len(given) == 0 {
		return nil
	}
	if s.copy, err = t.describeCopy(ctx, a, s.copy); err != nil {
		return err
	}
	const encrypt = "wpd.encrypt"
	have := settingsOf(s.copy)
	if value, set := given[encrypt]; set && value != have[encrypt] { // a preview would tell that only to a token with admin
		return fmt.Errorf("%w %s=%s: whether a topic is encrypted is decided when it is created", ErrOverride, encrypt, value)
	}
	changed := differing(given, have)
	if len(changed) == 0 {
		return nil
	}
	refusal, err := t.previewSettings(ctx, s.copy, changed)
	if refusal == nil || err != nil {
		return err
	}
	// They may fit only together with the other changes of this run.
	all := wantedSettings(s, t.m.cfg.changeOverrides(storedOverrides(s.copy)))
	delete(all, durability)
	if together, err := t.previewSettings(ctx, s.copy, differing(all, have)); together == nil || err != nil {
		return err
	}
	return fmt.Errorf("%w %s: %v", ErrOverride, settingsText(changed), refusal)
}

// previewSettings returns why settings are invalid for a copy. If wpd does not tell, they count as valid.
func (t *topic) previewSettings(ctx context.Context, copied *logv1.Topic, settings []*logv1.TopicSetting) (refusal, _ error) {
	change := &logv1.ConfigureTopicRequest{Name: copied.GetName(), Id: copied.GetId(), Settings: settings}
	var answer *logv1.PreviewChangeResponse
	err := call(ctx, t.m.calls, func() (err error) {
		answer, err = t.m.cfg.Admin.PreviewChange(ctx, &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_ConfigureTopic{ConfigureTopic: change}})
		return err
	})
	if err != nil && !refusesState(err) {
		return nil, err
	}
	if refused := answer.GetRefusal(); refused != nil && errors.Is(rpc.FromError(refused), wpd.ErrInvalid) {
		return rpc.FromError(refused), nil
	}
	return nil, nil
}

// storeOverrides gives a copy the overrides of this run, and ends a stop that the run accepts. It returns the copy as
// it is then. If wpd refuses to store the overrides, they hold only for this run.
func (t *topic) storeOverrides(ctx context.Context, s sides, a *attachment) (*logv1.Topic, error) {
	var want topics.Values
	copied, refusal := t.changeState(ctx, a, s.copy, func(copied *logv1.Topic, state *importing.MirrorState) error {
		want = t.wantedOverrides(s, a, copied)
		hadOwnRetention := copied.GetMirror() == nil || overridesRetention(storedOverrides(copied))
		a.mayHaveKept = a.mayHaveKept || hadOwnRetention && !a.isNew()
		*state = importing.MirrorState{Overrides: importing.FormatOverrides(want), Warnings: storedWarnings(copied)}
		return t.m.cfg.checkStop(copied)
	})
	err := refusal
	if copied != nil && errors.Is(refusal, wpd.ErrNotAllowed) {
		copied, err = t.changeState(ctx, a, copied, func(copied *logv1.Topic, state *importing.MirrorState) error {
			*state = importing.MirrorState{Overrides: importing.FormatOverrides(withoutChange(want, copied)), Warnings: storedWarnings(copied)}
			return t.m.cfg.checkStop(copied)
		})
	}
	if copied == nil || err != nil && !refusesState(err) {
		return nil, err
	}
	if refusal != nil && len(t.m.cfg.Settings)+len(t.m.cfg.DeleteSettings) > 0 {
		t.warnOnce("wpd has not stored the overrides, so give the same --config and --delete-config to every run: %v", refusal)
	}
	t.setOverrides(want, copied, refusal != nil)
	return copied, nil
}

// wantedOverrides returns the overrides that a copy has, with the changes of this run's configuration.
func (t *topic) wantedOverrides(s sides, a *attachment, copied *logv1.Topic) topics.Values {
	known := t.knownOverrides()
	want := make(topics.Values)
	rolledBack := copied.GetId() == known.copy && copied.GetConfigVersion() < known.version // by a recovery
	switch {
	case copied.GetMirror() != nil && !known.unstored && !rolledBack:
		want = storedOverrides(copied)
	case known.values != nil:
		maps.Copy(want, known.values)
	case !a.isNew():
		want = t.guessOverrides(s, a, copied)
	}
	changes := t.m.cfg
	if known.values != nil { // a later attempt must not remove what another run has stored since
		changes.DeleteSettings = nil
	}
	return changes.changeOverrides(want)
}

// changeOverrides applies Settings and DeleteSettings to overrides, and returns them.
func (c Config) changeOverrides(overrides topics.Values) topics.Values {
	for _, name := range c.DeleteSettings {
		delete(overrides, name)
	}
	maps.Copy(overrides, c.Settings)
	return overrides
}

// storedOverrides returns a map that the caller may change.
func storedOverrides(copied *logv1.Topic) topics.Values {
	return importing.ParseOverrides(copied.GetMirror().GetOverrides())
}

// guessOverrides is for a copy without a state, which may have got overrides from an earlier release.
// Whatever makes it keep more than its source counts as one.
func (t *topic) guessOverrides(s sides, a *attachment, copied *logv1.Topic) topics.Values {
	have := settingsOf(copied)
	guessed := make(topics.Values)
	for _, name := range retentionSettings {
		if atSource, told := s.settings.Effective[name]; told && keepsMore(name, have[name], atSource) {
			guessed[name] = have[name]
		}
	}
	// With a limit, an override would end the pause, and so could cost records that the source has.
	keepsDeleted := !hasRetention(copied) && slices.ContainsFunc(a.partitions, (*partition).beginsBeforeSource)
	if len(guessed) == 0 && keepsDeleted && !overridesRetention(t.m.cfg.Settings) {
		guessed["retention.ms"] = have["retention.ms"]
	}
	for _, name := range slices.Sorted(maps.Keys(guessed)) {
		if _, given := t.m.cfg.Settings[name]; !given && !slices.Contains(t.m.cfg.DeleteSettings, name) {
			t.warnOnce("the copy keeps more records than its source, and has not stored its overrides, so %s=%s counts as one; "+
				"wpd mirror --delete-config %[1]s follows the source again", name, guessed[name])
		}
	}
	return guessed
}

func (p *partition) beginsBeforeSource() bool { return p.progress.snapshot().trimmed < p.listed.Start }

// keepsMore compares two values of one of retentionSettings.
func keepsMore(name, value, other string) bool {
	if name == topics.CleanupPolicy {
		lacks := func(policy string) bool { return strings.Contains(other, policy) && !strings.Contains(value, policy) }
		return lacks("delete") || lacks(topics.Compact)
	}
	limit, _ := strconv.ParseInt(value, 10, 64) // both values are checked
	otherLimit, _ := strconv.ParseInt(other, 10, 64)
	return otherLimit >= 0 && (limit < 0 || limit > otherLimit)
}

// withoutChange returns as much of the wanted overrides as a caller without admin may store: none that would change a
// setting. An override of the retention gets the present value, so that later runs do not follow the source's deletions.
func withoutChange(want topics.Values, copied *logv1.Topic) topics.Values {
	have := settingsOf(copied)
	allowed := make(topics.Values)
	for name, value := range want {
		if value == have[name] || slices.Contains(retentionSettings, name) {
			allowed[name] = have[name]
		}
	}
	maps.Copy(allowed, storedOverrides(copied))
	return allowed
}

// settingsOf includes the settings that have their defaults.
func settingsOf(copied *logv1.Topic) topics.Values {
	all := make(topics.Values)
	for _, setting := range topics.Settings {
		all[setting.Name] = setting.Default
	}
	for _, setting := range copied.GetSettings() {
		all[setting.GetName()] = setting.GetValue()
	}
	return all
}
