package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
)

const (
	// statusEvery is how often the receiver reports, and asks the server for a sign of life.
	statusEvery = 2 * time.Second
	// silenceMax is how long the server may send nothing.
	silenceMax = 20 * time.Second
	// acknowledgeWait outlasts a takeover of the log. After it, the receiver connects again.
	acknowledgeWait = 30 * time.Second
	// queuedMax bounds the entries that wait for the next batch. The server sends 128 KiB at most in one.
	queuedMax = 256
	// batchBytes ends a batch. With one more entry it is still within wpd's limit.
	batchBytes = 3 << 20
)

// stream copies the WAL of one timeline from one connection to its log. One goroutine reads, and
// another stores and confirms. Only one batch is in flight, so no entry can follow one that was refused.
type stream struct {
	*receiver
	server *server
	writer *wpd.Writer
	size   Position // of a segment
	next   Position // the first byte that is neither stored nor queued
	check  walEntry // stored bytes that the server sends again
	// queue holds WAL to store. An entry without data says that all before it may be confirmed.
	queue chan walEntry
	// serverEnd is the server's last known position.
	serverEnd atomic.Uint64
}

// resumePoint returns where to ask the server to start, the first missing byte, and the stored entry
// to compare. The last entry is read again to notice a server that has written other WAL on the same
// timeline, for example after its disk was rolled back. The slot keeps that entry unless it ends a segment.
func (c *catalog) resumePoint(w *storedWAL) (start, next Position, check walEntry) {
	next = max(w.end, c.gapEnd(w.ID))
	if w.last.lsn == 0 || next%c.segmentSize() == 0 {
		return next, next, walEntry{}
	}
	return w.last.start, next, w.last
}

// stream returns nil at the end of a timeline. The context setup bounds what precedes the first message.
func (r *receiver) stream(ctx, setup context.Context, s *server, c *catalog, w *storedWAL) error {
	start, next, _ := c.resumePoint(w)
	if _, historic := s.forkOf(w.ID); !historic && next > s.flushed {
		// Another receiver may have stored more since this connection was made.
		if err := s.identify(setup); err != nil {
			return err
		}
		if inRecovery(s.conn) && next > s.flushed {
			return fmt.Errorf("the standby has not reached %v yet", next)
		}
		if next > s.flushed {
			return r.diverged(w.ID, s.flushed)
		}
	}
	notSynchronous, err := s.notSynchronous(setup)
	if err != nil {
		return err
	}
	if _, err := s.row(setup, 1, "CREATE_REPLICATION_SLOT "+r.markerSlot()+" TEMPORARY PHYSICAL"); err != nil && sqlState(err) == "" {
		return err // if the server refused, another receiver has the marker or there is no slot to spare
	}
	// The server gives the slot to one receiver. Only that one may open the writer, which fences any other.
	err = pglogrepl.StartReplication(setup, s.conn, strconv.Quote(r.Slot), pglogrepl.LSN(start),
		pglogrepl.StartReplicationOptions{Timeline: int32(w.ID), Mode: pglogrepl.PhysicalReplication})
	if err != nil {
		return err
	}
	log, err := r.client.Log(setup, w.log.name)
	if err != nil {
		return err
	}
	writer, err := log.Writer(setup, wpd.ExclusiveAt(s.timeline.ID), wpd.Compress(wpd.CodecS2))
	if err != nil {
		return fmt.Errorf("open %s with term %d: %w", log.Name(), s.timeline.ID, err)
	}
	defer func() {
		s.close()          // first, because closing the writer may take long
		_ = writer.Close() // what it reports was never confirmed, and the next connection asks for it again
	}()
	// The previous writer may have appended more before it was fenced.
	if w, err = c.openWAL(setup, w.timeline); err != nil {
		return err
	}
	if w.last.lsn+1 < w.log.tail {
		r.Logger.Error("the last entries of the log are lost; asking the server for their WAL again", "log", log.Name(), "from", w.end)
	}
	st := &stream{receiver: r, server: s, writer: writer, size: c.segmentSize(), queue: make(chan walEntry, queuedMax)}
	var from Position
	if from, st.next, st.check = c.resumePoint(w); from < start {
		return errors.New("the log lost entries while the receiver connected")
	}
	st.serverEnd.Store(uint64(s.flushed))
	r.Logger.Info("streaming", "timeline", w.ID, "from", st.next, "slot", r.Slot)
	if notSynchronous != "" {
		r.Logger.Warn("commits do not wait for wpd, so the last ones can be lost: " + notSynchronous)
	}
	r.Metrics.timeline.Set(float64(w.ID))
	defer r.Metrics.streaming.Set(0)

	group, ctx := errgroup.WithContext(ctx)
	defer context.AfterFunc(ctx, func() { _ = s.conn.Conn().Close() })() // ends a blocked read or write
	group.Go(func() error { return st.store(ctx) })
	group.Go(func() error {
		defer close(st.queue)
		return st.read(ctx, w.ID, start)
	})
	return group.Wait()
}

func (r *receiver) diverged(timeline uint32, at Position) error {
	return refuse(ErrConflict, "if the server's disk was rolled back, replace it with wpd pg restore --failover; or store it under another name",
		"the server's WAL at %v on timeline %d is not the WAL that database %s has stored", at, timeline, r.Name)
}

// read queues what the server sends, until the server ends the stream.
func (s *stream) read(ctx context.Context, timeline uint32, at Position) error {
	// A commit may wait for WAL that the previous receiver stored and did not confirm.
	if len(s.check.data) == 0 {
		s.queue <- walEntry{start: s.next}
	}
	for {
		if err := s.server.conn.Conn().SetReadDeadline(time.Now().Add(silenceMax)); err != nil {
			return err
		}
		message, err := s.server.conn.Frontend().Receive()
		if err != nil {
			return fmt.Errorf("read from PostgreSQL: %w", err)
		}
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(m)
		case *pgproto3.CopyDone:
			return nil
		case *pgproto3.CommandComplete:
			return errors.New("the server is shutting down")
		case *pgproto3.CopyData:
			if !bytes.HasPrefix(m.Data, []byte{pglogrepl.XLogDataByteID}) {
				continue // a keepalive; store reports often enough without being asked
			}
			wal, err := pglogrepl.ParseXLogData(m.Data[1:])
			if err != nil {
				return err
			}
			if Position(wal.WALStart) != at {
				return fmt.Errorf("the server sent WAL from %v; want %v", wal.WALStart, at)
			}
			s.serverEnd.Store(uint64(wal.ServerWALEnd))
			if !s.matches(at, wal.WALData) {
				return s.diverged(timeline, at)
			}
			if err := s.enqueue(ctx, at, wal.WALData); err != nil {
				return err
			}
			at += Position(len(wal.WALData))
		}
	}
}

// matches compares data with the part of the last stored entry that it covers.
func (s *stream) matches(at Position, data []byte) bool {
	from, to := max(at, s.check.start), min(at+Position(len(data)), s.check.end())
	return from >= to || bytes.Equal(data[from-at:to-at], s.check.data[from-s.check.start:to-s.check.start])
}

// enqueue queues the part of data that is new.
func (s *stream) enqueue(ctx context.Context, at Position, data []byte) error {
	for end := at + Position(len(data)); s.next <= end; {
		to := min(end, s.next.segmentStart(s.size)+s.size, s.next+chunkBytes)
		select {
		case s.queue <- walEntry{start: s.next, data: bytes.Clone(data[s.next-at : to-at])}:
		case <-ctx.Done():
			return ctx.Err()
		}
		if s.next = to; to == end {
			break
		}
	}
	return nil
}

// store appends what is queued, and confirms it once wpd has acknowledged it. While it waits for wpd it
// reports nothing, so the server's wal_sender_timeout frees the slot for a receiver that can reach wpd.
func (s *stream) store(ctx context.Context) error {
	ticker := time.NewTicker(statusEvery)
	defer ticker.Stop()
	var stored Position // 0, which the server ignores, until the stored WAL is known to be the server's
	for {
		var status pglogrepl.StandbyStatusUpdate
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
			status.ReplyRequested = true
		case first, ok := <-s.queue:
			if !ok {
				return nil
			}
			var err error
			if stored, err = s.appendBatch(ctx, first); err != nil {
				return err
			}
			s.streamed = true
			s.Metrics.streaming.Set(1)
			s.Metrics.lag.Set(float64(max(Position(s.serverEnd.Load()), stored) - stored))
		}
		status.WALWritePosition = pglogrepl.LSN(stored) // also reported as flushed and applied
		if err := pglogrepl.SendStandbyStatusUpdate(ctx, s.server.conn, status); err != nil {
			return fmt.Errorf("write to PostgreSQL: %w", err)
		}
	}
}

// appendBatch stores an entry together with those queued after it, and returns where they end.
func (s *stream) appendBatch(ctx context.Context, e walEntry) (Position, error) {
	var batch []wpd.Entry
	size := 0
	for {
		if len(e.data) > 0 {
			batch, size = append(batch, encodeWAL(e.start, e.data)), size+len(e.data)
		}
		if len(s.queue) == 0 || len(batch) == queuedMax || size >= batchBytes {
			break
		}
		e = <-s.queue
	}
	if size == 0 {
		return e.end(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, acknowledgeWait)
	defer cancel()
	if _, err := s.writer.AppendBatch(ctx, batch); err != nil && !errors.Is(err, wpd.ErrStored) {
		return 0, err
	}
	s.AcceptGap = false // it was meant for a gap at the start
	s.Metrics.received.Add(float64(size))
	return e.end(), nil
}
