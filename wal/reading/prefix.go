package reading

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// A read of a prefix goes in rounds from one api.PrefixPoint to the next. A round takes the ends of the chains
// (prefix_scan.go, prefix_list.go), finds the rows between the points (prefix_window.go), fetches their slices
// (prefix_load.go), and returns them log by log (prefix_log.go, prefix_start.go, prefix_missed.go). It puts no log into
// the node's table. A follower waits in prefix_watch.go.
//
// Between two rounds, the reader has exactly the entries before the point, except in the logs that the position lists.
// The stream also remembers each log's next LSN, which keeps it exact where compaction has left only bounds.

const (
	// pageBytes is the size from which a page is full. An entry, a header or a run counts itemBytes more than its content.
	pageBytes = 64 << 10
	itemBytes = 24
	// positionEvery is the least time between a page and an empty one that only moves the position.
	positionEvery = 5 * time.Second
	// releaseAfter is how long a stream keeps what it has fetched if Next is not called.
	releaseAfter = 5 * time.Second
	// statesAtOnce bounds the logs whose states are looked up at a time.
	statesAtOnce = 32
)

// prefixStream implements api.PrefixStream.
type prefixStream struct {
	s      *Service
	scope  api.PrefixScope
	follow bool
	waits  bool         // for open transactions, before it has caught up
	routed txn.ReadFunc // for that wait
	strict bool
	// untilPageEnd counts down api.PrefixRequest.PageEndAfter.
	untilPageEnd uint64

	mu     sync.Mutex // against idle
	idle   *time.Timer
	closed bool

	at      api.PrefixPosition // of the entries that are in pages, with the one being filled
	inRound bool               // at.To is set
	seen    metadataSeen       // before at.To was made
	text    string             // of the position that the caller has
	toldAt  time.Time          // when the caller got it
	pending error              // comes after the last page

	// next has the next LSN of each log that the stream has seen, without most deleted ones.
	next    map[fragment.LogID]fragment.LSN
	pruneAt int
	// tailEnds has where logs ended when a follower began at the tail, in case compaction leaves only bounds of that.
	tailEnds map[fragment.LogID]fragment.LSN
	// synced says that all logs up to this id existed before the chains were last read to their ends.
	synced fragment.LogID
	// moves says up to when the logs that have moved are known to be whole on their earlier chains. See checkMoves.
	moves      metadataSeen
	heldListed bool // see listHeld

	catchingUp catchUp
	held       map[fragment.LogID]fsm.Range // what waits for a marker, until the stream has caught up
	uploads    pendingUploads               // while they are pending, no round brings it closer to having caught up

	deletions   api.Deletions
	deletionsOf fragment.LogID // the log that was read last

	scan   *prefixScan // nil: to be made
	loader loader
	part   *partReader // nil: the next part is to be opened
}

// catchUp is how far a stream is from its page with CaughtUp.
type catchUp int

const (
	resumingRound catchUp = iota // the round began before the stream did
	firstRound                   // it covers all that was acknowledged when the stream began
	settling                     // some logs wait for markers, which may be due
	settledRound                 // it covers those markers
	atTail                       // it began there and does not follow, so it needs no round
	caughtUp
)

// ReadPrefix is that of api.PrefixReader. incarnation is the router's, which positions must have. routed reads a
// journal log at its writer node, which has a transaction's marker long before the bucket does.
func (s *Service) ReadPrefix(ctx context.Context, r api.PrefixRequest, incarnation uint64, routed txn.ReadFunc) (api.PrefixStream, error) {
	if err := cmp.Or(api.CheckPrefix(r.Prefix), s.tasks.Err()); err != nil {
		return nil, err
	}
	st := &prefixStream{
		s: s, follow: r.Follow, strict: !r.AllowIncomplete, scope: api.PrefixScope{Cluster: s.meta.Self.Cluster, Incarnation: incarnation, Prefix: r.Prefix},
		next: make(map[fragment.LogID]fragment.LSN), held: make(map[fragment.LogID]fsm.Range), catchingUp: firstRound, loader: newLoader(s),
	}
	st.waits = !r.Follow && !r.AllowStale
	st.routed = routed
	st.untilPageEnd = r.PageEndAfter
	var err error
	switch r.From {
	case "", api.PrefixEarliest:
		err = st.startAtEarliest(ctx)
	case api.PrefixTail:
		err = st.startAtTail(ctx)
	default:
		err = st.startAt(ctx, r.From)
	}
	if err == nil && st.catchingUp != atTail {
		err = st.coverJournals(ctx)
	}
	if err != nil {
		return nil, err
	}
	st.tell()
	return st, nil
}

func unlessDeleted(err error) error {
	if errors.Is(err, api.ErrDeleted) {
		return nil
	}
	return err
}

// Position implements api.PrefixStream.
func (st *prefixStream) Position() string { return st.text }

// tell makes the stream's position that of the caller.
func (st *prefixStream) tell() {
	st.text = st.scope.Encode(st.at)
	st.toldAt = time.Now()
}

// Release implements api.PrefixStream.
func (st *prefixStream) Release() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.dropScan()
}

func (st *prefixStream) releaseIfIdle() {
	if st.mu.TryLock() {
		defer st.mu.Unlock()
		st.dropScan()
	}
}

// dropScan frees all that the round has found. The round goes on at st.at, with a new scan.
func (st *prefixStream) dropScan() {
	st.closePart()
	st.loader.drop()
	st.scan = nil
	if st.idle != nil {
		st.idle.Stop()
	}
}

// Close implements api.PrefixStream.
func (st *prefixStream) Close() error {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.dropScan()
	st.uploads.end()
	st.closed = true
	st.next = nil
	st.tailEnds = nil
	return nil
}

// pageBuilder is a page that is being filled.
type pageBuilder struct {
	api.PrefixPage
	bytes int
}

// Next implements api.PrefixStream.
func (st *prefixStream) Next(ctx context.Context) (api.PrefixPage, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.closed {
		return api.PrefixPage{}, api.ErrClosed
	}
	var page pageBuilder
	err := st.pending
	st.pending = nil
	if err == nil {
		err = st.fill(ctx, &page)
	}
	st.startIdleTimer()
	if err == nil || page.HasNews() {
		if ctx.Err() == nil || isGap(err) {
			st.pending = err
		}
		st.tell()
		page.Position = st.text
		return page.PrefixPage, nil
	}
	if loss, ok := errors.AsType[*api.PrefixLossError](err); ok {
		loss.Position = st.skip(loss.Loss.Log, loss.Loss.To)
	}
	if trim, ok := errors.AsType[*api.PrefixTrimError](err); ok {
		st.at.Repeats = false
		trim.Position = st.skip(trim.Trim.Log, trim.Trim.To)
	}
	return api.PrefixPage{}, err
}

// skip passes the entries of a log before an LSN, which may lie beyond the round. It returns the position after them.
func (st *prefixStream) skip(log fragment.LogID, lsn fragment.LSN) string {
	st.advance(log, lsn)
	st.list(log, lsn)
	st.tell()
	return st.text
}

func (st *prefixStream) startIdleTimer() {
	switch {
	case st.scan == nil:
	case st.idle == nil:
		st.idle = time.AfterFunc(releaseAfter, st.releaseIfIdle)
	default:
		st.idle.Reset(releaseAfter)
	}
}

// fill goes through rounds until it has something to tell. With an error, the page has what precedes that.
func (st *prefixStream) fill(ctx context.Context, page *pageBuilder) error {
	if st.catchingUp == caughtUp && !st.follow {
		return io.EOF
	}
	if st.catchingUp == atTail {
		st.catchingUp = caughtUp
		page.CaughtUp = true
		return nil
	}
	for {
		if err := cmp.Or(st.s.tasks.Err(), ctx.Err()); err != nil {
			return err
		}
		if st.catchingUp == settling {
			if err := st.settle(ctx); err != nil {
				return err
			}
		}
		if !st.inRound {
			if err := st.noteUploads(ctx); err != nil {
				return err
			}
			if err := st.listHeld(ctx); err != nil {
				return err
			}
		}
		// Only a round that begins here ends at the tail.
		waits := !st.inRound && (st.catchingUp == caughtUp || st.uploads.pending())
		scan, err := st.continueRound(ctx, page)
		if err != nil || scan == nil {
			return err
		}
		page.MayHaveMissed = page.MayHaveMissed || st.mayHaveMissed(scan)
		page.CaughtUp = st.endRound()
		if page.CaughtUp || page.HasNews() {
			return nil
		}
		if waits && st.awaitNews(ctx, scan) {
			return nil
		}
	}
}

// awaitNews waits until the stream may have something to read after a scan. It reports true if a page must move the position first.
func (st *prefixStream) awaitNews(ctx context.Context, scan *prefixScan) (positionDue bool) {
	moved := func() bool { return time.Since(st.toldAt) >= positionEvery && st.scope.Encode(st.at) != st.text }
	if moved() {
		return true
	}
	watch := &st.s.watch
	waiter := watch.join(st.s, st.scope.Prefix, st.at.From, st.seen)
	if waiter == nil {
		return false
	}
	defer scan.keepFollowing()()
	defer func() {
		watch.leave(waiter)
		st.passIdle(watch.clear(waiter))
	}()
	due := time.NewTimer(positionEvery - min(time.Since(st.toldAt), positionEvery)%positionEvery)
	defer due.Stop()
	for {
		select {
		case <-due.C:
			if st.passIdle(watch.clear(waiter)); moved() {
				return true
			}
			due.Reset(positionEvery)
			continue
		case <-waiter.woken:
		case <-st.uploads.done:
		case <-ctx.Done():
		case <-st.s.tasks.Context().Done():
		}
		return false
	}
}

// continueRound adds to a page. It returns the round's scan if the round has ended, and nil if the page is to be sent first.
func (st *prefixStream) continueRound(ctx context.Context, page *pageBuilder) (ended *prefixScan, err error) {
	err = st.s.meta.RetryStale(ctx, func() error {
		ended, err = st.readParts(ctx, page)
		if keepsScan := err == nil || isGap(err) || ctx.Err() != nil; !keepsScan {
			st.dropScan()
		}
		return err
	})
	return ended, err
}

func isGap(err error) bool {
	_, _, is := api.PrefixGap(err)
	return is
}

func (st *prefixStream) readParts(ctx context.Context, page *pageBuilder) (ended *prefixScan, err error) {
	if st.scan == nil {
		if st.scan, err = st.newScan(ctx); err != nil {
			return nil, err
		}
	}
	if !st.inRound {
		st.at.To = st.scan.end
		st.seen = st.scan.seen
		st.inRound = true
	}
	for {
		if st.part != nil {
			done, err := st.readPart(ctx, page)
			if err != nil || !done {
				return nil, err
			}
			st.closePart()
		}
		if len(page.Runs) > 0 && st.loader.wouldWait() {
			return nil, nil
		}
		p, err := st.loader.first(ctx, st.nextGroup)
		if err != nil {
			return nil, err
		}
		if p == nil {
			return st.scan, nil
		}
		if page.bytes >= pageBytes {
			return nil, nil
		}
		switch st.part, err = st.openPart(ctx, p); {
		case errors.Is(err, errSearching):
			return nil, nil
		case errors.Is(err, api.ErrDeleted):
			st.passDeleted(page, p)
		case err != nil:
			return nil, err
		}
		st.loader.pop()
	}
}

// enter notes that the round is done with the logs before one.
func (st *prefixStream) enter(log fragment.LogID) {
	if st.at.Log != log {
		st.at.Log = log
		st.at.LogProgress = api.LogProgress{}
	}
}

// advance notes that the caller has a log's entries before an LSN.
func (st *prefixStream) advance(log fragment.LogID, lsn fragment.LSN) {
	st.next[log] = max(st.next[log], lsn)
	st.enter(log)
	st.at.LSN = st.next[log]
	st.at.NeededFrom = st.deletions.NeededFrom
	st.at.Search = api.MarkerSearch{}
	if _, listed := st.at.Next[log]; listed {
		st.at.Next[log] = st.at.LSN
	}
}

// list puts the next LSN of a log into the position.
func (st *prefixStream) list(log fragment.LogID, lsn fragment.LSN) {
	if st.at.Next == nil {
		st.at.Next = make(map[fragment.LogID]fragment.LSN)
	}
	st.at.Next[log] = lsn
}

// endRound reports whether the stream has caught up with this round.
func (st *prefixStream) endRound() bool {
	st.dropScan()
	if st.at.Inexact && st.heldListed {
		st.at.Inexact = false
		maps.Copy(st.next, st.at.Next)
	}
	st.at = api.PrefixPosition{From: st.at.To, Next: st.at.Next, Inexact: st.at.Inexact, FirstPass: st.at.FirstPass, Passed: st.at.Passed}
	st.inRound = false
	st.forgetPassed()
	st.forgetDeleted()
	switch {
	case st.catchingUp == caughtUp:
		return false
	case st.catchingUp == resumingRound:
		st.catchingUp = firstRound
	case st.uploads.pending():
	case st.catchingUp == firstRound && len(st.held) > 0:
		st.catchingUp = settling
	default:
		st.catchingUp = caughtUp
		st.held = nil
		st.at.FirstPass = false
	}
	return st.catchingUp == caughtUp
}

// forgetDeleted looks at all logs whenever their number has doubled.
func (st *prefixStream) forgetDeleted() {
	if len(st.next) <= st.pruneAt {
		return
	}
	maps.DeleteFunc(st.next, func(id fragment.LogID, _ fragment.LSN) bool {
		_, err := st.s.meta.Log(id)
		return err != nil
	})
	st.pruneAt = 2*len(st.next) + 64
}

// settle waits for the markers that are due, because a transaction is acknowledged before its logs have them.
// Like AwaitOrphans it gives up after a while, so that a coordinator that cannot work does not stop a follower.
func (st *prefixStream) settle(ctx context.Context) error {
	if settle := st.s.settle.Load(); settle != nil {
		waiting, cancel := context.WithTimeout(ctx, orphansWait)
		defer cancel()
		var calls errgroup.Group
		calls.SetLimit(statesAtOnce)
		for id := range st.held {
			calls.Go(func() error { return unlessDeleted((*settle)(waiting, id)) })
		}
		if err := calls.Wait(); err != nil && ctx.Err() == nil && !st.s.tasks.Closed() {
			st.s.meta.Logger.Warn("cannot ask about open transactions; a read of the prefix stops at them", "prefix", st.scope.Prefix, "err", err)
		}
	}
	if err := st.awaitHeld(ctx); err != nil {
		return err
	}
	if err := cmp.Or(ctx.Err(), st.sync(ctx)); err != nil {
		return err
	}
	if err := st.coverJournals(ctx); err != nil { // the markers may be only there
		return err
	}
	st.catchingUp = settledRound
	return nil
}

// awaitHeld waits for the transactions that have held back the first round, if the stream must.
func (st *prefixStream) awaitHeld(ctx context.Context) error {
	if !st.waits {
		return nil
	}
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(statesAtOnce)
	for id, held := range st.held {
		calls.Go(func() error { return unlessDeleted(txn.AwaitEnded(ctx, st.routed, id, held.From, held.To)) })
	}
	return calls.Wait()
}

func (s *Service) metadataShow(cond func(*fsm.State) bool) (ok bool) {
	s.meta.View(func(m *fsm.State) { ok = cond(m) })
	return ok
}
