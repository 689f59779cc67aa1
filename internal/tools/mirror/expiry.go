package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/retries"
)

// The refusals of a promotion for the sake of a group that has not read records.
var (
	// ErrExpiring says that the copy still has those records.
	ErrExpiring = errors.New("groups have not read records that are past the retention")
	// ErrExpired says that only the source has some of them.
	ErrExpired = errors.New("groups have not read records that the source has, and that wpd has deleted")
	// ErrMayExpire says that wpd cannot tell which records are past the retention.
	ErrMayExpire = errors.New("groups have not read records that may be past the retention")
)

// expiry is what wpd's retention takes from one copy.
type expiry struct {
	copied *logv1.Topic

	expiring       uint64   // records that retention would trim now, if it were not paused
	atMost         bool     // expiring includes gaps
	expiringGroups []string // those that have not read all of them
	unknown        error    // why those may be too few

	expired       int64    // offsets that the source has, before the copy's start or cleaned away
	expiredGroups []string // those that have not read all of them

	// lagging are the copied groups with an offset before the source's end. Only those can refuse a promotion: another
	// group may lack an offset in a partition, but that ends only when it gets records there.
	lagging map[string]bool
}

// previewExpiry finds what is expiring. wpd tells that for any lower limit, so it asks for the next lower one.
func previewExpiry(ctx context.Context, admin *client.Admin, copied *logv1.Topic) *expiry {
	e := &expiry{copied: copied, lagging: make(map[string]bool)}
	if !hasRetention(copied) {
		return e
	}
	name, limit := "retention.ms", copied.GetConfig().GetRetentionAgeMicros()/1000
	if limit == 0 {
		name, limit = "retention.bytes", int64(min(cmp.Or(copied.GetConfig().GetRetentionBytes(), math.MaxInt64), math.MaxInt64))
	}
	change := &logv1.ConfigureTopicRequest{
		Name: copied.GetName(), Id: copied.GetId(), Settings: []*logv1.TopicSetting{{Name: name, Value: new(strconv.FormatInt(limit-1, 10))}},
	}
	var answer *logv1.PreviewChangeResponse
	err := retries.Import.Call(ctx, func() (err error) {
		answer, err = admin.PreviewChange(ctx, &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_ConfigureTopic{ConfigureTopic: change}})
		return err
	})
	switch {
	case err != nil:
		e.unknown = err
	case answer.GetRefusal() != nil:
		e.unknown = errors.New("that needs the permission admin on the topic")
	case answer.GetTightening() == nil:
		e.unknown = fmt.Errorf("%s is as low as it can be", name)
	case answer.GetUnknown() != "" || answer.GetUnreadUnknown() != "":
		e.unknown = errors.New(cmp.Or(answer.GetUnknown(), answer.GetUnreadUnknown()))
	case answer.GetTightening().GetHold() != nil: // the preview ends there, but the hold may be released at any time
		e.unknown = fmt.Errorf("the hold %q keeps them for now", answer.GetTightening().GetHold().GetName())
	}
	e.expiring = answer.GetEntries()
	e.atMost = answer.GetAtMost()
	for _, u := range answer.GetUnread() {
		if u.GetGroup() != "" {
			e.expiringGroups = append(e.expiringGroups, u.GetGroup())
		}
	}
	slices.Sort(e.expiringGroups)
	return e
}

func (e *expiry) mayExpire() bool { return e.expiring > 0 || e.unknown != nil }

// findExpiries examines topics whose groups have just been copied.
func (m *Mirror) findExpiries(ctx context.Context, all []*topic) (map[string]*expiry, error) {
	var mu sync.Mutex
	expiries := make(map[string]*expiry)
	starts := make(map[source.Partition]int64) // of the copies that may begin after their source, now or soon
	cleaned := make(map[source.Partition]cleanedAway)
	err := eachTopic(ctx, all, func(ctx context.Context, t *topic) error {
		a := t.attachment()
		var described []*logv1.Partition
		err := call(ctx, m.reads, func() error {
			copied, partitions, err := m.cfg.Admin.Topic(ctx, a.name)
			if err != nil {
				return err
			}
			e := previewExpiry(ctx, m.cfg.Admin, copied)
			if hasRetention(copied) { // it may have trimmed what the preview has not found
				if _, partitions, err = m.cfg.Admin.Topic(ctx, a.name); err != nil {
					return err
				}
			}
			mu.Lock()
			defer mu.Unlock()
			expiries[t.name] = e
			described = partitions[:min(len(a.partitions), len(partitions))]
			for i, p := range a.partitions[:len(described)] {
				if start := fetch.Offset(wpd.LSN(partitions[i].GetFirstLsn())); start > p.listed.Start || e.mayExpire() {
					starts[p.id] = start
				}
			}
			return nil
		})
		if err != nil || !t.keepsEveryValue() {
			return err
		}
		return a.each(ctx, func(ctx context.Context, p *partition) error {
			if int(p.id.Number) >= len(described) || !isCleaned(described[p.id.Number]) {
				return nil
			}
			copied := described[p.id.Number]
			found, err := p.findCleanedAway(ctx, fetch.Offset(wpd.LSN(copied.GetCleaning().GetToLsn())))
			mu.Lock()
			defer mu.Unlock()
			cleaned[p.id] = found
			starts[p.id] = fetch.Offset(wpd.LSN(copied.GetFirstLsn()))
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	if len(starts) == 0 {
		return expiries, nil
	}
	return expiries, m.compareStarts(ctx, expiries, starts, cleaned)
}

// compareStarts asks the source for its bounds again, because the copies may have followed its trims meanwhile.
func (m *Mirror) compareStarts(ctx context.Context, expiries map[string]*expiry, starts map[source.Partition]int64, cleaned map[source.Partition]cleanedAway) error {
	byTopic := func(a, b source.Partition) int { return cmp.Compare(a.Topic, b.Topic) }
	bounds, err := m.listBounds(ctx, slices.SortedFunc(maps.Keys(starts), byTopic))
	if err != nil {
		return err
	}
	for id, start := range starts {
		expiries[id.Topic].expired += max(start-bounds[id].Start, 0) + cleaned[id].count
	}
	if m.cfg.NoGroups {
		return nil
	}
	groups, err := m.cfg.Topics.Groups(ctx, m.source)
	if err != nil {
		return &SourceError{err}
	}
	copied := m.groups.status().Copied
	for _, g := range groups {
		if !slices.Contains(copied, g.Name) {
			continue
		}
		if g.Err != nil {
			return &SourceError{fmt.Errorf("read the offsets of group %q: %w", g.Name, g.Err)}
		}
		for id, committed := range g.Offsets {
			if start, examined := starts[id]; examined {
				expiries[id.Topic].noteOffset(g.Name, max(committed.Offset, bounds[id].Start), max(start, cleaned[id].end), bounds[id].End)
			}
		}
	}
	return nil
}

// noteOffset takes the next offset that a copied group would read at the source, in a partition whose copy is whole from start on.
func (e *expiry) noteOffset(group string, next, start, end int64) {
	if next < end {
		e.lagging[group] = true
	}
	if next < start && !slices.Contains(e.expiredGroups, group) {
		e.expiredGroups = append(e.expiredGroups, group)
	}
}

// warnings describes an expiry. Retention is paused until pauseEnd, which may be past. keep says how to avoid it.
func (e *expiry) warnings(pauseEnd time.Time, keep string) (all []string) {
	if e.expired > 0 {
		all = append(all, fmt.Sprintf("wpd has deleted up to %s that the source still has%s", recordsText(uint64(e.expired)), unreadText(e.expiredGroups)))
	}
	when := "within minutes"
	if time.Now().Before(pauseEnd) {
		when = "after " + pauseEnd.UTC().Format(time.RFC3339)
	}
	if e.expiring > 0 {
		count := recordsText(e.expiring)
		if e.atMost {
			count = "up to " + count
		}
		all = append(all, fmt.Sprintf("the topic has %s past its retention%s; wpd deletes them %s; to keep them, %s", count, unreadText(e.expiringGroups), when, keep))
	}
	if e.unknown != nil {
		all = append(all, fmt.Sprintf("cannot tell which records are past the retention (%v); wpd deletes those %s; to keep them, %s", e.unknown, when, keep))
	}
	return all
}

func recordsText(n uint64) string {
	if n == 1 {
		return "1 record"
	}
	return fmt.Sprintf("%d records", n)
}

func unreadText(groups []string) string {
	if len(groups) == 0 {
		return ""
	}
	return ", with some that are unread by " + groupsText(groups)
}

// namesShown bounds the groups of a topic, and the topics, that one message names.
const namesShown = 20

func groupsText(groups []string) string {
	var names []string
	for _, g := range groups {
		names = append(names, fmt.Sprintf("group %q", g))
	}
	return shortList(names, ", ")
}

func shortList(items []string, separator string) string {
	if more := len(items) - namesShown; more > 0 {
		items = append(items[:namesShown:namesShown], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(items, separator)
}

// warnOfExpiries ends a run without Config.Follow.
func (m *Mirror) warnOfExpiries(ctx context.Context, all []*topic) error {
	expiries, err := m.findExpiries(ctx, all)
	if err != nil {
		return fmt.Errorf("look for records that are past the retention: %w", err)
	}
	for _, t := range all {
		e := expiries[t.name]
		for _, text := range e.warnings(pauseEnd(e.copied), "mirror with --follow, or with a higher retention in --config") {
			t.warnOnce("%s", text)
		}
	}
	return nil
}

// warnOfExpired tells a follower's operator that the pause comes too late. The copy's start is from after the source's
// bounds, but only another mirror would have followed a trim in between.
func (t *topic) warnOfExpired(a *attachment) {
	late := func(p *partition) bool { return p.progress.snapshot().trimmed > p.listed.Start }
	intended := overridesRetention(t.m.cfg.Settings)
	if t.m.cfg.Follow && !intended && slices.ContainsFunc(a.partitions, late) {
		t.warnOnce("wpd has deleted records that the source still has; to get them back, delete the topic in wpd")
	}
}

// warnOfOwnRetention tells a follower's operator that a copy is not paused because of its overrides.
func (t *topic) warnOfOwnRetention(copied *logv1.Topic) {
	if t.m.cfg.Follow && overridesRetention(t.overrides()) && hasRetention(copied) {
		t.warnOnce("with an override of the retention or cleanup.policy, wpd's retention is not paused, and deletes records by their timestamps even if the source still has them")
	}
}

// checkExpiries refuses a promotion after which a copied group would miss records.
func (p *promotion) checkExpiries(ctx context.Context) (err error) {
	if p.expiries, err = p.findExpiries(ctx, p.pending); err != nil || p.cfg.AcceptExpired {
		return err
	}
	var deleted, expiring bool
	var unread []string
	for _, t := range p.pending {
		e := p.expiries[t.name]
		lagging := slices.DeleteFunc(slices.Clone(e.expiringGroups), func(group string) bool { return !e.lagging[group] })
		switch {
		case len(e.expiredGroups) > 0:
			deleted = true
			unread = append(unread, fmt.Sprintf("%s in topic %s (deleted)", groupsText(e.expiredGroups), t.name))
		case len(lagging) > 0:
			expiring = true
			unread = append(unread, fmt.Sprintf("%s in topic %s (not deleted yet)", groupsText(lagging), t.name))
		case e.unknown != nil && len(e.lagging) > 0:
			lagging = slices.Sorted(maps.Keys(e.lagging))
			unread = append(unread, fmt.Sprintf("%s in topic %s (cannot tell which: %v)", groupsText(lagging), t.name, e.unknown))
		}
	}
	kind := ErrMayExpire
	switch {
	case len(unread) == 0:
		return nil
	case deleted:
		kind = ErrExpired
	case expiring:
		kind = ErrExpiring
	}
	return fmt.Errorf("%w: %s", kind, shortList(unread, "; "))
}

// resumeRetention follows the promotion of the pending topics.
func (p *promotion) resumeRetention(ctx context.Context) error {
	return eachTopic(ctx, p.pending, func(ctx context.Context, t *topic) error {
		return call(ctx, p.calls, func() error {
			for _, text := range p.expiries[t.name].resume(ctx, p.cfg.Admin, pauseAfterPromotion) {
				t.warnOnce("%s", text)
			}
			return nil
		})
	})
}

// resumeWithoutSource follows such a promotion. Records past the retention get a longer pause, because they may exist
// nowhere else.
func resumeWithoutSource(ctx context.Context, admin *client.Admin, copied *logv1.Topic) (warnings []string) {
	if !copied.GetImporting() { // an earlier call has promoted it
		return nil
	}
	return previewExpiry(ctx, admin, copied).resume(ctx, admin, pauseMax)
}

// resume lets the retention of a copy that was just promoted go on: after a time if it would delete records, and
// otherwise at once. The promotion stands if that fails.
func (e *expiry) resume(ctx context.Context, admin *client.Admin, after time.Duration) (warnings []string) {
	if !e.mayExpire() {
		after = 0
	}
	end, err := endPause(ctx, admin, e.copied, after)
	warnings = e.warnings(end, e.howToKeep())
	if err != nil && time.Now().Before(end) {
		warnings = append(warnings, fmt.Sprintf("retention stays paused until %s: %v", end.UTC().Format(time.RFC3339), err))
	}
	return warnings
}

// previewResume returns the warnings that resume would.
func (e *expiry) previewResume(after time.Duration) []string {
	end := time.Now().Add(after)
	if pausedByOperator(e.copied) {
		end = pauseEnd(e.copied)
	}
	return e.warnings(end, e.howToKeep())
}

func (e *expiry) howToKeep() string {
	return fmt.Sprintf("raise the retention after the promotion, or remove it with: wpd topic set %s --retention-age 0 --retention-bytes 0", e.copied.GetName())
}
