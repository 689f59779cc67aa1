package router

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
)

// Only the writer of a journal log has its entries before they are uploaded. So a node reads
// what is uploaded from the bucket, and passes the rest of a read on to the writer. If one of the
// two fails, the other serves what it can.

// writerTimeout is how long a read waits for the writer before this node serves it.
const writerTimeout = time.Second

// journalWriter returns the open journal chain that a log is on, and where its writer
// serves. The address is empty if there is no such chain, or this node writes it.
func (s *Router) journalWriter(log fragment.LogID) (epoch fragment.Epoch, addr string) {
	s.meta.View(func(m *fsm.State) {
		if c, ok := m.Owner(log); ok && c.Kind == fsm.KindJournal && c.Node != s.meta.Identity() && !s.single() {
			epoch, addr = c.Epoch, addressIn(m, c.Node)
		}
	})
	return epoch, addr
}

// WantsJournals reports whether a log's settings ask for journals, even if it is on no journal chain at present.
// It does not wait, so it returns false for a log that this node does not know yet.
func (s *Router) WantsJournals(log fragment.LogID) (journal bool) {
	s.meta.View(func(m *fsm.State) {
		l, ok := m.Log(log)
		journal = ok && l.Config.Journal
	})
	return journal
}

// WantsJournalsByName is WantsJournals for the log that has a name. It may be called before SetMeta.
func (s *Router) WantsJournalsByName(name string) (journal bool) {
	if s.Local() == nil {
		return false
	}
	s.meta.View(func(m *fsm.State) {
		l, ok := m.LogByName(name)
		journal = ok && l.Config.Journal
	})
	return journal
}

// askWriter calls f with the node at addr. False: this node must serve the call.
func askWriter[T any](ctx context.Context, s *Router, addr string, f func(context.Context, *client.Service) (T, error)) (v T, done bool, err error) {
	return askWriterWithin(ctx, s, addr, writerTimeout, f)
}

func askWriterWithin[T any](ctx context.Context, s *Router, addr string, timeout time.Duration, f func(context.Context, *client.Service) (T, error)) (v T, done bool, err error) {
	if addr == "" || rpc.Forwarded(ctx) {
		return v, false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	writer, err := s.remotes.at(ctx, addr)
	if err == nil {
		v, err = f(ctx, writer)
	}
	return v, err == nil || ctx.Err() == nil && !retries.RemoteRead.Retries(err), err
}

// addWritersTail adds the entries that only a journal log's writer has to this node's own
// description. A writer may be too slow to describe the log, which reads indexes, and still
// tell its tail at once. Sizes and extents stay those of the bucket.
func (s *Router) addWritersTail(ctx context.Context, info *api.LogInfo) {
	addr, ok := s.tailSourceOf(ctx, info)
	if !ok {
		return
	}
	tail, done, err := s.askTail(ctx, addr, info.ID, api.Level{})
	info.TailUnconfirmed = !done
	if !done || err != nil || tail <= info.Tail {
		return // without the writer, the bucket's tail is the answer
	}
	info.NotUploaded += uint64(tail - info.Tail)
	info.Tail = tail
}

// routedStream reads a log at this node or, while it is a journal log of another, at that one.
// It implements api.Stream.
type routedStream struct {
	s    *Router
	logs *wal.Service
	r    api.ReadRequest // what is still to come

	src     api.Stream         // nil: it is to be opened again
	planner logservice.Planner // of src, if that reads at this node
	ended   bool

	uploaded *uploadedPart // src, while that reads the uploaded part of another node's journal log

	askedChain fragment.Epoch // the journal chain whose writer was last asked to serve the read; 0: none

	// Of a source at another node.
	addr  string
	left  context.Context // ends when the log leaves that node's journal chain
	leave context.CancelFunc
}

// read implements Router.Read.
func (s *Router) read(ctx context.Context, logs *wal.Service, r api.ReadRequest) (api.Stream, error) {
	if s.single() || rpc.Forwarded(ctx) {
		return logs.Read(ctx, r)
	}
	st := &routedStream{s: s, logs: logs, r: r}
	if err := st.open(ctx, r.From != api.FromTail); err != nil {
		return nil, err
	}
	return st, nil
}

// open replaces the source with the best one there is.
func (st *routedStream) open(ctx context.Context, tryBucket bool) error {
	epoch, addr := st.s.journalWriter(st.r.Log)
	st.askedChain = epoch
	if tryBucket && addr != "" {
		part, done, err := st.openUploaded(ctx, addr)
		switch {
		case !done:
			return st.openLocal(ctx)
		case err != nil:
			return err
		case part != nil:
			st.drop()
			st.src, st.uploaded = part, part
			st.planner, _ = part.Stream.(logservice.Planner)
			endsAtTail := st.r.Level.Linearizable && !st.r.Follow && !api.MayEndBelowTail(st.r)
			asksForMore := st.r.To == 0 || st.r.To > part.tail
			// In a compacted log, a cleaning during the read may leave a key's only value beyond this tail.
			if endsAtTail && asksForMore && !part.compacted {
				st.r.To = part.linearEnd(ctx, st.r) // as at the writer
			}
			return nil
		}
	}
	if done, err := st.openRemote(ctx); done {
		return err
	}
	return st.openLocal(ctx)
}

func (st *routedStream) openLocal(ctx context.Context) (err error) {
	st.drop()
	st.src, err = st.logs.ReadUntilMoved(ctx, st.r)
	st.planner, _ = st.src.(logservice.Planner)
	return err
}

// openRemote replaces the source with one at the log's writer. False: there is none to read at.
func (st *routedStream) openRemote(ctx context.Context) (done bool, err error) {
	s, log := st.s, st.r.Log
	epoch, addr := s.journalWriter(log)
	st.askedChain = epoch
	src, done, err := askWriter(ctx, st.s, addr, func(ctx context.Context, writer *client.Service) (api.Stream, error) {
		return writer.Read(ctx, st.r)
	})
	if !done || err != nil {
		return done, err
	}
	st.drop()
	s.noteWritersMark(ctx, log, logservice.HistoryOf(src))
	left, leave := context.WithCancel(s.cfg.Closing)
	st.src, st.addr, st.left, st.leave = src, addr, left, leave
	go func() {
		defer leave()
		for left.Err() == nil {
			changed := s.meta.Changed()
			if now, _ := s.journalWriter(log); now != epoch {
				return
			}
			select {
			case <-changed:
			case <-left.Done():
			case <-s.serving.Done():
				return
			}
		}
	}()
	return true, nil
}

// drop closes the source.
func (st *routedStream) drop() {
	if st.src != nil {
		st.mark()
		_ = st.src.Close() // it only frees
	}
	if st.leave != nil {
		st.leave()
	}
	st.src = nil
	st.planner = nil
	st.uploaded = nil
	st.addr = ""
	st.left, st.leave = nil, nil
}

// mark makes the request begin where the source stands.
func (st *routedStream) mark() {
	st.r.From, st.r.Value, st.r.Time = api.FromLSN, uint64(st.src.Position()), 0
	st.r.OnlyEnd = false
}

// Next implements api.Stream.
func (st *routedStream) Next(ctx context.Context) (api.Chunk, error) {
	for try := 0; !st.ended; try++ {
		if st.src == nil {
			err := st.openLocal(ctx)
			// A follower waits for a takeover, as it does at the tail.
			if st.r.Follow && retries.Follow.Retries(err) && !errs.Has[*api.LagError](err) {
				err = retries.Follow.Sleep(ctx, try)
			}
			if err != nil {
				return api.Chunk{}, err
			}
			continue
		}
		began := time.Now()
		c, err := st.next(ctx)
		if time.Since(began) > writerTimeout { // the source has worked, and the log was quiet
			try = 0
		}
		switch {
		case err == nil && st.r.Limit != 0:
			st.r.Limit -= c.Count()
			st.ended = st.r.Limit == 0
			return c, nil
		case err == nil, ctx.Err() != nil:
			return c, err
		case st.uploaded != nil && err == io.EOF && st.r.To != 0 && st.Position() >= st.r.To:
			st.ended = true
		case st.uploaded != nil && (err == io.EOF || retries.RemoteRead.Retries(err)):
			st.mark()
			// After a long read much more may be uploaded. After a short one, the reader is near the tail.
			if err := st.open(ctx, err == io.EOF && time.Since(st.uploaded.opened) > catchUpTime); err != nil {
				return c, err
			}
		case st.addr != "" && (retries.RemoteRead.Retries(err) || errors.Is(err, context.Canceled)):
			st.drop()
			if err := retries.RemoteRead.Sleep(ctx, try); err != nil {
				return c, err
			}
		case st.addr != "" && errs.Has[*api.OpenTransactionError](err):
			return c, st.s.nameTransactions(ctx, err)
		case errs.Has[*api.ElsewhereError](err):
			st.mark()
			_, _ = st.openRemote(ctx) // if that fails, the entries come here after their upload
		case err == io.EOF && st.addr == "" && !c.OpenTransaction:
			c.TailUnconfirmed = st.endsWithoutWriter(ctx)
			return c, err
		default:
			return c, err
		}
	}
	return api.Chunk{}, io.EOF
}

// next is Next of the source, which ends early if the log leaves the source's node.
func (st *routedStream) next(ctx context.Context) (api.Chunk, error) {
	if st.left == nil {
		return st.src.Next(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(st.left, cancel)()
	c, err := st.src.Next(ctx)
	st.s.noteWritersMark(ctx, st.r.Log, logservice.HistoryOf(st.src))
	return c, err
}

// Position implements api.Stream.
func (st *routedStream) Position() fragment.LSN {
	if st.src == nil {
		return fragment.LSN(st.r.Value)
	}
	return st.src.Position()
}

var (
	_ logservice.Routed  = (*routedStream)(nil)
	_ logservice.Planner = (*routedStream)(nil)
)

// ReadsAt returns the address of the node that the newest entries come from; empty: this one. The
// gRPC server tells its client, which can go there itself.
func (st *routedStream) ReadsAt() string {
	if st.uploaded != nil {
		return st.uploaded.addr
	}
	return st.addr
}

// Plan implements logservice.Planner. A source at another node has no plan, and cannot step back.
func (st *routedStream) Plan(ctx context.Context, owner any, lsn fragment.LSN) logservice.NextSlice {
	if st.planner != nil {
		return st.planner.Plan(ctx, owner, lsn)
	}
	if st.Position() != lsn {
		st.drop()
		st.r.From, st.r.Value = api.FromLSN, uint64(lsn)
	}
	return logservice.NextSlice{Ready: true}
}

// Prefetch implements logservice.Planner.
func (st *routedStream) Prefetch() {
	if st.planner != nil {
		st.planner.Prefetch()
	}
}

// Close implements api.Stream.
func (st *routedStream) Close() error {
	st.drop()
	st.ended = true
	return nil
}
