package life

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
)

// hasMembers reports whether a seed's node keeps journals in buckets. It draws nothing, so the histories of the other
// seeds do not depend on it.
func hasMembers(seed uint64) bool { return seed%4 == 3 }

// The cases with journal buckets that a run at full size must meet.
const (
	keptByMembers   = "a kill has left entries only in the journal buckets"
	ackedInOverlap  = "an instance has acknowledged entries while its successor started"
	lostWithMembers = "entries were lost with all journal buckets"
)

// memberLatency is what a request to a journal bucket takes, so that a writer and a sealer can overlap.
const memberLatency = 2 * time.Millisecond

// member is a journal bucket.
type member struct {
	dir  string
	zone gate // shut while the zone is lost
}

// gate holds requests back while it is shut. It is safe for concurrent use.
type gate struct {
	mu     sync.Mutex
	opened chan struct{} // nil while it is open
}

func (g *gate) shut() (open func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.opened = make(chan struct{})
	return sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		close(g.opened)
		g.opened = nil
	})
}

func (g *gate) pass(ctx context.Context) error {
	g.mu.Lock()
	opened := g.opened
	g.mu.Unlock()
	if opened == nil {
		return nil
	}
	select {
	case <-opened:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// delayedStore lets each request wait first.
type delayedStore struct {
	blobstore.Raw
	wait func(context.Context) error
}

func (s delayedStore) Create(ctx context.Context, key string, parts [][]byte) error {
	if err := s.wait(ctx); err != nil {
		return err
	}
	return s.Raw.Create(ctx, key, parts)
}

func (s delayedStore) Delete(ctx context.Context, key string) error {
	if err := s.wait(ctx); err != nil {
		return err
	}
	return s.Raw.Delete(ctx, key)
}

func (s delayedStore) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if err := s.wait(ctx); err != nil {
		return nil, 0, err
	}
	return s.Raw.ReadRange(ctx, key, offset, length)
}

func (s delayedStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	if err := s.wait(ctx); err != nil {
		return func(yield func(string, error) bool) { yield("", err) }
	}
	return s.Raw.List(ctx, prefix, after)
}

func (l *life) drawMembers() {
	l.features[journals] = true
	for range pick(l, []int{1, 2, 3, 3}) {
		l.members = append(l.members, l.newMember())
	}
	l.config.Kafka.GroupJournal = l.oneIn(2)
	l.logf("%d journal buckets, also for groups: %t", len(l.members), l.config.Kafka.GroupJournal)
}

func (l *life) newMember() *member { return &member{dir: filepath.Join(l.dir, l.unique("member-"))} }

// openMembers returns the journal buckets as an instance sees them.
func (l *life) openMembers(in *instance, members []*member) (stores []*blobstore.Bucket) {
	for _, m := range members {
		store, err := drivers.Open(l.ctx(), connect.FileURL(m.dir), blobstore.Options{HedgePercent: -1})
		l.must(err)
		in.stores = append(in.stores, store)
		wait := func(ctx context.Context) error {
			return errors.Join(retry.Sleep(ctx, memberLatency), in.paused.pass(ctx), m.zone.pass(ctx))
		}
		stores = append(stores, store.Through(func(raw blobstore.Raw) blobstore.Raw {
			return delayedStore{mortalStore{raw, &in.killed}, wait}
		}))
	}
	return stores
}

// memberFlags are those of a recovery or a conversion.
func (l *life) memberFlags() []string {
	var urls []string
	for _, m := range l.members {
		urls = append(urls, connect.FileURL(m.dir))
	}
	if urls == nil {
		return nil
	}
	return []string{"--journal-buckets", strings.Join(urls, ",")}
}

func isJournaled(t *topic) bool { return takesAppends(t) && t.journaled }

// appendUnuploaded leaves entries that only the members have. The first append may be uploaded at once.
func (l *life) appendUnuploaded(t *topic) {
	g := l.anyLog(t)
	for range 3 {
		l.must(l.appendTo(g))
	}
}

// findUnuploaded returns the acknowledged entries that are not in the main bucket yet.
func (l *life) findUnuploaded() (entries []*entry) {
	for _, t := range l.topics {
		for _, g := range t.logs {
			info, err := l.handle(g).Info(l.ctx())
			l.must(err)
			for _, e := range g.entries {
				if e.lsn >= info.Tail-wpd.LSN(info.NotUploaded) {
					entries = append(entries, e)
				}
			}
		}
	}
	return entries
}

// killBusy kills the node right after some appends.
func (l *life) killBusy(t *topic) {
	l.appendUnuploaded(t)
	if len(l.findUnuploaded()) > 0 {
		l.note(keptByMembers)
	}
	l.kill()
}

// goOn starts the node, and checks a topic before anything can drop its entries.
func (l *life) goOn(t *topic) {
	l.must(l.start())
	l.checkJournaled(t)
}

func (l *life) checkJournaled(t *topic) {
	l.checkEntries(l.doing+": ", t, l.verifyLive)
	l.appendUnuploaded(t)
}

func (l *life) killAndStart(t *topic) {
	l.killBusy(t)
	l.goOn(t)
}

func (l *life) recoverAfterKill(t *topic) {
	l.killBusy(t)
	l.recoverWithoutLoss(nil)
	l.checkJournaled(t)
}

func (l *life) switchDurability(t *topic) {
	t.journaled = !t.journaled
	durability := wpd.DurabilityBucket
	if t.journaled {
		durability = wpd.DurabilityJournal
	}
	l.must(l.command("topic", "set", t.name, "--durability", durability.String(), "--yes").err())
	l.appendUnuploaded(t)
}

// convert gives the node its other form.
func (l *life) convert(t *topic) {
	if l.oneIn(2) {
		l.killBusy(t)
	}
	l.must(l.stop())
	to := "stateless"
	if l.config.Stateless {
		to = "data-dir"
		l.config.DataDir = filepath.Join(l.dir, l.unique("node-"))
	}
	args := []string{"cluster", "convert", "--bucket", l.config.Bucket, "--to", to, "--data-dir", l.config.DataDir}
	l.must(l.run(append(args, l.memberFlags()...)...).err())
	l.config.Stateless = !l.config.Stateless
	l.config.NoSync = !l.config.Stateless
	if l.config.Stateless {
		l.config.DataDir = ""
	}
	if l.features[backups] {
		l.newBackupTarget()
	}
	l.goOn(t)
}

// loseZone lets a member's requests hang for a while. If there is another member, the node may be lost with it.
func (l *life) loseZone(t *topic) {
	l.appendUnuploaded(t)
	m := pick(l, l.members)
	l.logf("  the zone of %s is lost", m.dir)
	restore := m.zone.shut()
	defer restore()
	if l.oneIn(2) {
		l.appendUnuploaded(t)
	}
	if len(l.members) > 1 && l.oneIn(2) {
		l.kill()
		l.goOn(t)
	}
	restore()
	l.pause(time.Second) // the member catches up, so that the next fault is the only one
}

// empty deletes a member's objects, as a lifecycle rule would.
func (l *life) empty(m *member) {
	synctest.Wait() // an append is acknowledged before its last member has it, and RemoveAll fails beside a write
	l.logf("  %s is emptied", m.dir)
	l.must(os.Remove(filepath.Join(m.dir, bucketjournal.IdentityKey)))
	l.must(os.RemoveAll(filepath.Join(m.dir, "open")))
	l.must(os.RemoveAll(filepath.Join(m.dir, "slots")))
}

// endWithout ends the node before a member is lost. Only a second member lets it be killed.
func (l *life) endWithout(t *topic) {
	if len(l.members) > 1 && !l.oneIn(3) {
		l.killBusy(t)
	}
	l.must(l.stop())
}

func (l *life) emptyMember(t *topic) {
	l.appendUnuploaded(t)
	l.empty(pick(l, l.members))
	if l.oneIn(2) {
		l.pause(3 * time.Second) // the next appends find it out
	}
	l.endWithout(t)
	l.goOn(t)
}

// changeMembers adds, removes or replaces one member.
func (l *life) changeMembers(t *topic) {
	l.endWithout(t)
	count := len(l.members)
	next := pick(l, []int{max(count-1, 1), count, min(count+1, 3)})
	if next <= count {
		i := l.rnd.IntN(count)
		l.members = slices.Delete(l.members, i, i+1)
	}
	if len(l.members) < next {
		l.members = append(l.members, l.newMember())
	}
	l.logf("  the node has %v", l.memberFlags())
	l.goOn(t)
}

// overlap starts a stateless node's successor while the node appends, or is paused in an append.
func (l *life) overlap(t *topic) {
	if !l.config.Stateless {
		return
	}
	g := l.anyLog(t)
	l.must(l.appendTo(g))
	old := l.server
	var opts []wpd.WriterOption
	if g.term > 0 {
		opts = append(opts, wpd.ExclusiveAt64(g.term))
	}
	w, err := l.handle(g).Writer(l.ctx(), opts...)
	l.must(err)
	resume := func() {}
	paused := l.oneIn(2)
	if paused {
		l.logf("  the node is paused")
		resume = old.paused.shut()
	}
	var acked []*entry
	var appending sync.WaitGroup
	ctx := l.ctx()
	prefix := l.unique("entry-")
	dataOf := func(i int) string { return fmt.Sprintf("%s-%04d", prefix, i) }
	const appendsMax = 1000
	appending.Go(func() {
		for i := range appendsMax {
			data := dataOf(i)
			ack, err := w.AppendBatch(ctx, []wpd.Entry{wpd.Keyed([]byte(data), []byte(data))})
			if err != nil {
				l.logf("  the old instance says: %v", err)
				return
			}
			acked = append(acked, &entry{lsn: ack.From, key: data, data: data})
			time.Sleep(time.Millisecond) // the main bucket takes no time
		}
	})
	time.Sleep(time.Duration(l.rnd.IntN(5000)) * time.Microsecond)
	err = l.start()
	if paused && l.oneIn(2) {
		l.pause(2 * time.Second) // the successor sweeps the members
	}
	resume()
	appending.Wait()
	_ = w.Close()   // it has failed
	_ = old.close() // it is superseded
	l.must(err)
	l.uncertain[dataOf(len(acked))] = true
	if len(acked) == appendsMax || paused && len(acked) > 0 {
		l.errorf("a superseded instance goes on acknowledging", "%d entries of %s, paused: %t", len(acked), g.name, paused)
	}
	if len(acked) > 0 {
		l.note(ackedInOverlap)
		l.stored(g, acked[0].lsn, acked)
	}
	l.must(l.appendTo(g)) // the model must know the log's end
	l.checkJournaled(t)
}

// damageMembers damages one of several members, or takes the slots from all of a killed node. It reports the latter.
func (l *life) damageMembers() (allLost bool) {
	if l.killed && l.oneIn(4) {
		for _, m := range l.members {
			if l.seed%8 == 3 {
				l.logf("DAMAGE: %s loses its slots", m.dir)
				l.must(os.RemoveAll(filepath.Join(m.dir, "slots")))
			} else {
				l.empty(m)
			}
		}
		return true
	}
	if len(l.members) < 2 || l.oneIn(2) {
		return false
	}
	m := pick(l, l.members)
	slots, err := filepath.Glob(filepath.Join(m.dir, "slots", "*", "0*"))
	l.must(err)
	if len(slots) == 0 || l.oneIn(3) {
		l.note("damage: an emptied journal bucket")
		l.empty(m)
		return false
	}
	path := pick(l, slots[max(len(slots)-3, 0):])
	l.note("damage: a slot")
	l.logf("DAMAGE: %s is changed in one byte", path)
	data, err := os.ReadFile(path)
	l.must(err)
	data[l.rnd.IntN(len(data))] ^= 0xff
	l.must(replaceFile(path, data))
	return false
}

// setUnuploadedFates corrects findCopies, which looks only at the main bucket and the backups.
func (l *life) setUnuploadedFates(entries []*entry, all []*object, membersLost bool) {
	uploaded := placesIn(all) // for example by a stop
	entries = slices.DeleteFunc(entries, func(e *entry) bool { return uploaded[place{e.origin, e.lsn}] })
	if l.killed && len(entries) > 0 {
		l.note(keptByMembers)
	}
	for _, e := range entries {
		e.fate = fate{lost: membersLost}
	}
	if membersLost && len(entries) > 0 {
		l.note(lostWithMembers)
		l.lostForGood = true
	}
}
