// Package verify compares topics of a Kafka cluster with their copies in wpd.
//
// It shares no code with the copying of records: it reads the source with an ordinary read_committed consumer, and
// wpd with a wpd.Reader. The comparison ends at the offsets that the source had when it began.
// Both sides may grow, and may be trimmed and compacted meanwhile. What only one side has for such
// a reason is counted as not compared, and never as equal.
package verify

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/topics"
)

// Options say what to compare.
type Options struct {
	Source []kgo.Opt
	Topics source.Patterns
	Client *wpd.Client
	Admin  *client.Admin
	// Settings are expected in wpd in place of the source's.
	Settings topics.Values
	NoGroups bool
	// Wait is how long a running mirror gets to copy what the source had at the start.
	Wait time.Duration
	// Progress, unless it is nil, is told the partitions that are done, and the records so far.
	Progress func(done, partitions int, records int64)
}

// Result is the outcome of a comparison.
type Result int

// The results, from the best to the worst.
const (
	Equal       Result = iota
	EqualInPart        // equal where both sides have data, and there is a harmless reason for the rest
	Incomplete         // no difference was found, but the copy is behind, or a part could not be read
	Different
)

func (r Result) String() string {
	return [...]string{"equal", "equal in part", "incomplete", "different"}[r]
}

// MarshalText implements encoding.TextMarshaler.
func (r Result) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// Finding is one reason why something is not Equal. It never quotes a record.
type Finding struct {
	Result    Result `json:"result"`
	Partition *int32 `json:"partition,omitempty"`
	Text      string `json:"text"`
	setup     bool   // it is about settings or empty partitions, and about no record or offset
}

// Item is the comparison of one topic or group.
type Item struct {
	Name       string    `json:"name"`
	Result     Result    `json:"result"`
	Partitions int       `json:"partitions"`
	Equal      int64     `json:"equal"` // records of a topic, or offsets of a group
	Findings   []Finding `json:"findings,omitempty"`
}

func (i *Item) add(r Result, partition *int32, format string, args ...any) {
	i.Result = max(i.Result, r)
	i.Findings = append(i.Findings, Finding{Result: r, Partition: partition, Text: fmt.Sprintf(format, args...)})
}

func (i *Item) addSetup(r Result, format string, args ...any) {
	i.add(r, nil, format, args...)
	i.Findings[len(i.Findings)-1].setup = true
}

// Report is the outcome of Run.
type Report struct {
	Result Result  `json:"result"`
	Topics []*Item `json:"topics"`
	Groups []*Item `json:"groups"`
	// Warnings name what is not compared although the options cover it.
	Warnings []string `json:"warnings,omitempty"`
}

// DataDiffer reports whether records or offsets are Different, and not only settings or the number of partitions.
func (r *Report) DataDiffer() bool {
	return slices.ContainsFunc(slices.Concat(r.Topics, r.Groups), func(i *Item) bool {
		return slices.ContainsFunc(i.Findings, func(f Finding) bool { return f.Result == Different && !f.setup })
	})
}

// topic is a topic of the source, and its copy.
type topic struct {
	*Item
	log        string
	source     kmsg.MetadataResponseTopic
	copy       *logv1.Topic // nil if wpd has none
	partitions []*logv1.Partition
	compacted  bool // on either side
}

// behind is the result for something that the copy lacks. A mirror may still bring it, unless the topic is promoted.
func (t *topic) behind() Result {
	if t.copy.GetImporting() {
		return Incomplete
	}
	return Different
}

type run struct {
	Options
	source    *kgo.Client
	deadline  time.Time // of Wait
	topics    []*topic
	leftOut   []string                           // the brokers' own topics that Options.Topics covers
	bounds    map[source.Partition]source.Bounds // at the start
	positions map[source.Partition][]position    // of the groups in wpd

	mu          sync.Mutex // guards the topics' items while partitions are compared
	records     atomic.Int64
	pendingKeys atomic.Int64
}

// Run compares. Differences are in the report; an error means that there is no report.
func Run(ctx context.Context, o Options) (*Report, error) {
	o.Source = mirror.WithValueParts(o.Source)
	kafka, err := kgo.NewClient(o.Source...)
	if err != nil {
		return nil, err
	}
	defer kafka.Close()
	r := &run{Options: o, source: kafka, positions: make(map[source.Partition][]position)}
	copies, err := o.Admin.Topics(ctx, &logv1.ListTopicsRequest{})
	if err != nil {
		return nil, fmt.Errorf("list wpd's topics: %w", err)
	}
	selection, err := o.Topics.Select(ctx, kafka, mirror.Copies(copies).Has)
	if err != nil {
		return nil, err
	}
	r.leftOut = selection.LeftOut
	// The groups come before the ends, so that no offset lies beyond the records that are awaited.
	groups, err := r.sourceGroups(ctx)
	if err != nil {
		return nil, err
	}
	report := &Report{Groups: []*Item{}}
	var partitions []source.Partition
	for _, meta := range selection.Topics {
		t := &topic{Item: &Item{Name: *meta.Topic, Partitions: len(meta.Partitions)}, source: meta}
		report.Topics = append(report.Topics, t.Item)
		if t.log, err = topics.LogName(t.Name); err == nil {
			err = kerr.ErrorForCode(meta.ErrorCode)
		}
		if err != nil {
			t.add(Incomplete, nil, "not compared: %v", err)
			continue
		}
		r.topics = append(r.topics, t)
		partitions = append(partitions, source.PartitionsOf(meta)...)
	}
	r.bounds = source.ListBounds(ctx, kafka, partitions)
	r.deadline = time.Now().Add(o.Wait)
	r.addMissingAtSource(report, copies, selection.Unmatched)
	r.addWarnings(ctx, report)
	if err := r.awaitCopies(ctx); err != nil {
		return nil, err
	}
	if err := r.compareSettings(ctx); err != nil {
		return nil, err
	}
	if err := r.compareGroups(ctx, report, groups); err != nil {
		return nil, err
	}
	if err := r.compareRecords(ctx); err != nil {
		return nil, err
	}
	for _, item := range slices.Concat(report.Topics, report.Groups) {
		report.Result = max(report.Result, item.Result)
		slices.SortStableFunc(item.Findings, func(a, b Finding) int {
			return cmp.Or(cmp.Compare(b.Result, a.Result), cmp.Compare(*cmp.Or(a.Partition, new(int32(-1))), *cmp.Or(b.Partition, new(int32(-1)))))
		})
	}
	return report, nil
}

func (r *run) addWarnings(ctx context.Context, report *Report) {
	for _, name := range r.leftOut {
		report.Warnings = append(report.Warnings, fmt.Sprintf("topic %s: %s", name, source.LeftOutReason))
	}
	if r.NoGroups {
		return
	}
	if warning := source.HiddenGroups(ctx, r.source); warning != "" {
		report.Warnings = append(report.Warnings, warning)
		report.Result = EqualInPart
	}
}

// addMissingAtSource reports the patterns that select nothing, and the unfinished copies whose topic the source does not show.
func (r *run) addMissingAtSource(report *Report, copies []*logv1.Topic, unmatched []string) {
	listed := make(map[string]bool)
	for _, item := range report.Topics {
		listed[item.Name] = true
	}
	names := unmatched
	for _, t := range copies {
		if name := t.GetKafkaName(); t.GetImporting() && r.Topics.Match(name) && !listed[name] && !slices.Contains(unmatched, name) {
			names = append(names, name)
		}
	}
	for _, name := range names {
		item := &Item{Name: name}
		item.add(Incomplete, nil, "not compared: %s", source.UnmatchedReason)
		report.Topics = append(report.Topics, item)
	}
}

// pause waits before the next look at wpd. It returns false once Wait is over.
func (r *run) pause(ctx context.Context) bool {
	left := time.Until(r.deadline)
	if left <= 0 {
		return false
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(min(left, 250*time.Millisecond)):
		return true
	}
}

// awaitCopies describes the copies, once they have caught up or Wait is over. It drops the topics that have none.
func (r *run) awaitCopies(ctx context.Context) error {
	for _, t := range r.topics {
		var err error
		for again := true; again; again = err == nil && t.copy.GetImporting() && !r.caughtUp(t) && r.pause(ctx) {
			t.copy, t.partitions, err = r.Admin.Topic(ctx, t.log)
		}
		if err != nil {
			t.copy = nil
			t.add(Incomplete, nil, "not compared: in wpd: %v", err)
			continue
		}
		if reason := t.copy.GetMirror().GetStopReason(); reason != "" && t.copy.GetImporting() { // compaction may hide the difference by now
			t.add(Different, nil, "the copy has stopped: %s", reason)
		}
		switch have := len(t.partitions); {
		case have < t.Partitions && slices.ContainsFunc(source.PartitionsOf(t.source)[have:], r.mayHaveRecords):
			t.add(t.behind(), nil, "the source has %d partitions, and wpd only %d, so it lacks the records of the others", t.Partitions, have)
		case have < t.Partitions:
			t.addSetup(t.behind(), "the source has %d partitions, and wpd only %d", t.Partitions, have)
		case have > t.Partitions && t.copy.GetImporting():
			t.addSetup(Different, "wpd has %d partitions, and the source only %d", have, t.Partitions)
		case have > t.Partitions:
			t.add(EqualInPart, nil, "not compared: the partitions from %d on, which only wpd has", t.Partitions)
		}
	}
	r.topics = slices.DeleteFunc(r.topics, func(t *topic) bool { return t.copy == nil })
	return ctx.Err()
}

func (r *run) mayHaveRecords(p source.Partition) bool {
	b := r.bounds[p]
	return b.Err != nil || b.Start < b.End
}

func (r *run) caughtUp(t *topic) bool {
	return !slices.ContainsFunc(source.PartitionsOf(t.source), func(p source.Partition) bool {
		return int(p.Number) >= len(t.partitions) || offsetOf(t.partitions[p.Number].GetTailLsn()) < r.bounds[p].Stable
	})
}

func offsetOf[N wpd.LSN | uint64](lsn N) int64 { return int64(lsn) - 1 }

func (r *run) compareSettings(ctx context.Context) error {
	var names []string
	for _, t := range r.topics {
		names = append(names, t.Name)
	}
	described, err := source.DescribeConfigs(ctx, r.source, names)
	if err != nil {
		return err
	}
	for _, t := range r.topics {
		want := described[t.Name]
		have := make(topics.Values)
		for _, s := range topics.Settings {
			have[s.Name] = s.Default
		}
		for _, s := range t.copy.GetSettings() {
			have[s.GetName()] = s.GetValue()
		}
		t.compacted = want.MayCompact() || compacts(have)
		if want.Err != nil {
			t.add(Incomplete, nil, "the settings are not compared: %v", want.Err)
			continue
		}
		overrides := importing.ParseOverrides(t.copy.GetMirror().GetOverrides())
		maps.Copy(overrides, r.Settings)
		for _, name := range slices.Sorted(maps.Keys(overrides)) {
			if have[name] != overrides[name] {
				t.addSetup(Different, "%s should be %q, and is %q in wpd", name, overrides[name], have[name])
			}
		}
		for _, name := range slices.Sorted(maps.Keys(want.Effective)) {
			_, replaced := overrides[name]
			switch {
			case have[name] == want.Effective[name]:
			case replaced || strings.HasPrefix(name, "wpd."): // each cluster chooses its own durability and encryption
				t.add(EqualInPart, nil, "%s is %q at the source, and %q in wpd, which has its own", name, want.Effective[name], have[name])
			default:
				t.addSetup(Different, "%s is %q at the source, and %q in wpd", name, want.Effective[name], have[name])
			}
		}
		if kind := t.copy.GetConfig().GetContentType(); want.ContentType != "" && kind != want.ContentType {
			t.addSetup(Different, "the content type is %q at the source, and %q in wpd", want.ContentType, kind)
		}
		for _, s := range want.LeftOut {
			t.add(EqualInPart, nil, "not compared: the setting %q: %s", s.Name, s.Reason)
		}
	}
	return nil
}

func compacts(v topics.Values) bool {
	var c topics.Config
	v.Store(&c)
	return c.Compacts()
}
