package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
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

// errTimelineEnd means that the server has sent all WAL of a timeline that it has left.
var errTimelineEnd = errors.New("the timeline has ended")

// walReader reads the WAL that the server sends after START_REPLICATION.
type walReader struct {
	conn *pgconn.PgConn
	at   Position // of data
	data []byte   // received and not yet taken
	// serverEnd is the server's last known position.
	serverEnd atomic.Uint64
}

// take returns the next bytes, at least one and at most n. They are valid until the next call.
func (r *walReader) take(n Position) ([]byte, error) {
	for len(r.data) == 0 {
		if err := r.receive(); err != nil {
			return nil, err
		}
	}
	data := r.data[:min(n, Position(len(r.data)))]
	r.at, r.data = r.at+Position(len(data)), r.data[len(data):]
	return data, nil
}

func (r *walReader) skipTo(p Position) (err error) {
	for r.at < p && err == nil {
		_, err = r.take(p - r.at)
	}
	return err
}

// receive reads one message.
func (r *walReader) receive() error {
	if err := r.conn.Conn().SetReadDeadline(time.Now().Add(silenceMax)); err != nil {
		return err
	}
	message, err := r.conn.Frontend().Receive()
	if err != nil {
		return fmt.Errorf("read from PostgreSQL: %w", err)
	}
	switch m := message.(type) {
	case *pgproto3.ErrorResponse:
		return pgconn.ErrorResponseToPgError(m)
	case *pgproto3.CopyDone:
		return errTimelineEnd
	case *pgproto3.CommandComplete:
		return errors.New("the server is shutting down")
	case *pgproto3.CopyData:
		if !bytes.HasPrefix(m.Data, []byte{pglogrepl.XLogDataByteID}) {
			return nil // a keepalive; the receiver reports often enough without being asked
		}
		wal, err := pglogrepl.ParseXLogData(m.Data[1:])
		if err != nil {
			return err
		}
		if Position(wal.WALStart) != r.at {
			return fmt.Errorf("the server sent WAL from %v; want %v", wal.WALStart, r.at)
		}
		r.serverEnd.Store(uint64(wal.ServerWALEnd))
		r.data = wal.WALData
	}
	return nil
}

func (r *walReader) report(ctx context.Context, status pglogrepl.StandbyStatusUpdate) error {
	if err := pglogrepl.SendStandbyStatusUpdate(ctx, r.conn, status); err != nil {
		return fmt.Errorf("write to PostgreSQL: %w", err)
	}
	return nil
}

// stream continues the log w, and returns nil at the end of its timeline. Once that is stored, it adds
// the timeline child instead. The context setup bounds what precedes the first message.
func (r *receiver) stream(ctx, setup context.Context, s *server, c *catalog, w *storedWAL, child *timeline, slot slot) error {
	next := max(w.end, c.gapEnd(w.ID))
	fork, historic := s.forkOf(w.ID)
	if historic && w.end >= fork {
		next = fork
	} else {
		child = nil // the timeline is not stored to its end yet
	}
	if !historic && next > s.flushed {
		// Another receiver may have stored more since this connection was made.
		id, err := pglogrepl.IdentifySystem(setup, s.conn)
		s.flushed = Position(id.XLogPos)
		switch {
		case err != nil:
			return err
		case uint32(id.Timeline) != s.timeline.ID:
			return nil
		case next > s.flushed && inRecovery(s.conn):
			return fmt.Errorf("the standby has not reached %v yet", next)
		case next > s.flushed:
			return r.diverged(w.ID, s.flushed)
		}
	}
	if child != nil && c.failover != "" { // the successor has replayed the stored WAL itself
		return r.addTimeline(setup, c, child, next)
	}
	notSynchronous, err := s.notSynchronous(setup)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = s.conn.Conn().Close() })() // ends a blocked read or write
	in, err := r.startAt(ctx, setup, s, c, w, child, next, slot)
	if in == nil {
		return err
	}

	setup, cancel := context.WithTimeout(ctx, setupWait) // the comparison may have taken long
	defer cancel()
	if child != nil {
		if w.end > next {
			r.Logger.Warn("the promoted server lacks WAL that is stored; wpd pg restore --target-timeline still reaches it", "timeline", w.ID, "switch", next, "stored", w.end)
		}
		return r.addTimeline(setup, c, child, next)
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
	// The previous writer may have appended more before it was fenced. The next connection compares that too.
	now, err := c.openWAL(setup, w.timeline)
	if err != nil || now.end != w.end {
		return err
	}
	if now.last.lsn+1 < now.log.tail {
		r.Logger.Error("the last entries of the log are lost; asking the server for their WAL again", "log", log.Name(), "from", w.end)
	}
	r.Logger.Info("streaming", "timeline", w.ID, "from", next, "slot", r.Slot)
	r.Metrics.timeline.Set(float64(w.ID))

	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	watcher.Go(func() { r.watchSettings(ctx, s, c, notSynchronous) })
	return r.copy(ctx, in, writer, c.segmentSize())
}

// startAt starts replication, and returns a reader at position next once the server's WAL before that is
// known to be the stored WAL. Without a reader and an error, the receiver must connect again.
func (r *receiver) startAt(ctx, setup context.Context, s *server, c *catalog, w *storedWAL, child *timeline, next Position, slot slot) (*walReader, error) {
	o, err := c.overlapBefore(setup, w, next, slot.restart)
	if err != nil {
		return nil, err
	}
	start, timeline := max(o.from, min(r.removed, next)), w.ID
	r.removed = 0
	if child != nil && start == next {
		timeline = child.ID
	}
	// The server gives the slot to one receiver. Only that one may open the writer, which fences any other.
	err = pglogrepl.StartReplication(setup, s.conn, strconv.Quote(r.Slot), pglogrepl.LSN(start),
		pglogrepl.StartReplicationOptions{Timeline: int32(timeline), Mode: pglogrepl.PhysicalReplication})
	if err != nil {
		return nil, err
	}
	in := &walReader{conn: s.conn, at: start}
	in.serverEnd.Store(uint64(s.flushed))
	if start < next {
		err = o.compare(ctx, in)
	} else if o.from < next && slot.restart != next { // a slot gets to the end of a segment only by a confirmation
		err = c.checkLink(ctx, o, in)
	}
	if following := in.at.segmentStart(c.segmentSize()) + c.segmentSize(); sqlState(err) == codeFileMissing && following <= next {
		r.removed = following
		return nil, nil
	}
	if d, ok := errors.AsType[*divergence](err); ok {
		return nil, r.diverged(w.ID, d.at)
	}
	if err != nil {
		return nil, err
	}
	return in, nil
}

// appender is the part of wpd.Writer that a stream uses.
type appender interface {
	AppendBatch(context.Context, []wpd.Entry, ...wpd.AppendOption) (wpd.Ack, error)
}

// stream copies the WAL of one timeline from one connection to its log. One goroutine reads, and
// another stores and confirms. Only one batch is in flight, so no entry can follow one that was refused.
type stream struct {
	*receiver
	in     *walReader
	writer appender
	size   Position // of a segment
	// queue holds WAL to store. An entry without data says that all before it may be confirmed.
	queue chan walEntry
}

// copy stores and confirms all that the reader yields. The WAL before the reader's position must be stored.
func (r *receiver) copy(ctx context.Context, in *walReader, writer appender, segmentSize Position) error {
	defer r.Metrics.streaming.Set(0)
	s := &stream{receiver: r, in: in, writer: writer, size: segmentSize, queue: make(chan walEntry, queuedMax)}
	group, ctx := errgroup.WithContext(ctx)
	defer context.AfterFunc(ctx, func() { _ = in.conn.Conn().Close() })() // ends a blocked read or write
	group.Go(func() error { return s.store(ctx) })
	group.Go(func() error {
		defer close(s.queue)
		return s.read(ctx)
	})
	return group.Wait()
}

// read queues what the server sends, until the server ends the stream.
func (s *stream) read(ctx context.Context) error {
	// A commit may wait for WAL that the previous receiver stored and did not confirm.
	s.queue <- walEntry{start: s.in.at}
	for {
		at := s.in.at
		data, err := s.in.take(min(chunkBytes, s.size-at%s.size))
		if errors.Is(err, errTimelineEnd) {
			return nil
		} else if err != nil {
			return err
		}
		select {
		case s.queue <- walEntry{start: at, data: bytes.Clone(data)}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// store appends what is queued, and confirms it once wpd has acknowledged it. While it waits for wpd it
// reports nothing, so the server's wal_sender_timeout frees the slot for a receiver that can reach wpd.
func (s *stream) store(ctx context.Context) error {
	ticker := time.NewTicker(statusEvery)
	defer ticker.Stop()
	var stored Position // the server ignores 0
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
			s.Metrics.lag.Set(float64(max(Position(s.in.serverEnd.Load()), stored) - stored))
		}
		status.WALWritePosition = pglogrepl.LSN(stored) // also reported as flushed and applied
		if err := s.in.report(ctx, status); err != nil {
			return err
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
