package reading

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// logsPerView bounds how long a scan holds the metadata's lock.
const logsPerView = 256

// prefixScan returns the rows that the chains have between two points, in the order of their keys. It sees the chains as
// they were when it was made.
type prefixScan struct {
	reader *segment.Reader
	end    api.PrefixPoint // the ends of the chains
	seen   metadataSeen    // before the scan looked at the chains

	chains  map[fragment.Epoch]*scannedChain // those that may have such rows
	indexes []scannedIndex
	// compacted says that one of the cuts is, and retired that one of the chains is. A retired chain has no index, so
	// nothing tells which entries it had.
	compacted, retired bool
	// mayHaveMissed says that entries may be gone without a trace.
	mayHaveMissed bool
	// wide says that the scan has indexes, and that the prefix has at least a quarter of all logs.
	wide bool

	logs   []fragment.LogID // those under the prefix, also deleted ones, in order; listed only if there are indexes
	visits []fragment.LogID // the logs that may have entries without a row, in order
	bounds []rowKey         // where windows can end, in order; nil until the indexes are opened

	from rowKey     // of the next window
	runs []foundRun // the rest of the current window
}

// metadataSeen is a moment of the metadata.
type metadataSeen struct {
	applied    uint64
	level      uint64
	logs       fsm.Mark
	attachment fragment.Attachment // the highest
}

func seenOf(m *fsm.State) metadataSeen {
	_, _, mark := fsm.ChangedLogs(m, fsm.Mark{})
	return metadataSeen{applied: m.AppliedIndex(), level: m.Cluster().Feature, logs: mark, attachment: m.HighestAttachment()}
}

type scannedChain struct {
	view     chains.View
	follow   *follow // nil unless another node writes it
	from, to uint64  // the objects that the scan covers
	open     []fragment.IndexLog
}

type scannedIndex struct {
	segment.RowIndex
	chain  *scannedChain
	starts []rowKey // of its blocks
}

func isUnder(prefix string, m *fsm.Log) bool { return nameIsUnder(prefix, m.Name) }

func nameIsUnder(prefix, name string) bool {
	return strings.HasPrefix(name, prefix) && !fsm.Internal(name)
}

// nameOf returns the name of a log that exists, or whose deletion is recorded.
func nameOf(m *fsm.State, id fragment.LogID) (name string, known bool) {
	if l, exists := m.Log(id); exists {
		return l.Name, true
	}
	if d, recorded := fsm.Deleted(m, id); recorded {
		return d.Name, true
	}
	return "", false
}

// chainsAfter returns the chains that may have objects after the stream's point, and a point without Open that has the
// metadata's counters. It leaves out the chains that are dedicated to other logs.
func (st *prefixStream) chainsAfter(onlyUnsealed bool) (all []*fsm.Chain, highest api.PrefixPoint, seen metadataSeen) {
	from := st.at.From
	st.s.meta.View(func(m *fsm.State) {
		add := func(e fragment.Epoch) {
			c, ok := m.Chain(e)
			if !ok || onlyUnsealed && c.State == fsm.ChainSealed {
				return
			}
			if name, known := nameOf(m, c.Log); c.Log == 0 || known && nameIsUnder(st.scope.Prefix, name) {
				all = append(all, c)
			}
		}
		for _, c := range from.Open {
			add(c.Epoch)
		}
		for e := from.Epoch + 1; e <= m.HighestEpoch(); e++ {
			add(e)
		}
		highest = api.PrefixPoint{Epoch: m.HighestEpoch(), Log: m.HighestLog()}
		_, highest.Deleted = fsm.Deletions(m)
		seen = seenOf(m)
	})
	return all, highest, seen
}

// sync makes every later scan cover all whose upload had finished at the call.
func (st *prefixStream) sync(ctx context.Context) error {
	s := st.s
	if err := s.meta.Confirm(ctx); err != nil {
		return err
	}
	return s.meta.RetryStale(ctx, func() error {
		unsealed, highest, seen := st.chainsAfter(true)
		walks, ctx := errgroup.WithContext(ctx)
		for _, c := range unsealed {
			walks.Go(func() error {
				_, err := s.complete(ctx, c.Epoch)
				return err
			})
		}
		err := walks.Wait()
		if err == nil {
			st.synced = highest.Log
			st.moves = seen
			st.scope.Level = max(st.scope.Level, seen.level)
		}
		return err
	})
}

// newScan returns a scan from the stream's position on.
func (st *prefixStream) newScan(ctx context.Context) (*prefixScan, error) {
	scan, err := st.scanChains(ctx, false)
	if err != nil {
		return nil, err
	}
	st.listLogs(scan)
	scan.from = rowKey{Log: st.at.Log}
	if m, err := st.s.meta.Log(st.at.Log); err == nil && st.at.LSN > m.First { // skip the blocks of a long log that are done
		x, _ := m.ExtentAt(st.at.LSN - 1)
		scan.from = rowKey{Log: m.ID, Attachment: x.Attachment, LSN: st.at.LSN}
	}
	return scan, nil
}

// endsAtTo reports whether the round has an end already. The To of an inexact position does not count: a log may have
// entries before it that follow entries after it.
func (st *prefixStream) endsAtTo() bool {
	return st.inRound && !(st.at.Inexact && st.catchingUp == resumingRound)
}

// scanChains returns a scan without its logs. With onlyEnd, only the scan's end may be used.
func (st *prefixStream) scanChains(ctx context.Context, onlyEnd bool) (scan *prefixScan, err error) {
	err = st.s.meta.RetryStale(ctx, func() error {
		if scan, err = st.viewChains(ctx, onlyEnd); err != nil {
			return err
		}
		if err := st.s.awaitCuts(ctx, scan); err != nil {
			return err
		}
		if err := st.keepOwnRows(ctx, scan); err != nil {
			return err
		}
		if st.endsAtTo() {
			return nil
		}
		return st.checkMoves(ctx, scan)
	})
	if err != nil {
		return nil, err
	}
	st.scope.Level = max(st.scope.Level, scan.seen.level)
	st.s.meta.View(func(m *fsm.State) {
		scan.end.Log = m.HighestLog() // it has all logs with rows
		if scan.seen.level >= api.LevelExactPositions {
			scan.end.History = historyOf(m, scan.end)
		}
	})
	return scan, nil
}

func (st *prefixStream) viewChains(ctx context.Context, onlyUnsealed bool) (*prefixScan, error) {
	all, end, seen := st.chainsAfter(onlyUnsealed)
	scan := &prefixScan{reader: st.s.reader, end: end, seen: seen, chains: make(map[fragment.Epoch]*scannedChain, len(all))}
	followsAny := false
	for _, meta := range all {
		from, _ := st.at.From.Next(meta.Epoch)
		if meta.Retired {
			scan.retired = scan.retired || from < meta.Seal.At
			continue
		}
		view, f, err := st.s.readable(ctx, meta.Epoch)
		if err != nil {
			return nil, err
		}
		changes := st.s.reader.Since(view.View, from)
		c := &scannedChain{view: view, follow: f, from: from, to: max(from, changes.To), open: changes.Open}
		to, unfinished := st.at.To.Next(meta.Epoch)
		if st.inRound && view.Sealed == nil && (!unfinished || changes.To < to) {
			return nil, fmt.Errorf("%w: this node does not know chain %d as far as the position does", api.ErrUnavailable, uint64(meta.Epoch))
		}
		if view.Sealed == nil {
			scan.end.Open = append(scan.end.Open, api.ChainEnd{Epoch: meta.Epoch, N: c.to})
		}
		if unfinished && st.endsAtTo() {
			c.to = to
		}
		scan.chains[meta.Epoch] = c
		for _, x := range changes.Indexes {
			if c.from < c.to && x.From() < c.to {
				scan.indexes = append(scan.indexes, scannedIndex{RowIndex: x, chain: c})
				scan.compacted = scan.compacted || x.Compacted()
			}
		}
		followsAny = followsAny || f != nil
	}
	scan.end.Base = max(st.at.From.Base, st.synced)
	if !followsAny { // only the view of a followed chain lags
		scan.end.Base = end.Log
	}
	return scan, nil
}

// keepOwnRows drops the open rows of the logs outside the prefix.
func (st *prefixStream) keepOwnRows(ctx context.Context, scan *prefixScan) error {
	for _, c := range scan.chains {
		kept := c.open[:0]
		err := st.s.eachName(ctx, c.open, func(l fragment.IndexLog, name string, known bool) {
			if known && nameIsUnder(st.scope.Prefix, name) {
				kept = append(kept, l)
			}
			if !known && !st.at.From.Exact() { // it was deleted before deletions were recorded
				scan.mayHaveMissed = true
			}
		})
		if err != nil {
			return err
		}
		c.open = kept
	}
	return nil
}

// eachName calls f with the results of nameOf for the logs of some rows. f must not view the metadata.
func (s *Service) eachName(ctx context.Context, logs []fragment.IndexLog, f func(l fragment.IndexLog, name string, known bool)) error {
	var newest fragment.IndexLog
	for _, l := range logs {
		newest.Log = max(newest.Log, l.Log)
		newest.Attachment = max(newest.Attachment, l.Attachment)
	}
	if err := s.awaitAttachment(ctx, newest.Log, newest.Attachment); err != nil {
		return err
	}
	for from := 0; from < len(logs); from += logsPerView {
		s.meta.View(func(m *fsm.State) {
			for _, l := range logs[from:min(from+logsPerView, len(logs))] {
				name, known := nameOf(m, l.Log)
				f(l, name, known)
			}
		})
	}
	return nil
}

// awaitAttachment waits until the metadata have had a log and an attachment, because a chain may be ahead of them.
func (s *Service) awaitAttachment(ctx context.Context, id fragment.LogID, a fragment.Attachment) error {
	known := func(m *fsm.State) bool { return id <= m.HighestLog() && a <= m.HighestAttachment() }
	if err := s.awaitMetadata(ctx, known); err != nil {
		return fmt.Errorf("%w: this node's metadata do not show yet where log %d is written: %w", api.ErrUnavailable, id, err)
	}
	return nil
}

// awaitCuts waits until the metadata have the cuts of a scan's indexes, and so the attachments of all their rows. A node
// also learns of cuts from the chain's writer, and listLogs and checkMoves go by the metadata alone.
func (s *Service) awaitCuts(ctx context.Context, scan *prefixScan) error {
	for _, x := range scan.indexes {
		view := x.chain.view
		if view.Sealed != nil || x.CoveredBy(view.Cuts) {
			continue
		}
		known := func(m *fsm.State) bool {
			c, exists := m.Chain(view.Chain.Epoch)
			return !exists || c.State == fsm.ChainSealed || x.CoveredBy(c.Cuts)
		}
		if err := s.awaitMetadata(ctx, known); err != nil {
			return fmt.Errorf("%w: this node's metadata do not show the last cut of chain %d yet: %w", api.ErrUnavailable, uint64(view.Chain.Epoch), err)
		}
	}
	return nil
}

// awaitMetadata waits for at most metadata.Timeout. Errors: the context's.
func (s *Service) awaitMetadata(ctx context.Context, known func(*fsm.State) bool) error {
	if s.metadataShow(known) {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, metadata.Timeout)
	defer cancel()
	for {
		changed := s.meta.Changed()
		if s.metadataShow(known) {
			return nil
		}
		select {
		case <-changed:
		case <-waiting.Done():
			return waiting.Err()
		}
	}
}

// checkMoves makes sure that the entries of each log before the scan's end are the first of that log. Where a log has
// moved, the scan's view of its earlier chain may be older than that of the later one. Errors: metadata.ErrStale.
func (st *prefixStream) checkMoves(ctx context.Context, scan *prefixScan) error {
	var moved []*fsm.Log
	var now metadataSeen
	st.s.meta.View(func(m *fsm.State) {
		now = seenOf(m)
		if now.attachment == st.moves.attachment {
			return
		}
		changed, _, _ := fsm.ChangedLogs(m, st.moves.logs)
		for _, l := range changed {
			if l != nil && len(l.Extents) > 1 && l.Extents[1].Attachment > st.moves.attachment && isUnder(st.scope.Prefix, l) {
				moved = append(moved, l)
			}
		}
	})
	for _, m := range moved {
		for _, x := range m.AllExtents() {
			if x.Attachment <= st.moves.attachment || x.First <= m.OwnFirst() {
				continue
			}
			earlier, _ := m.ExtentAt(x.First - 1)
			if _, unfinished := scan.end.Next(earlier.Epoch); !unfinished || earlier.Epoch == x.Epoch {
				continue
			}
			seen, err := st.s.scanHasSeen(ctx, scan, transientLogOf(m, x.First), x.First-1)
			if unlessDeleted(err) != nil {
				return err
			}
			if err == nil && !seen {
				return fmt.Errorf("%w: log %q has moved", metadata.ErrStale, m.Name)
			}
		}
	}
	for _, m := range moved {
		if st.mayLackTrimmedRows(scan, m) { // no look-up finds a trimmed row, but a scan after sync has it
			return cmp.Or(st.sync(ctx), fmt.Errorf("%w: log %q has moved", metadata.ErrStale, m.Name))
		}
	}
	st.moves = now
	return nil
}

// scanHasSeen reports whether the row with an LSN lies before the end of a scan. If the row exists, a new scan sees it.
func (s *Service) scanHasSeen(ctx context.Context, scan *prefixScan, l *Log, lsn fragment.LSN) (bool, error) {
	m, err := s.meta.Log(l.id)
	if err != nil {
		return false, err
	}
	x, found := m.ExtentAt(lsn)
	if found && x.End > lsn {
		if _, hasMore := scan.end.Next(x.Epoch); !hasMore {
			return true, nil
		}
	}
	at, rows, err := s.rows(ctx, l, lsn, 1)
	if errs.Has[*api.TrimmedError](err) {
		return false, nil
	}
	if err != nil || len(rows) == 0 {
		return false, err
	}
	epoch := at.view.Chain.Epoch
	end, hasMore := scan.end.Next(epoch)
	scanned := scan.chains[epoch]
	switch row := rows[0]; {
	case !hasMore:
		return true, nil
	case scanned == nil:
		return false, nil
	case row.Lost && at.view.Sealed == nil && row.N == 0:
		return false, fmt.Errorf("%w: chain %d is not known up to LSN %d of log %q", api.ErrUnavailable, uint64(epoch), lsn, l.name)
	case row.Job.IsZero():
		return row.N < end, nil
	}
	return scanned.view.Meta.SameObjects(at.view.Meta), nil
}

// keepFollowing counts the stream as a reader that waits for the chains of other nodes, until stop is called.
func (scan *prefixScan) keepFollowing() (stop func()) {
	var followed []*follow
	for _, c := range scan.chains {
		if c.follow != nil {
			c.follow.enter()
			followed = append(followed, c.follow)
		}
	}
	return func() {
		for _, f := range followed {
			f.leave()
		}
	}
}
