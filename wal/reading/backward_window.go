package reading

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/txn"
)

const (
	// windowsMax bounds the open windows of a read. Together they prefetch about as much as a forward read does.
	windowsMax = 12
	// A window is asked for with spanMin LSNs at first, and then with spanGrowth times those of the largest so far.
	// A node shortens it to a few slices, but the writer of a journal log sends another node all that it asks for.
	spanMin    = 1024
	spanGrowth = 4
	// heldBytesMax bounds the chunks of such a window. Beyond it, the window gives up its oldest.
	heldBytesMax = 4 * windowBytes
)

// windows reads the LSNs [floor, at) of a log from their end. It reads one window forwards, and returns its chunks
// in reverse. The next windows are open meanwhile, but their slices stay in the node's prefetch budget.
type windows struct {
	forward txn.ReadFunc
	request api.ReadRequest // what all windows have in common

	floor fragment.LSN
	first fragment.LSN // the log is trimmed before it, as far as the read has seen
	at    fragment.LSN

	queue []*readWindow // without a gap from at down
	span  fragment.LSN
	taken int  // windows that were read
	wide  bool // the next window is asked for down to the floor

	start fragment.LSN
	found uint64 // entries in [at, start); the caller counts them
}

// readWindow is a forward read of [from, to).
type readWindow struct {
	stream   api.Stream // nil once it is read
	from, to fragment.LSN
	cutShort bool // the span or the limit has set from, and neither the node nor the floor

	parts     []windowPart // ascending
	bytes     int          // of parts
	deletions api.Deletions
}

// windowPart is a chunk or a loss.
type windowPart struct {
	api.Chunk // of a loss, only the range
	bytes     int
	loss      *api.DataLossError
}

// newWindows takes the log, the level and the memory options from r.
func newWindows(forward txn.ReadFunc, r api.ReadRequest, floor, start fragment.LSN) *windows {
	// A window cannot end at an open transaction, so it waits. Only a level that asks for its entries waits without a bound.
	asksForAll := r.Level.Linearizable || r.Level.AtLeast+1 >= start
	request := api.ReadRequest{
		Log: r.Log, From: api.FromLSN, Uncommitted: r.Uncommitted, Eager: true, OnlyEnd: true,
		Level:  api.Level{ByDefault: r.Level.ByDefault || !asksForAll},
		Memory: &api.ReadMemory{FetchGate: r.Memory.AwaitFetch, FreesChunks: r.Memory.Frees()},
	}
	return &windows{forward: forward, request: request, floor: floor, at: start, start: start, span: spanMin}
}

// next returns the chunk that ends at w.at. wanted is the number of entries that the caller still needs; 0: all.
// Errors: those of api.Stream.
func (w *windows) next(ctx context.Context, wanted uint64) (api.Chunk, error) {
	for len(w.queue) == 0 || w.queue[0].stream != nil {
		switch {
		case w.at <= w.floor || w.at == w.first:
			return api.Chunk{}, io.EOF
		case w.at < w.first:
			return api.Chunk{}, &api.TrimmedError{LSN: w.at, First: w.first}
		}
		err := w.openAhead(ctx, wanted)
		if err == nil && len(w.queue) > 0 {
			err = w.readFirst(ctx)
		}
		if w.noteTrim(err) {
			w.drop()
		} else if err != nil {
			return api.Chunk{}, err
		}
	}
	x := w.queue[0]
	last := len(x.parts) - 1
	p := x.parts[last]
	x.parts = slices.Delete(x.parts, last, last+1)
	if last == 0 {
		w.queue = slices.Delete(w.queue, 0, 1)
	}
	w.at = p.From
	if p.loss != nil {
		return api.Chunk{}, p.loss
	}
	return p.Chunk, nil
}

// noteTrim reports whether err tells of a trim that the read has not seen before.
func (w *windows) noteTrim(err error) bool {
	trimmed, ok := errors.AsType[*api.TrimmedError](err)
	if !ok || trimmed.First <= w.first {
		return false
	}
	w.first = trimmed.First
	return true
}

// openAhead opens the windows that the caller is likely to need, and starts to fetch them.
func (w *windows) openAhead(ctx context.Context, wanted uint64) error {
	for _, x := range w.queue {
		x.prefetch()
	}
	most := min(1+2*w.taken, windowsMax) // a reader that stops early wastes little
	bottom := fragment.LSN(0)
	if wanted != 0 {
		most = windowsMax
		bottom = w.at - w.lsnsFor(wanted)
	}
	for len(w.queue) < most {
		to := w.at
		if len(w.queue) > 0 {
			to = w.queue[len(w.queue)-1].from
		}
		from := max(to-min(w.span, to), bottom, w.floor, w.first)
		if w.wide {
			from = max(w.floor, w.first)
		}
		if from >= to {
			return nil
		}
		hasAllWanted := wanted != 0 && from <= bottom && to == w.at
		err := w.open(ctx, from, to, hasAllWanted)
		switch {
		case err == nil, w.noteTrim(err):
		case len(w.queue) > 0:
			return nil // the failure shows when that window is needed
		default:
			return err
		}
	}
	return nil
}

// lsnsFor estimates how many LSNs before w.at have n entries. It is between 1 and w.at.
func (w *windows) lsnsFor(n uint64) fragment.LSN {
	const margin = 1.25 // an estimate that falls short costs another round trip
	lsns := float64(n)
	if passed := uint64(w.start - w.at); passed > w.found {
		lsns *= margin * float64(passed) / float64(max(w.found, 1))
	}
	if lsns >= float64(w.at) {
		return w.at
	}
	return fragment.LSN(lsns)
}

// open adds a window that ends at to, and begins at from or later. only says that the caller is likely to need no other.
func (w *windows) open(ctx context.Context, from, to fragment.LSN, only bool) error {
	r := w.request
	if only {
		r.Limit = uint64(to - from) // this ends nothing early, but makes the window a page
	}
	r.Value = uint64(from)
	r.To = to
	r.Level.AtLeast = to - 1
	stream, err := w.forward(ctx, r)
	if err != nil {
		return err
	}
	x := &readWindow{stream: stream, from: stream.Position(), to: to}
	x.cutShort = x.from == from && from > max(w.floor, w.first)
	w.wide = false
	x.deletions.Start(api.FromEarliest)
	w.queue = append(w.queue, x)
	x.prefetch()
	return nil
}

func (x *readWindow) prefetch() {
	if planner, ok := x.stream.(logservice.Planner); ok {
		planner.Prefetch()
	}
}

// readFirst reads the first window to its end. After an error, the next call goes on.
func (w *windows) readFirst(ctx context.Context) error {
	x := w.queue[0]
	for x.stream.Position() < x.to {
		c, err := x.stream.Next(ctx)
		switch loss, lost := errors.AsType[*api.DataLossError](err); {
		case lost:
			within := *loss
			within.To = min(loss.To, x.to)
			x.add(windowPart{From: within.From, To: within.To, loss: &within})
		case err == io.EOF:
			return fmt.Errorf("%w: this node cannot read LSN %d of log %d yet", api.ErrUnavailable, x.stream.Position(), w.request.Log)
		case err != nil:
			return err
		default:
			x.add(windowPart{Chunk: c})
		}
	}
	x.close()
	if oldest := x.parts[0]; oldest.loss != nil && oldest.From == x.from && x.cutShort {
		// A loss may have billions of LSNs, and ends a call. Reported in pieces, it would take a call for each.
		w.drop()
		w.wide = true
		return nil
	}
	w.taken++
	w.span = max(w.span, spanGrowth*(x.to-x.from))
	if kept := x.parts[0].From; kept > x.from { // what was given up is read again, as the next window
		w.span = x.to - kept
		x.from = kept
		w.dropFrom(1)
	}
	return nil
}

// add appends a part, and gives up earlier ones if they are too many, or outdated.
func (x *readWindow) add(p windowPart) {
	for _, b := range p.Batches {
		p.bytes += b.Len()
	}
	if p.loss == nil && x.deletions.Observe(p.From, p.Cleaned) { // an expired tombstone may have deleted one of their values
		x.parts, x.bytes = nil, 0
	}
	x.parts = append(x.parts, p)
	x.bytes += p.bytes
	for x.bytes > heldBytesMax && len(x.parts) > 1 {
		x.bytes -= x.parts[0].bytes
		x.parts[0] = windowPart{}
		x.parts = x.parts[1:]
	}
}

func (x *readWindow) close() {
	if x.stream != nil {
		_ = x.stream.Close() // it only frees
		x.stream = nil
	}
}

// restartAt makes the next chunk end at an LSN.
func (w *windows) restartAt(lsn fragment.LSN) {
	w.drop()
	w.at = lsn
}

// drop frees all windows. next opens them again.
func (w *windows) drop() { w.dropFrom(0) }

func (w *windows) dropFrom(i int) {
	for _, x := range w.queue[i:] {
		x.close()
	}
	w.queue = slices.Delete(w.queue, i, len(w.queue))
}
