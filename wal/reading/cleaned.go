package reading

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/visibility"
)

// The cleaned part of a log is read from its base. A cleaning may replace that at any moment, and
// makes the entries that it covers look trimmed. A reader then goes on at its LSN in the new base.

// keptBase is what all readers of a log share of its base.
type keptBase struct {
	fragment.Base
	directory atomic.Pointer[base.Directory]
}

// keepBase returns the log's keptBase, which it replaces after a cleaning.
func (s *Service) keepBase(l *Log, m *fsm.Log) *keptBase {
	old := l.base.Load()
	if old != nil && old.Log == m.Base.Log {
		return old
	}
	kept := &keptBase{Base: *m.Base}
	l.base.Store(kept)
	if old != nil {
		s.cfg.ForgetDeleted(old.Log)
	}
	return kept
}

// baseOf returns the base of a log that has one, for a read with the given options.
func (s *Service) baseOf(l *Log, m *fsm.Log, memory *api.ReadMemory) *base.Base {
	return s.baseFor(l, m, api.ReadRequest{Memory: memory})
}

// baseFor is baseOf for the Memory and Eager of a request.
func (s *Service) baseFor(l *Log, m *fsm.Log, like api.ReadRequest) *base.Base {
	kept := s.keepBase(l, m)
	b := base.OnNode(kept.Base, func(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
		r.Memory = like.Memory.Holding()
		r.Eager = like.Eager
		return s.cfg.Read(ctx, r)
	})
	b.SharedDirectory = &kept.directory
	open := b.Open
	b.Open = func(ctx context.Context, from, to fragment.LSN) (base.Pieces, error) {
		pieces, err := open(ctx, from, to)
		if errors.Is(err, api.ErrNotFound) && !s.cleanedSince(m) {
			return &base.StreamPieces{Stream: &missingBase{loss: b.Loss(l.id, from, to, fs.ErrNotExist)}}, nil
		}
		return pieces, err
	}
	return b
}

// missingBase is the stream of a base that a recovery did not find.
type missingBase struct{ loss error }

func (b *missingBase) Position() fragment.LSN { return 1 }
func (b *missingBase) Close() error           { return nil }

func (b *missingBase) Next(context.Context) (_ api.Chunk, err error) {
	err, b.loss = b.loss, io.EOF
	return api.Chunk{}, err
}

// cleanedSince reports whether a log is deleted, or has another base than m says.
func (s *Service) cleanedSince(m *fsm.Log) bool {
	now, err := s.meta.Log(m.ID)
	return err != nil || now.Base.ID() != m.Base.ID()
}

// withLog calls f with a log's metadata, and again if a cleaning has outdated them meanwhile.
func (s *Service) withLog(l *Log, f func(*fsm.Log) error) error {
	for {
		m, err := s.meta.Log(l.id)
		if err != nil {
			return err
		}
		err = f(m)
		if !s.cleanedSince(m) {
			return err
		}
	}
}

// cleanedRows is Rows for an LSN in the cleaned part. It skips the blocks whose timestamps are below millis.
func (s *Service) cleanedRows(ctx context.Context, l *Log, m *fsm.Log, from fragment.LSN, millis int64, most int) (rows []fragment.Row, _ error) {
	d, err := s.baseOf(l, m, nil).ReadDirectory(ctx)
	if err != nil {
		return nil, err
	}
	for _, b := range d.From(from) {
		if row := b.Row(); len(rows) > 0 || row.RecordTime.Millis() >= millis {
			if rows = append(rows, row); len(rows) >= most {
				break
			}
		}
	}
	return rows, nil
}

// cleanedAtTime is Position for a time in the cleaned part.
func (s *Service) cleanedAtTime(ctx context.Context, l *Log, m *fsm.Log, r api.ReadRequest) (fragment.LSN, error) {
	// Uncommitted is for trims and forks, which build no table. A fork and an import have entries from before their creation.
	if r.Uncommitted || r.Time <= m.Created && m.Fork == nil && m.Import == nil {
		return s.baseOf(l, m, r.Memory).AtTime(ctx, r.Time)
	}
	return s.baseOf(l, m, r.Memory).ResumeAt(ctx, r.Time)
}

// cleanedPart is a stream's state while it reads a base.
type cleanedPart struct {
	*base.Reader
	log     fragment.LogID
	planned logservice.Planner // the base's stream, after Plan

	oneBlock bool // see base.Base.ReadOne
}

// enterBase makes st.cleaned read the base that holds st.next.
func (st *stream) enterBase(ctx context.Context, m *fsm.Log) error {
	if err := st.s.tasks.Err(); err != nil {
		return err
	}
	if st.ahead.closed {
		return api.ErrClosed
	}
	if st.cleaned.log == m.Base.Log {
		return nil
	}
	st.leaveBase()
	st.have = nil
	st.ahead.drop()
	oneBlock := st.wantsOneEntry()
	r, err := st.readBase(ctx, m, oneBlock)
	if err == nil {
		st.cleaned = cleanedPart{Reader: r, log: m.Base.Log, oneBlock: oneBlock}
	}
	return err
}

// wantsOneEntry reports whether the stream is at the start of a page of one entry, which continues no other.
func (st *stream) wantsOneEntry() bool {
	p := st.ahead
	return p.page == page{from: st.next, to: st.next + 1} && !p.paging && !p.eager && !p.driven
}

func (st *stream) leaveBase() {
	if st.cleaned.Reader != nil {
		st.cleaned.Close()
		st.cleaned = cleanedPart{}
	}
}

// fromBase returns the rest of the block that covers st.next.
func (st *stream) fromBase(ctx context.Context, m *fsm.Log) (api.Chunk, error) {
	if st.isScout {
		return api.Chunk{}, errScoutOvertaken
	}
	if err := st.s.fresh(ctx, st.l, st.r.Level.MaxLag); err != nil {
		return api.Chunk{}, err
	}
	if err := st.enterBase(ctx, m); err != nil {
		return api.Chunk{}, err
	}
	if st.askedTo != 0 {
		st.r.To = visibility.EndAfterCleaning(st.r.To, m.First, st.askedTo)
	}
	part, err := visibility.Cleaned(ctx, st.cleaned.Reader, st.next)
	if err != nil {
		return api.Chunk{}, err
	}
	if st.cleaned.oneBlock {
		st.leaveBase()
		st.ahead.page = page{}
		if part.Lost != nil {
			return api.Chunk{}, nil // the next try finds where the loss ends
		}
	}
	if part.Lost != nil {
		st.next = part.To
		return api.Chunk{}, part.Lost
	}
	b, err := base.Clip(ctx, part.Batch, st.next, api.ReadRequest{Log: m.ID, To: st.r.To, Until: st.r.Until, Limit: st.left})
	if err != nil {
		return api.Chunk{}, err
	}
	st.ended = b.Len() == 0
	if st.ended {
		return api.Chunk{}, io.EOF
	}
	st.next = b.To()
	st.left -= uint64(b.Count())
	return api.Chunk{Batches: []fragment.Batch{b}, From: b.From(), To: b.To(), Age: st.s.age(st.l), Tail: st.l.tailBy(m), Cleaned: cleanedPartOf(m)}, nil
}

func cleanedPartOf(m *fsm.Log) api.CleanedPart {
	part := m.CleanedPart()
	return api.CleanedPart{To: part.To, DroppedTombstone: part.Dropped}
}

// planBase is Plan for a stream whose next LSN is cleaned.
func (st *stream) planBase(ctx context.Context, owner any, m *fsm.Log) logservice.NextSlice {
	if st.enterBase(ctx, m) == nil {
		pieces, at := st.cleaned.Unload(st.next)
		st.cleaned.planned, _ = pieces.(logservice.Planner)
		if st.cleaned.planned != nil {
			return st.cleaned.planned.Plan(ctx, owner, at)
		}
	}
	return logservice.NextSlice{Ready: true} // Next reports what is wrong
}
