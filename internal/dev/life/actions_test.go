package life

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/jobs"
)

// feature is something that only some seeds use, so that each stays cheap.
type feature string

const (
	always        feature = "always"
	partitions    feature = "partitions"
	cursors       feature = "cursors"
	groups        feature = "groups"
	transactions  feature = "transactions"
	snapshots     feature = "snapshots"
	terms         feature = "terms"
	encryption    feature = "encryption"
	forks         feature = "forks"
	trims         feature = "trims"
	retention     feature = "retention"
	holds         feature = "holds"
	deletions     feature = "deletions"
	mirrors       feature = "mirrors"
	cleaning      feature = "cleaning"
	restarts      feature = "restarts"
	collection    feature = "collection"
	backups       feature = "backups"
	backupHistory feature = "history"
	journals      feature = "journals" // see hasMembers
)

func drawFeatures(rnd *rand.Rand) map[feature]bool {
	drawn := map[feature]bool{always: true}
	for _, f := range []feature{
		partitions, cursors, groups, transactions, snapshots, terms, encryption, forks, trims, retention, holds, deletions,
		mirrors, cleaning, restarts, backupHistory,
	} {
		if rnd.IntN(3) == 0 {
			drawn[f] = true
		}
	}
	for _, f := range []feature{collection, backups} { // most repairs depend on these
		if rnd.IntN(3) > 0 {
			drawn[f] = true
		}
	}
	return drawn
}

// action is one step of the life before the damage. It updates the model with what was acknowledged.
type action struct {
	name   string
	needs  feature
	weight int
	fits   func(*topic) bool // nil: it needs no topic
	do     func(*life, *topic)
}

var actions = []action{
	{"create", always, 1, nil, (*life).create},
	{"append", always, 8, takesAppends, (*life).appendToAny},
	{"pause", always, 2, nil, (*life).pauseBriefly},
	{"add a partition", partitions, 2, isOrdinary, (*life).grow},
	{"commit a cursor", cursors, 3, isAny, (*life).commitCursor},
	{"commit an offset", groups, 3, isAny, (*life).commitOffset},
	{"append atomically", transactions, 2, isOrdinary, (*life).appendAtomically},
	{"run a Kafka transaction", transactions, 2, isOrdinary, (*life).transact},
	{"save a snapshot", snapshots, 2, takesAppends, (*life).saveSnapshot},
	{"fail over", terms, 2, isSingle, (*life).failOver},
	{"fork", forks, 2, takesAppends, (*life).fork},
	{"trim", trims, 2, takesAppends, (*life).trim},
	{"change the retention", retention, 3, takesAppends, (*life).changeRetention},
	{"turn on cleaning", cleaning, 1, takesAppends, (*life).turnOnCleaning},
	{"clean", cleaning, 2, nil, (*life).clean},
	{"hold or release", holds, 3, takesAppends, (*life).holdOrRelease},
	{"delete", deletions, 2, isDeletable, (*life).delete},
	{"erase", encryption, 1, isErasable, (*life).erase},
	{"restore from the trash", deletions, 2, nil, (*life).restoreFromTrash},
	{"mirror", mirrors, 2, nil, (*life).mirror},
	{"restart", restarts, 2, nil, (*life).restart},
	{"recover without a loss", restarts, 1, nil, (*life).recoverWithoutLoss},
	{"run a background cycle", collection, 2, nil, (*life).cycle},
	{"gc run", collection, 1, nil, (*life).collectNow},
	{"back up", backups, 2, nil, (*life).backUpNow},
	{"restore from the backup", backups, 1, isRestorable, (*life).restoreFromBackup},
	{"switch the durability", journals, 1, takesAppends, (*life).switchDurability},
	{"kill after appends", journals, 1, isJournaled, (*life).killAndStart},
	{"recover after a kill", journals, 1, isJournaled, (*life).recoverAfterKill},
	{"convert", journals, 1, isJournaled, (*life).convert},
	{"start a successor", journals, 3, isJournaled, (*life).overlap},
	{"lose a zone", journals, 1, isJournaled, (*life).loseZone},
	{"empty a member", journals, 1, isJournaled, (*life).emptyMember},
	{"change the members", journals, 1, isJournaled, (*life).changeMembers},
}

func isAny(*topic) bool          { return true }
func takesAppends(t *topic) bool { return !t.mirrored }
func isSingle(t *topic) bool     { return takesAppends(t) && len(t.logs) == 1 }
func isOrdinary(t *topic) bool   { return takesAppends(t) && t.logs[0].term == 0 }
func isErasable(t *topic) bool   { return isDeletable(t) && t.encrypted && !t.shared }
func isRestorable(t *topic) bool { return isDeletable(t) && t.logs[0].term > 0 }

func isDeletable(t *topic) bool {
	return takesAppends(t) && !slices.ContainsFunc(t.logs, func(g *log) bool { return len(g.holds) > 0 })
}

// work takes the actions of the life before the damage.
func (l *life) work() {
	var deck []action
	for _, a := range actions {
		if l.features[a.needs] {
			deck = append(deck, slices.Repeat([]action{a}, a.weight)...)
		}
	}
	for range 10 + l.rnd.IntN(25) {
		l.ensureTopic()
		a := pick(l, deck)
		var t *topic
		if a.fits != nil {
			if t = l.anyTopic(a.fits); t == nil {
				continue
			}
		}
		l.doing = a.name
		l.note("action: " + a.name)
		l.logf("%s", a.name)
		a.do(l, t)
	}
	l.ensureTopic()
	l.lastChanges()
	l.doing = "the last appends"
}

// lastChanges often ends the work with a change that only the newest metadata have, and whose loss would drop entries.
func (l *life) lastChanges() {
	l.doing = "the last changes"
	if l.features[mirrors] && !l.config.Stateless && l.oneIn(2) {
		l.must(l.mirrorMore(false, true))
	}
	if l.features[holds] && l.config.Stateless {
		l.holdOrRelease(l.anyTopic(takesAppends))
	}
	if losesCleanedPart(l.seed) {
		l.cleanNewLog()
	}
}

// losesCleanedPart reports whether a seed's first damage is to a cleaned part that no backup has, and whose originals
// are not collected yet. Chance alone brings that about too rarely.
func losesCleanedPart(seed uint64) bool { return seed%50 == 6 }

func (l *life) cleanNewLog() {
	t := &topic{name: l.unique("t"), logs: []*log{newLog()}, settings: settings{compacted: true}}
	l.must(l.command(append([]string{"log", "create", t.name}, cleaningFlags...)...).err())
	l.add(t)
	l.must(l.command("topic", "set", t.name, "--config", "segment.ms=100").err()) // or the background would spare so few entries
	for range 6 {                                                                 // more entries than keys
		l.appendToAny(t)
	}
	l.pause(2 * time.Second)
	l.clean(nil)
}

func (l *life) ensureTopic() {
	if !slices.ContainsFunc(l.topics, takesAppends) {
		l.doing = "create"
		l.create(nil)
	}
}

// anyTopic returns nil if no topic fits.
func (l *life) anyTopic(fits func(*topic) bool) *topic {
	fitting := slices.DeleteFunc(slices.Clone(l.topics), func(t *topic) bool { return !fits(t) })
	if len(fitting) == 0 {
		return nil
	}
	return pick(l, fitting)
}

func (l *life) anyLog(t *topic) *log { return pick(l, t.logs) }

// bind gives the logs of a topic the names and ids that they have in the cluster, and returns how many it has found.
func (l *life) bind(t *topic) (found int) {
	for info, err := range l.server.Client().Logs(l.ctx(), t.name) {
		l.must(err)
		if name, partition := fsm.SplitPartition(info.Name); name == t.name && partition < len(t.logs) {
			t.logs[partition].name = info.Name
			t.logs[partition].id = info.ID
			found++
		}
	}
	return found
}

// add adds a topic that the cluster has just made to the model.
func (l *life) add(t *topic) {
	if found := l.bind(t); found != len(t.logs) {
		l.fatalf("a partition is missing after: "+l.doing, "%s has %d, want %d", t.name, found, len(t.logs))
	}
	l.topics = append(l.topics, t)
	for _, g := range t.logs {
		l.logf("  %s has id %d", g.name, g.id)
	}
}

func (l *life) handle(g *log) *wpd.Log {
	h, err := l.server.Client().Log(l.ctx(), g.name)
	l.must(err)
	return h
}

func (l *life) create(*topic) {
	t := &topic{name: l.unique("t"), logs: []*log{newLog()}}
	args := []string{"log", "create", t.name}
	if l.features[partitions] && l.oneIn(2) {
		t.logs = append(t.logs, newLog())
		args = []string{"topic", "create", t.name, "--partitions", "2"}
	}
	if t.encrypted = l.features[encryption] && !l.oneIn(3); t.encrypted {
		args = append(args, "--encrypt")
	}
	if t.compacted = l.features[cleaning] && l.oneIn(2); t.compacted {
		args = append(args, cleaningFlags...)
	}
	if t.journaled = l.features[journals] && !l.oneIn(5); t.journaled {
		args = append(args, "--durability", "journal")
	}
	if l.oneIn(8) {
		args = append(args, "--dedicated")
	}
	l.must(l.command(args...).err())
	l.add(t)
	for _, g := range t.logs {
		l.must(l.appendTo(g))
	}
}

var cleaningFlags = []string{"--compact", "--compact-dirty-ratio", "0.01", "--tombstone-age", "1s"}

func (l *life) appendToAny(t *topic) { l.must(l.appendTo(l.anyLog(t))) }

// newEntries returns one to three entries, for the model and for the client. Before the damage, they share a few keys.
func (l *life) newEntries() (entries []*entry, batch []wpd.Entry) {
	for range 1 + l.rnd.IntN(3) {
		e := &entry{data: l.unique("entry-"), key: fmt.Sprint("key-", l.rnd.IntN(5))}
		if l.damaged {
			e.key = e.data // an uncertain append must replace nothing
		}
		appended := wpd.Keyed([]byte(e.key), []byte(e.data))
		if e.tombstone = l.features[cleaning] && !l.damaged && l.serial%4 == 0; e.tombstone {
			e.data = tombstoneOf(e.key)
			appended = wpd.Tombstone([]byte(e.key))
		}
		entries = append(entries, e)
		batch = append(batch, appended)
	}
	return entries, batch
}

// stored notes the entries that a log has acknowledged from an LSN on.
func (l *life) stored(g *log, from wpd.LSN, entries []*entry) {
	l.logf("  %s has %s and %d more at LSN %d", g.name, entries[0].data, len(entries)-1, from)
	for i, e := range entries {
		e.lsn = from + wpd.LSN(i)
		if !l.acknowledged(g, e) {
			l.errorf("an LSN was given out again", "LSN %d of %s", e.lsn, g.name)
		}
	}
}

// withWriter calls use with a Writer of the log's term.
func (l *life) withWriter(g *log, use func(*wpd.Writer) error) error {
	h, err := l.server.Client().Log(l.ctx(), g.name)
	if err != nil {
		return err
	}
	if h.ID() != g.id {
		return fmt.Errorf("%s is log %d, want %d: %w", g.name, h.ID(), g.id, wpd.ErrNotFound)
	}
	var opts []wpd.WriterOption
	if g.term > 0 {
		opts = append(opts, wpd.ExclusiveAt64(g.term))
	}
	w, err := h.Writer(l.ctx(), opts...)
	if err != nil {
		return err
	}
	return errors.Join(use(w), w.Close())
}

func (l *life) appendTo(g *log) error {
	entries, batch := l.newEntries()
	return l.withWriter(g, func(w *wpd.Writer) error {
		ack, err := w.AppendBatch(l.ctx(), batch)
		if err != nil {
			for _, e := range entries {
				l.uncertain[e.data] = true
			}
			return err
		}
		l.stored(g, ack.From, entries)
		return nil
	})
}

func (l *life) pauseBriefly(*topic) { l.pause(time.Duration(500+l.rnd.IntN(2500)) * time.Millisecond) }

func (l *life) grow(t *topic) {
	if len(t.logs) == 3 {
		return
	}
	g := newLog()
	t.logs = append(t.logs, g)
	l.must(l.command("topic", "set", t.name, "--partitions", fmt.Sprint(len(t.logs)), "--yes").err())
	l.bind(t)
	l.must(l.appendTo(g))
}

func (l *life) commitCursor(t *topic) { l.must(l.commitCursorOf(l.anyLog(t))) }

// commitCursorOf moves a cursor to the log's tail.
func (l *life) commitCursorOf(g *log) error {
	name := pick(l, []string{"c1", "c2"})
	c, err := l.handle(g).SetCursor(l.ctx(), name, wpd.Tail)
	if err == nil {
		g.cursors[name] = c.Next
		l.logf("  cursor %s of %s is at LSN %d", name, g.name, c.Next)
	}
	return err
}

// appendAtomically appends to a log of t, and mostly to a second one.
func (l *life) appendAtomically(t *topic) { l.must(l.appendAtomicallyTo(t)) }

func (l *life) appendAtomicallyTo(t *topic) error {
	logs := slices.Compact([]*log{l.anyLog(t), l.anyLog(l.anyTopic(isOrdinary))})
	var atomic wpd.Atomic
	var entries [][]*entry
	for _, g := range logs {
		own, batch := l.newEntries()
		entries = append(entries, own)
		atomic.Parts = append(atomic.Parts, wpd.Part{Log: l.handle(g), Entries: batch})
	}
	acks, err := l.server.Client().AppendAtomic(l.ctx(), atomic)
	if err != nil {
		for _, e := range slices.Concat(entries...) {
			l.uncertain[e.data] = true
		}
		return err
	}
	for i, g := range logs {
		l.stored(g, acks[i].From, entries[i])
		if err := l.awaitMarker(g, entries[i]); err != nil {
			return err
		}
	}
	return nil
}

// awaitMarker waits until a log has the marker of the transaction that has just committed these entries.
func (l *life) awaitMarker(g *log, entries []*entry) error {
	if _, err := l.handle(g).Stable(l.ctx(), wpd.Linearizable()); err != nil {
		return err
	}
	tail, err := l.handle(g).Tail(l.ctx())
	for _, e := range entries {
		e.marker = tail - 1
	}
	return err
}

func (l *life) saveSnapshot(t *topic) {
	g := l.anyLog(t)
	l.must(l.appendTo(g))
	data := l.unique("snapshot-")
	options := wpd.SnapshotOptions{Trim: l.oneIn(2)}
	l.must(l.withWriter(g, func(w *wpd.Writer) error {
		save := l.handle(g).SaveSnapshot
		if g.term > 0 {
			save = w.SaveSnapshot
		}
		_, err := save(l.ctx(), wpd.Before(g.end()), strings.NewReader(data), options)
		return err
	}))
	l.logf("  %s has a snapshot before LSN %d, trim: %t", g.name, g.end(), options.Trim)
	g.snapshots[g.end()] = data
	g.ownSnapshot = true
	if options.Trim {
		g.from = max(g.from, min(g.end(), g.held()))
	}
}

func (l *life) failOver(t *topic) {
	g := t.logs[0]
	g.term += 2 + l.rnd.Uint64N(3)
	l.logf("  %s has term %d", g.name, g.term)
	l.must(l.appendTo(g))
}

func (l *life) fork(t *topic) {
	f := t.fork(l.unique("fork"))
	kind := "topic"
	if t.logs[0].name == t.name && len(t.logs) == 1 {
		kind = "log"
	}
	l.must(l.command(kind, "fork", t.name, f.name).err())
	l.add(f)
	if f.logs[0].term > 0 { // a fork has its own writers
		l.failOver(f)
	}
}

// intoTrash runs a command that changes t, and notes the item that it must leave.
func (l *life) intoTrash(t *topic, only *log, args ...string) {
	it := &item{topic: t, only: only, before: t.settings, from: map[*log]wpd.LSN{}}
	for _, g := range t.logs {
		it.from[g] = g.from
	}
	known := l.newestItem().ID
	l.must(l.command(append(args, "--yes")...).err())
	newest := l.newestItem()
	if newest.ID <= known {
		l.fatalf("the trash has no item after: "+l.doing, "%v", args)
	}
	it.id = newest.ID
	it.name = newest.Name
	l.trash = append(l.trash, it)
	l.logf("  the trash has item %d", it.id)
}

func (l *life) newestItem() (newest wpd.TrashItem) {
	for it, err := range l.server.Client().Trash(l.ctx(), "") {
		l.must(err)
		if it.ID > newest.ID {
			newest = it
		}
	}
	return newest
}

// trim trims as an operator, which the trash can undo, or as a program.
func (l *life) trim(t *topic) {
	g := l.anyLog(t)
	if len(g.entries) == 0 {
		return
	}
	before := min(pick(l, g.entries).lsn, g.held())
	if len(g.snapshots) > 0 {
		before = min(before, g.snapshotted())
	}
	info, err := l.handle(g).Info(l.ctx())
	l.must(err)
	if before <= info.First {
		return
	}
	if t.retention != shortRetention && l.oneIn(2) {
		l.intoTrash(t, g, "log", "trim", fsm.PartitionName(t.name, slices.Index(t.logs, g)), "--before", fmt.Sprint(before))
	} else {
		l.logf("  %s is trimmed before LSN %d", g.name, before)
		l.must(l.handle(g).Trim(l.ctx(), before))
	}
	g.from = max(g.from, before)
}

func (l *life) changeRetention(t *topic) {
	age := pick(l, []time.Duration{shortRetention, shortRetention, longRetention})
	if t.retention == shortRetention {
		age = pick(l, []time.Duration{longRetention, 0})
	}
	args := []string{"topic", "set", t.name, "--retention-age", fmt.Sprint(int(age.Seconds()), "s")}
	switch {
	case age == t.retention || t.compacted:
		return
	case t.retention == shortRetention:
		l.must(l.command(append(args, "--yes")...).err())
		time.Sleep(10 * time.Millisecond) // a round of retention may be under way
		for _, g := range t.logs {
			g.from = max(g.from, min(g.end(), g.held()))
		}
	default:
		l.intoTrash(t, nil, args...)
	}
	t.retention = age
	t.expired = t.expired || age == shortRetention
}

func (l *life) turnOnCleaning(t *topic) {
	if !t.compacted && t.retention == 0 {
		l.intoTrash(t, nil, append([]string{"topic", "set", t.name}, cleaningFlags...)...)
		t.compacted = true
	}
}

func (l *life) holdOrRelease(t *topic) {
	g := l.anyLog(t)
	if len(g.holds) > 0 && l.oneIn(3) {
		name := slices.Sorted(maps.Keys(g.holds))[0]
		l.logf("  %s of %s is released", name, g.name)
		l.must(l.handle(g).Release(l.ctx(), name))
		delete(g.holds, name)
		return
	}
	from := g.end()
	if len(g.entries) > 0 {
		from = pick(l, g.entries).lsn
	}
	hold, err := l.handle(g).Hold(l.ctx(), l.unique("hold"), from)
	if errs.Has[*wpd.TrimmedError](err) {
		return
	}
	l.must(err)
	l.logf("  %s has %s from LSN %d on", g.name, hold.Name, hold.From)
	g.holds[hold.Name] = hold.From
}

func (l *life) delete(t *topic) {
	l.intoTrash(t, nil, "topic", "delete", t.name)
	l.remove(t)
}

func (l *life) erase(t *topic) {
	l.must(l.command("topic", "delete", t.name, "--erase", "--yes").err())
	l.remove(t)
	l.erased = append(l.erased, t)
	l.trash = slices.DeleteFunc(l.trash, func(it *item) bool { return it.topic == t })
}

// restoreFromTrash restores an item, under its own name if that is free.
func (l *life) restoreFromTrash(*topic) {
	if len(l.trash) == 0 {
		return
	}
	it := pick(l, l.trash)
	name := it.name
	if it.only != nil || slices.ContainsFunc(l.topics, func(t *topic) bool { return t.name == it.name }) {
		name = l.unique("undone")
	}
	t, err := l.restoreItem(it, name)
	l.must(err)
	if found := l.bind(t); found < len(t.logs) {
		l.errorf(lacksPartition, "%s has %d, want %d", t.name, found, len(t.logs))
		t.logs = t.logs[:found]
	}
	l.add(t)
	l.resumeRetention(t)
	l.trash = slices.DeleteFunc(l.trash, func(other *item) bool { return other == it })
}

const lacksPartition = "a topic from the trash lacks a partition"

func (l *life) restoreItem(it *item, name string) (*topic, error) {
	args := []string{"trash", "restore", it.name, "--id", fmt.Sprint(it.id)}
	if name != it.name {
		args = append(args, "--as", name)
	}
	t := it.restored(name)
	r := l.command(args...)
	if raised := raisedTerm.FindStringSubmatch(r.stderr); raised != nil {
		var err error
		t.logs[0].term, err = strconv.ParseUint(raised[1], 10, 64)
		l.must(err)
	}
	return t, r.err()
}

var raisedTerm = regexp.MustCompile(`has term (\d+) in place of`)

// resumeRetention ends the hold that a restore may have put on a topic, because it refuses trims and deletions.
func (l *life) resumeRetention(t *topic) {
	if t.settings != (settings{}) {
		l.must(l.command("gc", "resume", "--retention", t.name).err())
	}
}

// restoreFromBackup backs up an exclusive log, fails over, deletes the log, and restores it.
func (l *life) restoreFromBackup(t *topic) {
	l.backUpNow(nil)
	restored := t.fork(t.name)
	l.failOver(t)
	l.delete(t)
	r := l.command(append([]string{"restore", t.name, "--from", l.backupTarget()}, l.keyFlags()...)...)
	l.must(r.err())
	l.add(restored)
	l.resumeRetention(restored)
	g := restored.logs[0]
	shared := g.entries
	g.entries = nil
	for _, e := range shared {
		l.acknowledged(g, &entry{lsn: e.lsn, key: e.key, data: e.data, tombstone: e.tombstone})
	}
	if !strings.Contains(r.stderr, "term") && !l.isFenced(g, g.term) {
		l.errorf("an old term can append after a restore, with no warning", "term %d of %s", g.term, g.name)
	}
	g.term = t.logs[0].term
	l.failOver(restored)
}

// isFenced reports whether a log refuses a Writer of a term.
func (l *life) isFenced(g *log, term uint64) bool {
	w, err := l.handle(g).Writer(l.ctx(), wpd.ExclusiveAt64(term))
	if errs.Has[*wpd.FencedError](err) {
		return true
	}
	l.must(err)
	l.must(w.Close())
	return false
}

func (l *life) restart(*topic) {
	if l.oneIn(2) {
		l.kill()
	}
	l.must(errors.Join(l.stop(), l.start()))
}

// recoverWithoutLoss begins another incarnation, so that the damage can meet a cluster that was recovered before.
func (l *life) recoverWithoutLoss(*topic) {
	l.must(l.stop())
	l.must(l.run(l.recoverArgs("cluster", "recover")...).err())
	l.must(l.start())
	l.must(l.command("gc", "resume", "--retention").err())
	if l.features[backups] {
		l.newBackupTarget()
	}
}

// cycle runs what the timer of garbage collection runs. Unlike wpd gc run, it leaves what it has replaced for a later cycle.
func (l *life) cycle(*topic) {
	time.Sleep(time.Second) // the short delay of compaction
	l.must(l.server.jobs.Step(l.ctx(), jobs.Collection))
}

func (l *life) clean(*topic)      { l.must(l.server.jobs.Step(l.ctx(), jobs.Cleaning)) }
func (l *life) collectNow(*topic) { l.must(l.collect().err()) }
func (l *life) backUpNow(*topic)  { l.must(l.backUp().err()) }

// letTimersRun lets everything go on that needs no operator. Nobody looks at its errors.
func (l *life) letTimersRun() {
	l.doing = "the timers"
	for range l.rnd.IntN(4) {
		if !l.running() && l.start() != nil { // as a supervisor does
			return
		}
		for _, t := range l.topics {
			if takesAppends(t) && l.oneIn(2) {
				l.logf("append: %v", orOK(l.appendTo(l.anyLog(t))))
			}
		}
		l.pause(2 * time.Second)
		for _, job := range []jobs.Name{jobs.Cleaning, jobs.Collection, jobs.Scrub} {
			if l.running() && !l.oneIn(4) {
				l.logf("%s: %v", job, orOK(l.server.jobs.Step(l.ctx(), job)))
			}
		}
		if l.running() && l.features[backups] {
			l.backUp()
		}
	}
}
