package reading

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sort"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

const (
	// A scan merges about one block of each index at a time, within these bounds.
	windowBlocksMin, windowBlocksMax = 48, 256
	// blockRows is about how many rows a block has.
	blockRows = 1400
	// indexReadsMax bounds the indexes that a scan reads at a time.
	indexReadsMax = 64
	// newLogsMax is up to how many new logs a scan looks up one by one, instead of listing the prefix.
	newLogsMax = 4096
)

// rowKey orders the rows of all chains: by log, and then by LSN.
type rowKey = indexstore.Position

var lastKey = rowKey{Log: math.MaxUint64}

// prefixScan returns the rows that the chains have after a point, in the order of their keys. It sees the chains as they
// were when it was made.
type prefixScan struct {
	end    api.PrefixPoint
	chains map[fragment.Epoch]*scannedChain // those that may have such rows
	// lacksRows says that compaction may have dropped some, whose entries are then trimmed or in a base.
	lacksRows bool
	// wide says that the scan has indexes, and that the prefix has at least a quarter of all logs.
	wide bool

	indexes []scannedIndex
	logs    []fragment.LogID // those under the prefix, in order; listed only if there are indexes
	visits  []fragment.LogID // the logs that may have entries without a row, in order
	bounds  []rowKey         // where windows end, in order; nil until the indexes are opened

	from rowKey     // of the next window
	rows []foundRow // the rest of the current window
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

// foundRow is a row of a log. With a nil chain it only says that the log must be visited.
type foundRow struct {
	key   rowKey
	chain *scannedChain
	row   fragment.Row
}

func isUnder(prefix string, m *fsm.Log) bool {
	return strings.HasPrefix(m.Name, prefix) && !fsm.Internal(m.Name)
}

func (s *Service) eachLogUnder(prefix string, f func(*fsm.Log)) {
	fsm.ScanLogs(s.meta.View, prefix, func(_ *fsm.State, m *fsm.Log) bool {
		if isUnder(prefix, m) {
			f(m)
		}
		return true
	})
}

// chainsAfter returns the chains that may have objects after the stream's point, and the highest epoch and log.
// It leaves out those that are dedicated to other logs.
func (st *prefixStream) chainsAfter(onlyUnsealed bool) (all []*fsm.Chain, highest api.PrefixPoint) {
	from := st.at.From
	st.s.meta.View(func(m *fsm.State) {
		add := func(e fragment.Epoch) {
			c, ok := m.Chain(e)
			if !ok || onlyUnsealed && c.State == fsm.ChainSealed {
				return
			}
			if l, exists := m.Log(c.Log); c.Log == 0 || exists && isUnder(st.scope.Prefix, l) {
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
	})
	return all, highest
}

// sync makes every later scan cover all whose upload had finished at the call.
func (st *prefixStream) sync(ctx context.Context) error {
	s := st.s
	if err := s.meta.Confirm(ctx); err != nil {
		return err
	}
	return s.meta.RetryStale(ctx, func() error {
		unsealed, highest := st.chainsAfter(true)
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
		}
		return err
	})
}

// newScan returns a scan from the stream's position on. With onlyEnd, only the scan's end may be used.
func (st *prefixStream) newScan(ctx context.Context, onlyEnd bool) (scan *prefixScan, err error) {
	err = st.s.meta.RetryStale(ctx, func() error {
		scan, err = st.scanChains(ctx, onlyEnd)
		return err
	})
	if err != nil || onlyEnd {
		return scan, err
	}
	st.listLogs(scan)
	scan.from = rowKey{Log: st.at.Log}
	if m, err := st.s.meta.Log(st.at.Log); err == nil && st.at.LSN > m.First { // skip the blocks of a long log that are done
		x, _ := m.ExtentAt(st.at.LSN - 1)
		scan.from = rowKey{Log: m.ID, Attachment: x.Attachment, LSN: st.at.LSN}
	}
	return scan, nil
}

func (st *prefixStream) scanChains(ctx context.Context, onlyEnd bool) (*prefixScan, error) {
	all, end := st.chainsAfter(onlyEnd)
	scan := &prefixScan{end: end, chains: make(map[fragment.Epoch]*scannedChain, len(all))}
	followsAny := false
	for _, meta := range all {
		if meta.Retired {
			scan.lacksRows = true
			continue
		}
		view, f, err := st.s.readable(ctx, meta.Epoch)
		if err != nil {
			return nil, err
		}
		from, _ := st.at.From.Next(meta.Epoch)
		changes := st.s.reader.Since(view.View, from)
		if to, unfinished := st.at.To.Next(meta.Epoch); st.inRound && view.Sealed == nil && (!unfinished || changes.To < to) {
			return nil, fmt.Errorf("%w: this node does not know chain %d as far as the position does", api.ErrUnavailable, uint64(meta.Epoch))
		}
		c := &scannedChain{view: view, follow: f, from: from, to: max(from, changes.To), open: changes.Open}
		scan.chains[meta.Epoch] = c
		for _, x := range changes.Indexes {
			scan.indexes = append(scan.indexes, scannedIndex{RowIndex: x, chain: c})
			scan.lacksRows = scan.lacksRows || x.Compacted()
		}
		if view.Sealed == nil {
			scan.end.Open = append(scan.end.Open, api.ChainEnd{Epoch: meta.Epoch, N: c.to})
		}
		followsAny = followsAny || f != nil
	}
	scan.end.Base = max(st.at.From.Base, st.synced)
	if !followsAny { // only the view of a followed chain lags
		scan.end.Base = end.Log
	}
	return scan, nil
}

// listLogs sets the scan's logs and visits. For a round at the tail it looks only at the new logs.
func (st *prefixStream) listLogs(scan *prefixScan) {
	known := st.at.From.Log
	note := func(m *fsm.Log) {
		hasEntriesWithoutRows := m.Start() < m.OwnFirst()
		if m.ID > known && hasEntriesWithoutRows || m.Base != nil && scan.lacksRows {
			scan.visits = append(scan.visits, m.ID)
		}
	}
	if len(scan.indexes) == 0 && !scan.lacksRows && scan.end.Log-known <= newLogsMax {
		for id := known + 1; id <= scan.end.Log; id++ {
			if m, err := st.s.meta.Log(id); err == nil && isUnder(st.scope.Prefix, m) {
				note(m)
			}
		}
		return
	}
	st.s.eachLogUnder(st.scope.Prefix, func(m *fsm.Log) {
		scan.logs = append(scan.logs, m.ID)
		note(m)
	})
	scan.wide = st.s.metadataShow(func(m *fsm.State) bool { return 4*len(scan.logs) >= m.UserLogCount() })
	slices.Sort(scan.logs)
	slices.Sort(scan.visits)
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

// wantsAny reports whether one of the logs [first, last] may be under the prefix. A chain may know newer logs than the metadata.
func (scan *prefixScan) wantsAny(first, last fragment.LogID) bool {
	i, _ := slices.BinarySearch(scan.logs, first)
	return last > scan.end.Log || i < len(scan.logs) && scan.logs[i] <= last
}

// wantsBlock is wantsAny for a block of an index.
func (scan *prefixScan) wantsBlock(x scannedIndex, i int) bool {
	end := lastKey
	if i+1 < len(x.starts) {
		end = x.starts[i+1]
	}
	return scan.wantsAny(x.starts[i].Log, end.Log)
}

func (scan *prefixScan) windowBlocks() int {
	return min(max(len(scan.indexes), windowBlocksMin), windowBlocksMax)
}

// openIndexes finds the blocks of the indexes, and divides them into windows.
func (scan *prefixScan) openIndexes(ctx context.Context) error {
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(indexReadsMax)
	for i := range scan.indexes {
		x := &scan.indexes[i]
		reads.Go(func() (err error) {
			x.starts, err = x.Starts(ctx)
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return chains.StoreError(err, "read the indexes of the logs under a prefix")
	}
	var starts []rowKey
	for _, x := range scan.indexes {
		for i, start := range x.starts {
			if i > 0 && start.Compare(scan.from) > 0 && scan.wantsBlock(x, i) {
				starts = append(starts, start)
			}
		}
	}
	slices.SortFunc(starts, rowKey.Compare)
	for i := scan.windowBlocks(); i < len(starts); i += scan.windowBlocks() {
		scan.bounds = append(scan.bounds, starts[i])
	}
	scan.bounds = append(scan.bounds, lastKey)
	return nil
}

// peek returns the next rows, which the caller takes from scan.rows. It returns none at the end.
func (scan *prefixScan) peek(ctx context.Context) ([]foundRow, error) {
	if scan.bounds == nil {
		if err := scan.openIndexes(ctx); err != nil {
			return nil, err
		}
	}
	for len(scan.rows) == 0 && scan.from != lastKey {
		i := sort.Search(len(scan.bounds), func(i int) bool { return scan.bounds[i].Compare(scan.from) > 0 })
		w := &window{from: scan.from, to: scan.bounds[i], rowsMax: scan.windowBlocks() * blockRows}
		if err := scan.collect(ctx, w); err != nil {
			return nil, chains.StoreError(err, "read the indexes of the logs under a prefix")
		}
		scan.rows, scan.from = w.sorted(), w.to
	}
	return scan.rows, nil
}

// collect adds all rows of a window to it.
func (scan *prefixScan) collect(ctx context.Context, w *window) error {
	to := w.to
	for _, id := range scan.visits {
		w.add(foundRow{key: rowKey{Log: id, Attachment: math.MaxUint64}}) // after the log's rows
	}
	for _, c := range scan.chains {
		for _, l := range c.open {
			w.addRows(c, l)
		}
	}
	var mu sync.Mutex
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(indexReadsMax)
	for _, x := range scan.indexes {
		for _, run := range scan.blocksBetween(x, w.from, to) {
			reads.Go(func() error {
				return x.Read(ctx, run.from, run.to, func(block *fragment.Index) {
					mu.Lock()
					defer mu.Unlock()
					for _, l := range block.Logs {
						if scan.wantsAny(l.Log, l.Log) {
							w.addRows(x.chain, l)
						}
					}
				})
			})
		}
	}
	return reads.Wait()
}

// blockRun is the blocks [from, to) of an index.
type blockRun struct{ from, to int }

// blocksBetween returns the wanted blocks that may have rows with the keys [from, to).
func (scan *prefixScan) blocksBetween(x scannedIndex, from, to rowKey) (runs []blockRun) {
	after := sort.Search(len(x.starts), func(i int) bool { return x.starts[i].Compare(from) > 0 })
	for i := max(after-1, 0); i < len(x.starts) && x.starts[i].Compare(to) < 0; i++ {
		switch last := len(runs) - 1; {
		case !scan.wantsBlock(x, i):
		case last >= 0 && runs[last].to == i:
			runs[last].to++
		default:
			runs = append(runs, blockRun{i, i + 1})
		}
	}
	return runs
}

// window collects the rows with the keys [from, to). It lowers to if they are too many.
type window struct {
	from, to rowKey
	rowsMax  int
	rows     []foundRow
}

func (w *window) addRows(c *scannedChain, l fragment.IndexLog) {
	if l.Log < w.from.Log || l.Log > w.to.Log {
		return
	}
	for _, row := range l.Rows {
		// A row in a pack may lie before the point, but nothing tells.
		if inPack := !row.Job.IsZero(); inPack || row.N >= c.from {
			w.add(foundRow{key: rowKey{Log: l.Log, Attachment: l.Attachment, LSN: row.End() - 1}, chain: c, row: row})
		}
	}
}

func (w *window) add(r foundRow) {
	if r.key.Compare(w.from) < 0 || r.key.Compare(w.to) >= 0 {
		return
	}
	w.rows = append(w.rows, r)
	if len(w.rows) < 2*w.rowsMax {
		return
	}
	if w.rows = w.sorted(); len(w.rows) > w.rowsMax {
		w.to = w.rows[w.rowsMax].key
		w.rows = w.rows[:w.rowsMax]
	}
}

// sorted returns the rows in order, and each once.
func (w *window) sorted() []foundRow {
	slices.SortFunc(w.rows, func(a, b foundRow) int { return a.key.Compare(b.key) })
	return slices.CompactFunc(w.rows, func(a, b foundRow) bool { return a.key == b.key })
}
