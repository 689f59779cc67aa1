package sim

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/testcluster"
)

// The keys of Result.Space for the audit of the followers of a prefix.
const (
	prefixEntries = "prefix: entries compared with their log"
	prefixGaps    = "prefix: gaps found empty"
	prefixMoves   = "prefix: moves seen" // a log's first entry in another chain, so takeovers count too
)

// prefixAuditPause is the longest time between two audits. They cannot wait for the end, because most forks and restored
// logs are deleted before it.
const prefixAuditPause = time.Minute

// prefixAudit compares what the followers of a prefix got with ordinary reads of the logs.
//
// A log never gets back an entry that it has released. So if a later read has an entry, the log also had it when a
// follower passed over its LSN.
type prefixAudit struct {
	w    *world
	skew time.Duration // at most, by which a node's clock is ahead

	mu   sync.Mutex // guards what follows
	logs map[wpd.LogID]*followedLog
}

// followedLog is what all followers together know of one log.
type followedLog struct {
	name     string
	inBucket wpd.LSN // all entries before it are in the bucket, and in no open transaction
	// confirmed is as far as the log's writer node is known to have the store's replies. Other nodes read the bucket, and can be ahead.
	confirmed wpd.LSN
	digests   map[wpd.LSN]digest
	gaps      map[lsnRange]bool
	pending   findings // not audited yet

	// These are for prefix_evidence.go.
	appendedAfter map[wpd.LSN]time.Time // of all committed entries that any client knows of
	silences      map[lsnRange]silence
	deletion      deletionReport // to the follower that had the most entries
	finalTail     wpd.LSN        // 0: unknown
	survives      bool           // it exists at the end
}

type findings struct {
	delivered map[wpd.LSN]digest
	gaps      map[lsnRange]string // which call has found the gap
}

func newFindings() findings {
	return findings{delivered: make(map[wpd.LSN]digest), gaps: make(map[lsnRange]string)}
}

// lowest returns the first LSN that the findings concern. It reports false if there are none.
func (f findings) lowest() (wpd.LSN, bool) {
	lowest := wpd.LSN(math.MaxUint64)
	for lsn := range f.delivered {
		lowest = min(lowest, lsn)
	}
	for gap := range f.gaps {
		lowest = min(lowest, gap.from)
	}
	return lowest, lowest != math.MaxUint64
}

// lsnRange is the LSNs [from, to).
type lsnRange struct{ from, to wpd.LSN }

// A digest identifies an entry.
type digest struct {
	micros   int64
	checksum uint32
}

func digestOf(micros int64, data []byte) digest { return digest{micros, crc32.ChecksumIEEE(data)} }

// logEnd says that the entries of a log before next are in the bucket.
type logEnd struct {
	name string
	next wpd.LSN
}

func (a *prefixAudit) logLocked(id wpd.LogID, name string) *followedLog {
	if a.logs[id] == nil {
		a.logs[id] = &followedLog{
			name: name, digests: make(map[wpd.LSN]digest), gaps: make(map[lsnRange]bool), pending: newFindings(),
			appendedAfter: make(map[wpd.LSN]time.Time), silences: make(map[lsnRange]silence),
		}
	}
	return a.logs[id]
}

// reached notes that a log's entries before next are in the bucket, and that its writer node knows so.
func (a *prefixAudit) reached(id wpd.LogID, name string, next wpd.LSN) {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := a.logLocked(id, name)
	l.inBucket = max(l.inBucket, next)
	l.confirmed = max(l.confirmed, next)
}

// knownEnds returns how far a call that begins now must get before it has caught up. mayWrite tells whether the call's node
// may be the writer node of a log.
func (a *prefixAudit) knownEnds(prefix string, mayWrite func(wpd.LogID) bool) map[wpd.LogID]logEnd {
	a.mu.Lock()
	defer a.mu.Unlock()
	ends := make(map[wpd.LogID]logEnd)
	for id, l := range a.logs {
		switch {
		case !strings.HasPrefix(l.name, prefix):
		case mayWrite(id):
			ends[id] = logEnd{l.name, l.confirmed}
		default:
			ends[id] = logEnd{l.name, l.inBucket}
		}
	}
	return ends
}

// delivered notes an entry that a follower got. Followers get only entries that are in the bucket.
func (a *prefixAudit) delivered(id wpd.LogID, name string, lsn wpd.LSN, d digest) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := a.logLocked(id, name)
	earlier, known := l.digests[lsn]
	if known && earlier != d {
		return fmt.Errorf("LSN %d is %+v, and was %+v", lsn, d, earlier)
	}
	if !known {
		l.digests[lsn] = d
		l.pending.delivered[lsn] = d
		l.noteEntry(lsn, a.earliestTime(d))
		l.inBucket = max(l.inBucket, lsn+1)
	}
	return nil
}

// passed notes that a follower will never apply an entry in the gap.
func (a *prefixAudit) passed(id wpd.LogID, name string, gap lsnRange, by string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.logLocked(id, name); !l.gaps[gap] {
		l.gaps[gap] = true
		l.pending.gaps[gap] = by
	}
}

// run audits until ctx ends.
func (a *prefixAudit) run(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, prefixAuditPause) {
		up := a.w.pickNode(rnd).Node()
		if up == nil {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, readerSpan)
		err := a.auditAll(limited, up.Client())
		cancel()
		expected := excused(err) || errors.Is(err, wpd.ErrClosed) || errors.Is(err, context.Canceled)
		if err != nil && !expected {
			a.w.logf("a follower of a prefix is wrong")
			a.w.Errorf("%v", err)
			return
		}
	}
}

// auditAll stops at the first error. The findings that it has not judged stay pending.
func (a *prefixAudit) auditAll(ctx context.Context, client *wpd.Client) error {
	a.mu.Lock()
	logs := maps.Clone(a.logs)
	a.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(logs)) {
		l := logs[id]
		a.mu.Lock()
		taken := l.pending
		l.pending = newFindings()
		a.mu.Unlock()

		err := a.auditLog(ctx, client, id, l.name, taken)
		for errs.Has[*wpd.TrimmedError](err) { // a trim has overtaken the read
			err = a.auditLog(ctx, client, id, l.name, taken)
		}
		gone := errors.Is(err, wpd.ErrNotFound) || errors.Is(err, wpd.ErrErased)
		if err != nil && !gone {
			a.mu.Lock()
			maps.Copy(l.pending.delivered, taken.delivered)
			maps.Copy(l.pending.gaps, taken.gaps)
			a.mu.Unlock()
			return fmt.Errorf("compare the followers of a prefix with log %s, id %d: %w", l.name, id, err)
		}
	}
	return nil
}

func (a *prefixAudit) auditLog(ctx context.Context, client *wpd.Client, id wpd.LogID, name string, found findings) error {
	lowest, some := found.lowest()
	if !some {
		return nil
	}
	log, err := client.Log(ctx, name)
	if err != nil {
		return err
	}
	if log.ID() != id {
		return wpd.ErrDeleted
	}
	before, err := log.Info(ctx)
	if err != nil {
		return err
	}
	a.mu.Lock()
	end := a.logs[id].confirmed // the read gets at least so far
	a.mu.Unlock()
	kept := make(map[wpd.LSN]digest)
	ignore := wpd.OnWarning(func(error) {}) // that tombstones have expired, which does not matter here
	for e, err := range log.Read(ctx, wpd.From(max(lowest, before.First)), wpd.Linearizable(), wpd.LargeValues(), wpd.AllowIncomplete(), ignore) {
		if err != nil {
			return err
		}
		kept[e.LSN] = digestOf(e.Time.UnixMicro(), e.Data)
		end = max(end, e.LSN+1)
	}
	a.read(id, kept)
	after, err := log.Info(ctx)
	if err != nil {
		return err
	}
	a.postpone(id, found, max(end, after.First))
	return a.compare(found, kept, after)
}

// postpone leaves the delivered entries from end on to a later audit. Their writer node may still wait for the store's
// reply, and a linearizable read lacks them until then.
func (a *prefixAudit) postpone(id wpd.LogID, found findings, end wpd.LSN) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for lsn, d := range found.delivered {
		if lsn >= end {
			a.logs[id].pending.delivered[lsn] = d
			delete(found.delivered, lsn)
		}
	}
}

// auditLast is auditAll after learnEnds, when no entry may be postponed.
func (a *prefixAudit) auditLast(ctx context.Context, client *wpd.Client) error {
	if err := a.auditAll(ctx, client); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, l := range a.logs {
		if lsn, some := l.pending.lowest(); some {
			return fmt.Errorf("a follower got LSN %d of log %s, id %d, which lies beyond the log's end", lsn, l.name, id)
		}
	}
	return nil
}

// compare needs a description of the log from after the read of kept.
func (a *prefixAudit) compare(found findings, kept map[wpd.LSN]digest, info wpd.LogInfo) error {
	inOrder := slices.Sorted(maps.Keys(kept))
	for gap, by := range found.gaps {
		if i, _ := slices.BinarySearch(inOrder, gap.from); i < len(inOrder) && inOrder[i] < gap.to {
			return fmt.Errorf("it keeps LSN %d, and %s: the gap is [%d, %d), and the log's extents are %+v", inOrder[i], by, gap.from, gap.to, info.Extents)
		}
	}
	compared := 0
	for lsn, got := range found.delivered {
		want, isKept := kept[lsn]
		mayBeReleased := lsn < max(info.First, info.Cleaning.To)
		switch {
		case isKept && got != want:
			return fmt.Errorf("LSN %d is %+v, and a follower got %+v", lsn, want, got)
		case isKept:
			compared++
		case !mayBeReleased:
			return fmt.Errorf("a follower got LSN %d, which is no committed entry; the log has [%d, %d)", lsn, info.First, info.Tail)
		}
	}
	a.w.did(prefixEntries, compared)
	a.w.did(prefixGaps, len(found.gaps))
	for _, x := range info.Extents {
		if _, got := found.delivered[x.From]; got && x.From > 1 && x.From < x.To {
			a.w.did(prefixMoves, 1)
		}
	}
	return nil
}

// learnEnds waits until all entries of all logs are in the bucket and in no open transaction, and notes the logs' ends.
// No client may append any more.
func (a *prefixAudit) learnEnds(ctx context.Context, client *wpd.Client) error {
	for info, err := range client.Logs(ctx, "") {
		if err != nil {
			return err
		}
		tail, err := settledTail(ctx, client, info.Name)
		if errors.Is(err, wpd.ErrNotFound) { // a deletion that was given up has arrived
			continue
		}
		if err != nil {
			return fmt.Errorf("log %s: %w", info.Name, err)
		}
		a.reached(info.ID, info.Name, tail)
		a.mu.Lock()
		a.logs[info.ID].survives = true
		a.mu.Unlock()
	}
	return nil
}

func settledTail(ctx context.Context, client *wpd.Client, name string) (wpd.LSN, error) {
	log, err := client.Log(ctx, name)
	if err != nil {
		return 0, err
	}
	tail, err := log.Tail(ctx, wpd.Linearizable())
	if err != nil {
		return 0, err
	}
	if _, err := readData(ctx, log, wpd.From(tail), wpd.Linearizable(), wpd.LargeValues()); err != nil { // it waits for transactions
		return 0, err
	}
	return tail, testcluster.AwaitUploads(ctx, client, []string{name})
}
