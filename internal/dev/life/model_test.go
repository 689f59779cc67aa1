package life

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
)

// model is what the cluster has acknowledged.
type model struct {
	topics    []*topic // that exist
	trash     []*item
	erased    []*topic
	entries   []*entry        // of all logs
	uncertain map[string]bool // the data of the appends that ended with an error, which may be stored
	serial    int
}

// topic is a log, or a topic with its partitions. Every log is a topic, and can grow.
type topic struct {
	name string
	logs []*log
	settings
	encrypted bool
	mirrored  bool
	journaled bool
	shared    bool // a fork or a restored log has its entries too, so an erasure would not end them
	expired   bool // it has had the short retention, which a recovery from old metadata may bring back
}

// settings are those that let a log drop entries.
type settings struct {
	retention time.Duration
	compacted bool
}

// The two retention limits. Any entry may outlive the short one, and none outlives the long one.
const (
	shortRetention = 2 * time.Second
	longRetention  = 30 * 24 * time.Hour
)

type log struct {
	name    string
	id      wpd.LogID
	entries []*entry // by LSN, the released ones too
	from    wpd.LSN  // a trim or an earlier retention has released the entries before it
	term    uint64   // 0: the log is not exclusive
	holds   map[string]wpd.LSN
	cursors map[string]wpd.LSN // they only move forward
	groups  map[string]wpd.LSN // likewise; a Kafka offset is one less

	snapshots   map[wpd.LSN]string // all that were saved, by their next LSN
	ownSnapshot bool               // the newest was saved to this log

	cleanedTo wpd.LSN // the end of its cleaned part at the time of the damage
}

// entry is shared by the logs that share it in the bucket.
type entry struct {
	lsn    wpd.LSN
	key    string
	data   string    // unique, except in a log that was restored from a backup
	origin wpd.LogID // the log that stored it
	marker wpd.LSN   // of its transaction; 0 if it has none
	fate   fate

	tombstone bool // its data is then that of [tombstoneOf]
}

// tombstoneOf stands for the data of a tombstone, in the model and in a reading.
func tombstoneOf(key string) string { return "tombstone of " + key }

func isUntraceable(e *entry) bool { return e.fate.untraceable }

// item is an item of the trash. It has all entries that its topic has or gets, under the earlier rules.
type item struct {
	id     uint64
	name   string
	topic  *topic
	only   *log // the partition that was trimmed; nil for any other change
	before settings
	from   map[*log]wpd.LSN
}

// unique returns a name or data that the life has not used, and that is no prefix of another.
func (m *model) unique(prefix string) string {
	m.serial++
	return fmt.Sprintf("%s%04d", prefix, m.serial)
}

func newLog() *log {
	return &log{holds: map[string]wpd.LSN{}, cursors: map[string]wpd.LSN{}, groups: map[string]wpd.LSN{}, snapshots: map[wpd.LSN]string{}}
}

// end is the LSN after the last entry.
func (g *log) end() wpd.LSN {
	if len(g.entries) == 0 {
		return 1
	}
	return g.entries[len(g.entries)-1].lsn + 1
}

// held is the LSN of the lowest hold, or one beyond all.
func (g *log) held() wpd.LSN {
	return slices.Min(append(slices.Collect(maps.Values(g.holds)), math.MaxUint64))
}

// snapshotted is the next LSN of the newest snapshot, or 0.
func (g *log) snapshotted() wpd.LSN {
	return slices.Max(append(slices.Collect(maps.Keys(g.snapshots)), 0))
}

// kept returns the entries that the log must keep under the settings.
func (g *log) kept(s settings) (kept []*entry) {
	last := map[string]*entry{}
	for _, e := range g.entries {
		last[e.key] = e
	}
	for _, e := range g.entries {
		expires := s.retention == shortRetention && e.lsn < g.held()
		cleaned := s.compacted && (last[e.key] != e || e.tombstone)
		if e.lsn >= g.from && !expires && !cleaned {
			kept = append(kept, e)
		}
	}
	return kept
}

// fork returns a log with the same entries and term, and without holds and positions.
func (g *log) fork() *log {
	f := newLog()
	f.entries = slices.Clone(g.entries)
	f.from = g.from
	f.term = g.term
	f.snapshots = maps.Clone(g.snapshots)
	return f
}

func (t *topic) fork(name string) *topic {
	t.shared = true
	f := *t
	f.name = name
	f.logs = nil
	for _, g := range t.logs {
		f.logs = append(f.logs, g.fork())
	}
	return &f
}

// restored returns the topic that a restore of the item makes.
func (it *item) restored(name string) *topic {
	t := it.topic.fork(name)
	t.settings = it.before
	t.mirrored = false
	for i, g := range it.topic.logs {
		t.logs[i].from = it.from[g]
	}
	if it.only != nil {
		t.logs = []*log{t.logs[slices.Index(it.topic.logs, it.only)]}
	}
	return t
}

func (m *model) remove(t *topic) {
	m.topics = slices.DeleteFunc(m.topics, func(other *topic) bool { return other == t })
}

// acknowledged adds an entry to a log. It reports false if an entry that must not be forgotten had that LSN or a later one.
func (m *model) acknowledged(g *log, e *entry) bool {
	e.origin = g.id
	m.entries = append(m.entries, e)
	replaced := func(old *entry) bool { return old.lsn >= e.lsn }
	ok := !slices.ContainsFunc(g.entries, func(old *entry) bool { return replaced(old) && !old.fate.untraceable })
	g.entries = append(slices.DeleteFunc(g.entries, replaced), e)
	return ok
}
