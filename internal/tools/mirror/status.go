package mirror

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/wal/importing"
)

// State is what a mirror does with a topic.
type State string

// The states of a topic. An attempt leads from Starting to Copying, and ends in one of the others. A follower makes
// the next attempt at once from Starting, and with the next view from Retrying. From Standby it does when the other
// mirror stalls, from Stopped when either side's topic is created or deleted, and from Promoted when the source's is.
const (
	Starting State = "starting"
	Copying  State = "copying"
	CaughtUp State = "caught_up" // never with Config.Follow
	Retrying State = "retrying"  // only with Config.Follow
	Standby  State = "standby"   // likewise; another mirror has the topic
	Stopped  State = "stopped"
	Promoted State = "promoted"
	Ready    State = "ready" // only with Config.DryRun; it would have been promoted
)

// Status is what a mirror has done so far.
type Status struct {
	Topics []TopicStatus `json:"topics"` // by name
	Groups GroupStatus   `json:"groups"`
	DryRun bool          `json:"dry_run,omitzero"`
}

// TopicStatus is the progress of one topic.
type TopicStatus struct {
	Name       string `json:"name"`
	State      State  `json:"state"`
	Partitions int    `json:"partitions"`
	// Records and Bytes count what this process has fetched for the copy.
	Records int64 `json:"records"`
	Bytes   int64 `json:"bytes"`
	// Lag is the offsets that the copy lacks, as of the source's last answers.
	Lag int64 `json:"lag"`
	// LagSeconds is how long ago the source had no more than the copy has now. If that is not known, it counts from
	// when this process found the topic.
	LagSeconds float64  `json:"lag_seconds"`
	Overrides  []string `json:"overrides,omitempty"` // as NAME=VALUE
	Warnings   []string `json:"warnings,omitempty"`
	Error      string   `json:"error,omitempty"`
	Err        error    `json:"-"`
}

// Status describes the mirror as it is now.
func (m *Mirror) Status() Status {
	s := Status{Topics: []TopicStatus{}, Groups: m.groups.status(), DryRun: m.cfg.DryRun}
	for _, t := range m.allTopics() {
		s.Topics = append(s.Topics, t.status())
	}
	return s
}

func (m *Mirror) allTopics() (all []*topic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(m.topics)) {
		all = append(all, m.topics[name])
	}
	return all
}

func (m *Mirror) topicsIn(state State) []*topic {
	return slices.DeleteFunc(m.allTopics(), func(t *topic) bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.state != state
	})
}

func (t *topic) status() TopicStatus {
	t.mu.Lock()
	s := TopicStatus{Name: t.name, State: t.state, Records: t.records, Bytes: t.bytes, Warnings: slices.Clone(t.warnings), Err: t.err}
	s.Overrides = importing.FormatOverrides(t.known.values)
	a := t.attached
	t.mu.Unlock()
	if s.Err != nil {
		s.Error = s.Err.Error()
	}
	if described := t.m.view.Load().topics[t.name].source; described != nil {
		s.Partitions = len(described.Partitions)
	}
	switch {
	case s.State == Promoted || s.State == Standby:
	case a == nil:
		s.LagSeconds = time.Since(t.found).Seconds()
	default:
		for _, p := range a.partitions {
			now := p.progress.snapshot()
			s.Lag += max(now.end-now.copied, 0)
			if now.complete.IsZero() {
				now.complete = t.found
			}
			s.LagSeconds = max(s.LagSeconds, time.Since(now.complete).Seconds())
		}
	}
	return s
}

// positions are the offsets of one partition on both sides.
type positions struct {
	start, end int64     // of the source
	copied     int64     // the copy is durable before it
	opened     bool      // otherwise copied is only a lower bound
	trimmed    int64     // the copy was told to begin there
	complete   time.Time // the copy has all that the source had then; zero: not known
}

// progress has the positions of a partition. Safe for concurrent use.
type progress struct {
	mu     sync.Mutex
	known  positions
	writer *importing.Writer
	// The copy is complete as of goalTime once it has reached goal.
	goal     int64
	goalTime time.Time
}

func (p *progress) begin(b source.Bounds, first int64) {
	p.known = positions{start: b.Start, end: b.End, copied: first, trimmed: first}
}

func (p *progress) setWriter(w *importing.Writer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writer = w
	p.known.opened = true
}

// observe takes the source's bounds as of a time, which may be zero.
func (p *progress) observe(start, end int64, asked time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.known.start = max(p.known.start, start)
	p.known.end = end
	p.advanceLocked()
	if p.goalTime.IsZero() {
		p.goal, p.goalTime = end, asked
	}
}

func (p *progress) advanceLocked() {
	if p.writer == nil {
		return
	}
	p.known.copied = fetch.Offset(p.writer.Acknowledged())
	if !p.goalTime.IsZero() && p.known.copied >= p.goal {
		p.known.complete = p.goalTime
		p.goalTime = time.Time{}
	}
}

// noteCopied is for a partition without a writer.
func (p *progress) noteCopied(offset int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.known.copied = offset
	p.known.opened = true
}

func (p *progress) noteTrim(before int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.known.trimmed = before
}

func (p *progress) snapshot() positions {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.advanceLocked()
	return p.known
}
