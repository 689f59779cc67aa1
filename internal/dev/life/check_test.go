package life

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// check compares the repaired cluster with the model.
func (l *life) check(beforeDamage bookmark) {
	l.doing = "the restart after the repair" // which empties the caches
	l.must(errors.Join(l.stop(), l.start()))
	l.doing = "the check"
	if l.forgetful() {
		l.note("the newest metadata are lost")
	}
	l.findLogs()
	for _, t := range l.topics {
		for _, g := range t.logs {
			l.checkSettings(t, g)
			l.checkPositions(g)
			l.checkSnapshot(g)
		}
	}
	l.checkAppends()
	l.cycle(nil) // with settings that were forgotten, this would drop entries
	for _, t := range l.topics {
		l.checkEntries("", t, l.verifyBoth)
	}
	l.checkPrefix(beforeDamage)
	l.checkTrash()
	l.checkErased()
	for _, p := range l.probes() {
		if r := p.run(); r.err() != nil {
			l.fatalf("fails after the repair: "+p.name, "%v", r.err())
		}
	}
	if l.features[backups] && len(l.topics) > 0 {
		l.checkRestore(pick(l, l.topics))
	}
}

// forgetful reports whether the cluster may have had to do without its newest metadata. A recovery then says what it
// cannot know. A stateless node that has lost its last records and their checkpoint cannot even notice.
func (l *life) forgetful() bool {
	recoveredFromBucket := l.recovered && (l.config.Stateless || l.lostDataDir)
	return l.lostCheckpoint && (recoveredFromBucket || l.deletedRecord)
}

// findLogs finds each log by its id, because a recovery renames one whose name it has found twice. It takes the logs
// that are gone out of the model, and what a forgetful recovery cannot know.
func (l *life) findLogs() {
	names := map[wpd.LogID]string{}
	for info, err := range l.server.Client().Logs(l.ctx(), "") {
		l.must(err)
		names[info.ID] = info.Name
	}
	for _, t := range slices.Clone(l.topics) {
		if l.forgetful() && t.expired {
			t.retention = shortRetention
		}
		for _, g := range t.logs {
			if l.forgetful() {
				clear(g.holds)
			}
			needed := slices.ContainsFunc(g.kept(t.settings), func(e *entry) bool { return e.origin == g.id && l.hasCopy(t, g, e) })
			if names[g.id] == "" && (needed || !l.forgetful()) {
				l.errorf("a log is gone", "%s, with id %d", g.name, g.id)
			}
			g.name = names[g.id]
		}
		if slices.ContainsFunc(t.logs, func(g *log) bool { return g.name == "" }) {
			l.remove(t)
		}
		t.name, _ = partitionOf(t.logs[0])
	}
}

func (l *life) checkSettings(t *topic, g *log) {
	if g.term > 0 && !l.isFenced(g, g.term-1) && !(l.forgetful() && l.lostForGood) {
		l.errorf("an old term can append", "term %d of %s", g.term-1, g.name)
	}
	if l.forgetful() {
		return
	}
	info, err := l.handle(g).Info(l.ctx())
	l.must(err)
	for name, from := range g.holds {
		if bytes.Contains(l.lostRecords, []byte(name)) {
			l.note(holdKept)
		}
		if !slices.ContainsFunc(info.Holds, func(h wpd.Hold) bool { return h.Name == name && h.From <= from }) {
			l.errorf("a hold is forgotten", "%s of %s, which has %v", name, g.name, info.Holds)
		}
	}
	if got := (settings{info.Config.RetentionAge, info.Config.Compaction.Enabled}); got != t.settings {
		l.errorf("a setting is forgotten", "%s has %+v, want %+v", g.name, got, t.settings)
	}
	if t.mirrored && l.source.overridden && len(info.MirrorOverrides) == 0 {
		l.errorf("a mirror's override is forgotten", "%s", g.name)
	}
}

// checkPositions checks the cursors and groups of a log. They may only fall back if their commits may be lost, or the
// log's end is.
func (l *life) checkPositions(g *log) {
	setBack := slices.ContainsFunc(g.entries, isUntraceable)
	compare := func(kind, name string, got, committed wpd.LSN, err error) {
		switch {
		case err != nil:
			l.errorf("a "+kind+" cannot be read", "%s of %s: %v", name, g.name, err)
		case got > committed:
			l.errorf("a "+kind+" is ahead of its commit", "%s of %s is at LSN %d, want %d", name, g.name, got, committed)
		case got < committed && !l.lostInternal && !setBack:
			l.errorf("a "+kind+" has lost its commit", "%s of %s is at LSN %d, want %d", name, g.name, got, committed)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(g.cursors)) {
		c, err := l.handle(g).Cursor(l.ctx(), name)
		if errors.Is(err, wpd.ErrNotFound) {
			err = nil
		}
		compare("cursor", name, c.Next, g.cursors[name], err)
	}
	for _, name := range slices.Sorted(maps.Keys(g.groups)) {
		next, err := l.groupPosition(g, name)
		compare("group", name, next, g.groups[name], err)
	}
}

func (l *life) checkSnapshot(g *log) {
	if !g.ownSnapshot {
		return
	}
	var data []byte
	s, err := l.handle(g).OpenSnapshot(l.ctx())
	if err == nil {
		data, err = io.ReadAll(s)
		err = errors.Join(err, s.Close())
	}
	switch {
	case l.lostInternal && errs.Has[*wpd.DataLossError](err), l.forgetful() && errors.Is(err, wpd.ErrNotFound):
	case errors.Is(err, wpd.ErrNotFound) && l.cleaningOf(g).DroppedTombstone >= g.snapshotted(): // the snapshot may have the deleted key
	case err != nil:
		l.errorf("a snapshot cannot be read", "%s: %v", g.name, err)
	case string(data) != g.snapshots[s.Info().Next]:
		l.errorf("a snapshot has wrong bytes", "%s: %q", g.name, data)
	case s.Info().Next != g.snapshotted() && !l.forgetful():
		l.errorf("a snapshot is forgotten", "%s has one before LSN %d, want %d", g.name, s.Info().Next, g.snapshotted())
	}
}

func (l *life) cleaningOf(g *log) wpd.CleaningInfo {
	info, err := l.handle(g).Info(l.ctx())
	l.must(err)
	return info.Cleaning
}

// checkAppends writes to every log, and to the internal ones that the seed uses.
func (l *life) checkAppends() {
	try := func(what string, g *log, err error) {
		if err != nil {
			l.errorf(what+" fails after the repair", "%s: %v", g.name, err)
		}
	}
	if t := l.anyTopic(func(t *topic) bool { return t.mirrored }); t != nil {
		try("the mirror", t.logs[0], l.mirrorAfterRepair(t))
	}
	for _, t := range l.topics {
		for _, g := range t.logs {
			if !t.mirrored {
				try("an append", g, l.appendTo(g))
			}
			if len(g.cursors) > 0 {
				try("a cursor's commit", g, l.commitCursorOf(g))
			}
			if len(g.groups) > 0 {
				try("a group's commit", g, l.commitOffsetOf(g))
			}
		}
	}
	if t := l.anyTopic(isOrdinary); t != nil && l.features[transactions] {
		try("a transaction", t.logs[0], l.appendAtomicallyTo(t))
	}
}

func (l *life) verifyLive() []verification {
	return []verification{parseVerification(l.command("verify"))}
}

func (l *life) verifyBoth() []verification {
	return append(l.verifyLive(), parseVerification(l.run("verify", "--bucket", l.bucket)))
}

// checkEntries reads the logs of a topic. where begins the kinds of its failures. A reader must name each lost entry,
// except in a log that is compacted by key. There it is enough if each of the verifications does.
func (l *life) checkEntries(where string, t *topic, verify func() []verification) {
	verify = sync.OnceValue(verify)
	for _, g := range t.logs {
		r, err := l.read(g.name)
		if err != nil {
			l.errorf(where+"a log cannot be read", "%s: %v", g.name, err)
			continue
		}
		l.logf("read %s from LSN %d: %v, lost %v", g.name, r.first, slices.Sorted(maps.Keys(r.entries)), r.lost)
		l.checkBytes(where, g, r)
		named := func(e *entry) bool {
			if r.hasLost(e.lsn) {
				return true
			}
			noted := t.compacted && !slices.ContainsFunc(verify(), func(v verification) bool { return !v.accepts(g, e) })
			if noted {
				l.note(cleanedPastLoss)
			}
			return noted
		}
		if t.compacted {
			l.checkDeletedKeys(where, g, r, named)
		}
		for _, e := range g.kept(t.settings) {
			switch {
			case r.entries[e.lsn] == e.data:
				if e.fate.onlyInBackup && !t.compacted {
					l.note("an entry has come back from the backup")
				}
				if e.fate.lostInBase && !e.fate.inBase && t.compacted {
					l.note(originalUsed)
				}
			case e.fate.untraceable:
				l.note(lostWithoutTrace)
			case !named(e) && l.forgetful() && !l.hasCopy(t, g, e) && e.lsn < r.first:
				l.note("a lost first entry passes for a trimmed one") // docs/use/guarantees.md allows that
			case !named(e):
				l.errorf(where+"an entry is skipped in silence", "LSN %d of %s, %+v", e.lsn, g.name, e.fate)
			case l.hasCopy(t, g, e):
				l.errorf(where+"an entry is lost though "+copyOf(t, e), "LSN %d of %s, %+v", e.lsn, g.name, e.fate)
			default:
				l.note("a lost entry is named")
			}
		}
	}
}

// accepts reports whether a note names an entry of a log as an accepted loss.
func (v verification) accepts(g *log, e *entry) bool {
	return slices.ContainsFunc(v.Notes, func(n finding) bool {
		return n.Kind == "accepted" && n.Log == g.id && n.From <= e.lsn && e.lsn < n.To
	})
}

// checkDeletedKeys checks that a tombstone has gone only with all earlier values of its key, unless its loss is named.
func (l *life) checkDeletedKeys(where string, g *log, r reading, named func(*entry) bool) {
	for i, e := range g.entries {
		isLast := !slices.ContainsFunc(g.entries[i+1:], func(later *entry) bool { return later.key == e.key })
		if !e.tombstone || !isLast || e.lsn < r.first || r.entries[e.lsn] == e.data || e.fate.untraceable {
			continue
		}
		l.note(tombstoneGone)
		isBack := slices.ContainsFunc(g.entries[:i], func(old *entry) bool {
			return old.key == e.key && !old.tombstone && r.entries[old.lsn] == old.data
		})
		if isBack && !(l.lostForGood && named(e)) {
			l.errorf(where+"a deleted key is back", "%s, whose tombstone had LSN %d of %s", e.key, e.lsn, g.name)
		}
	}
}

func copyOf(t *topic, e *entry) string {
	switch {
	case t.compacted:
		return "a copy is intact, in a log that is compacted by key"
	case e.fate.onlyInBackup:
		return "the backup had it"
	}
	return "the bucket had it"
}

// checkBytes checks that a read has only entries that were appended, each at its LSN.
func (l *life) checkBytes(where string, g *log, r reading) {
	for lsn, data := range r.entries {
		i := slices.IndexFunc(g.entries, func(e *entry) bool { return e.lsn == lsn })
		free := i < 0 || g.entries[i].fate.untraceable
		if !(i >= 0 && g.entries[i].data == data) && !(free && l.uncertain[data]) {
			l.errorf(where+"a log has a wrong entry", "%q at LSN %d of %s", data, lsn, g.name)
		}
	}
}

// checkTrash restores every item.
func (l *life) checkTrash() {
	const where = "from the trash: "
	listed := map[uint64]bool{}
	for it, err := range l.server.Client().Trash(l.ctx(), "") {
		l.must(err)
		listed[it.ID] = true
	}
	for _, it := range l.trash {
		if !listed[it.id] {
			if !l.forgetful() {
				l.errorf("an item of the trash is forgotten", "item %d, of %s", it.id, it.name)
			}
			continue
		}
		t, err := l.restoreItem(it, l.unique("undone"))
		if err != nil {
			l.errorf(where+"the restore fails", "%v", err)
			continue
		}
		if found := l.bind(t); found < len(t.logs) {
			if !l.forgetful() {
				l.errorf(lacksPartition, "%s has %d, want %d", t.name, found, len(t.logs))
			}
			t.logs = t.logs[:found]
		}
		l.checkEntries(where, t, l.verifyLive) // the bucket may not know the log yet
	}
}

// checkErased looks for erased entries in the cluster, the bucket and the backups.
func (l *life) checkErased() {
	for _, t := range l.erased {
		for partition, g := range t.logs {
			r, _ := l.read(g.name) // it should fail
			found := strings.Join(slices.Collect(maps.Values(r.entries)), " ")
			for _, dir := range append(l.existingBackups(), l.bucket) {
				found += l.run(append([]string{"read", fsm.PartitionName(t.name, partition), "--bucket", dir}, l.keyFlags()...)...).stdout
			}
			if slices.ContainsFunc(g.entries, func(e *entry) bool { return strings.Contains(found, e.data) }) {
				l.errorf("an erased entry can be read", "%s: %s", g.name, found)
			}
		}
	}
}

// checkRestore restores a topic from the last backup, which must have what the cluster serves.
func (l *life) checkRestore(t *topic) {
	const where = "from the backup: "
	restored := t.fork(l.unique("restored"))
	r := l.command(append([]string{"restore", t.name, "--from", l.backupTarget(), "--as", restored.name, "--skip-lost"}, l.keyFlags()...)...)
	if r.err() != nil && r.ExitCode != exit.DataLoss || l.bind(restored) < len(t.logs) {
		l.errorf(where+"the restore fails", "%v", r.err())
		return
	}
	anyLost := false
	for i, g := range t.logs {
		served, err := l.read(g.name)
		l.must(err)
		anyLost = anyLost || len(served.lost) > 0
		got, err := l.read(restored.logs[i].name)
		l.must(err)
		l.checkBytes(where, restored.logs[i], got)
		for _, e := range g.kept(t.settings) {
			if served.entries[e.lsn] == e.data && got.entries[e.lsn] != e.data {
				l.errorf(where+"an entry is missing", "LSN %d of %s", e.lsn, g.name)
			}
		}
	}
	if r.err() != nil && !anyLost && !l.lostForGood {
		l.errorf(where+"the restore reports a loss that the log does not have", "%v", r.err())
	}
}
