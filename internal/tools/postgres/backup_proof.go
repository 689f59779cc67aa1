package postgres

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// A clone that pg_basebackup made has the system identifier and the timeline of its original, and its
// backups even tend to have the same positions. Only the bytes of the WAL tell the two apart.

// Offsets in pg_control.
const (
	controlVersionAt    = 8
	controlCheckpointAt = 32 // the position of the last checkpoint's record, and then a copy of its data
)

var errOtherWAL = errors.New("the WAL is not the stored WAL")

// otherServer explains an errOtherWAL of a running server.
func otherServer(name string) error {
	return refuse(ErrConflict, "point --dsn at the server that wpd pg receive streams from, or store this one under another name",
		"the server's WAL is not the WAL that database %s has stored: it is a clone, or its disk was rolled back", name)
}

// Proof says that the server which was backed up had the stored WAL, from a position to the backup's end.
type Proof struct {
	From   Position `json:"from"`
	SHA256 []byte   `json:"sha256"`
}

// lastSegmentProof hashes the server's WAL in the segment that ends at or after end.
// It returns nil if the server has removed that segment.
func (c *catalog) lastSegmentProof(ctx context.Context, s *server, t *timeline, end Position) (*Proof, error) {
	// Before the start of its timeline, a restored server may have WAL that tablespaceFilter has changed.
	from := max((end - 1).segmentStart(c.segmentSize()), t.Start)
	if from >= end {
		return nil, nil
	}
	hash := sha256.New()
	if err := s.copyServerWAL(ctx, hash, t.ID, from, end); sqlState(err) == codeFileMissing {
		return nil, s.awaitReady(ctx)
	} else if err != nil {
		return nil, fmt.Errorf("read the server's WAL from %v: %w", from, err)
	}
	return &Proof{from, hash.Sum(nil)}, nil
}

// copyServerWAL writes the server's WAL in [from, to). It confirms nothing, so no commit counts on it.
func (s *server) copyServerWAL(ctx context.Context, out io.Writer, timeline uint32, from, to Position) error {
	if err := s.send(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION PHYSICAL %v TIMELINE %d", from, timeline)}); err != nil {
		return err
	}
	for from < to {
		message, err := s.conn.ReceiveMessage(ctx)
		if err != nil {
			return err
		}
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(m)
		case *pgproto3.CopyDone, *pgproto3.CommandComplete:
			return fmt.Errorf("the server's timeline %d ends at %v; want %v", timeline, from, to)
		case *pgproto3.CopyData:
			if !bytes.HasPrefix(m.Data, []byte{pglogrepl.XLogDataByteID}) {
				continue
			}
			wal, err := pglogrepl.ParseXLogData(m.Data[1:])
			if err != nil {
				return err
			}
			n, err := out.Write(wal.WALData[:min(Position(len(wal.WALData)), to-from)])
			if err != nil {
				return err
			}
			from += Position(n)
		}
	}
	if err := s.send(&pgproto3.CopyDone{}); err != nil {
		return err
	}
	// The server may go on to WAL that it has removed, which does not matter here.
	if err := s.awaitReady(ctx); sqlState(err) != codeFileMissing {
		return err
	}
	return nil
}

func (s *server) send(message pgproto3.FrontendMessage) error {
	s.conn.Frontend().Send(message)
	return s.conn.Frontend().Flush()
}

// awaitReady reads the rest of the answer to a command, and returns the error in it.
func (s *server) awaitReady(ctx context.Context) (refusal error) {
	for {
		message, err := s.conn.ReceiveMessage(ctx)
		if err != nil {
			return err
		}
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			refusal = pgconn.ErrorResponseToPgError(m)
		case *pgproto3.ReadyForQuery:
			return refusal
		}
	}
}

// checkProof returns errOtherWAL unless the stored WAL up to end has the proof's hash. Nil passes.
func (c *catalog) checkProof(ctx context.Context, t *timeline, proof *Proof, end Position) error {
	if proof == nil {
		return nil
	}
	w, err := c.openWAL(ctx, t)
	if err != nil {
		return err
	}
	hash := sha256.New()
	if _, err := c.copyWAL(ctx, hash, w, proof.From, end); err != nil {
		return err
	}
	if !bytes.Equal(hash.Sum(nil), proof.SHA256) {
		return errOtherWAL
	}
	return nil
}

// checkServerWAL returns errOtherWAL if the newest WAL that both have differs between the server and the logs.
func (c *catalog) checkServerWAL(ctx context.Context, s *server) error {
	w, err := c.openWAL(ctx, c.newest())
	if err != nil {
		return err
	}
	end := min(w.end, s.flushed)
	proof, err := c.lastSegmentProof(ctx, s, w.timeline, end)
	if err != nil {
		return err
	}
	if err := c.checkProof(ctx, w.timeline, proof, end); !errors.Is(err, ErrGap) {
		return err
	}
	return nil // a new backup is the cure for a gap
}

// checkCheckpoint returns errOtherWAL unless the stored WAL has the checkpoint that the backup's pg_control has.
// A checkpoint holds its time and the next IDs. This needs no server, so it also serves backups without a Proof.
func (c *catalog) checkCheckpoint(ctx context.Context, log *logView, b Backup) error {
	control, err := readBackupControl(ctx, log)
	if err != nil {
		return err
	}
	t := c.timeline(b.Timeline)
	w, err := c.openWAL(ctx, t)
	if err != nil {
		return err
	}
	at, found := Position(le.Uint64(control[controlCheckpointAt:])), false
	err = c.scanWAL(ctx, t, at, w.end, func(r *walRecord) bool {
		_, data := r.join()
		found = r.start == at && r.is(managerWAL, 0x00, 0x10) && len(data) > 0 && bytes.HasPrefix(control[controlCheckpointAt+8:], data)
		return false
	})
	if err == nil && !found {
		return errOtherWAL
	}
	return err
}

// readBackupControl returns the part of pg_control that is in use. The server sends that file last in base.tar.
func readBackupControl(ctx context.Context, log *logView) ([]byte, error) {
	const block = 512 // of a tar archive; an entry holds whole blocks
	end, err := manifestStart(ctx, log)
	if err != nil {
		return nil, err
	}
	r, stop := newBackupReader(ctx, log, max(end, 3)-2, max(end, 1))
	defer stop()
	var last []byte
	if err := r.eachFile(func(_ string, content io.Reader) (err error) {
		last, err = io.ReadAll(content)
		return err
	}); err != nil {
		return nil, err
	}
	for at := len(last)/block*block - 2*block; at >= 0; at -= block {
		if bytes.HasPrefix(last[at:], []byte(controlFile+"\x00")) {
			return last[at+block : at+2*block], nil
		}
	}
	return nil, refuse(ErrGap, "take a new backup", "the archive in log %s does not end with %s", log.name, controlFile)
}
