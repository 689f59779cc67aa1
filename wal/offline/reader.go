package offline

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/wal/visibility"
)

// ReaderPart is the LSNs [From, To) of a log, and where they are stored.
type ReaderPart struct {
	visibility.Part
	Extent fragment.SharedExtent // zero for a part of a base, and for a loss that no extent covers
	Object string                // the key of the object that has the batch; "" for a part of a base

	copied bool // Object is not the one that the chain has for these entries
}

// asLost returns the part as a loss of the log that is read.
func (p ReaderPart) asLost(log fragment.LogID, object string, cause error) ReaderPart {
	p.Part = p.AsLost(log, object, cause)
	return p
}

// ReadRange is the LSNs [From, To) of a log.
type ReadRange struct {
	Log      fragment.LogID
	From, To fragment.LSN
}

// Scan calls visit for the batches of some ranges as they are stored, and for the losses between them. It passes the
// position of the part's range. The parts of one range come in order, and all come from the caller's goroutine.
// It ignores bases. Errors: those of visit; the store's.
type Scan func(ctx context.Context, ranges []ReadRange, visit func(int, ReaderPart) error) error

// Reader reads the committed entries of logs. It is safe for concurrent use if its fields are.
type Reader struct {
	Scan Scan
	// ScanAhead looks for markers while a Scan waits, so it must need nothing that a Scan holds.
	ScanAhead Scan
	Keys      ReaderKeys
	Copies    *copies.Reader // nil: lost entries are not looked for in other objects
	// Check returns an error if the metadata are outdated, so that a missing object may have been garbage. It is called
	// before anything counts as a loss.
	Check func(context.Context) error
}

// Read asks for a range of a log, which must not be trimmed.
type Read struct {
	ReadRange
	Name string // of the log, for errors; "" if the caller names it
	Base *fragment.Base
	Fork *fragment.Fork
	Txns *fragment.TxnState // as of the log's end

	// Take gets the parts in order, with their batches decrypted. An error ends all reads. The calls of different
	// reads may overlap; those of a single read come from the caller's goroutine.
	Take func(ReaderPart) error
	// TakeOpen is called in place of Take for a batch whose transaction has no marker yet.
	TakeOpen func(ReaderPart) error
}

// uncleaned returns what the read needs of the log's extents.
func (q *Read) uncleaned() ReadRange {
	rest := q.ReadRange
	if q.Base.Holds(q.From) {
		rest.From = q.Base.To
	}
	return rest
}

// explain says in an error what was being read.
func (q *Read) explain(what string, err error) error {
	if q.Name == "" {
		return err
	}
	return fmt.Errorf("read %s %s: %w", what, q.Name, err)
}

// Read carries out reads together. Errors: those of Take, Scan, Check and ReaderKeys.Decrypt; *fragment.VersionError.
func (r *Reader) Read(ctx context.Context, reads ...Read) error {
	if err := r.readBases(ctx, reads); err != nil {
		return err
	}
	ranges := make([]ReadRange, len(reads))
	for i := range reads {
		ranges[i] = reads[i].uncleaned()
	}
	outcomes := newOutcomes(r, reads)
	defer outcomes.close()
	var decrypter fragment.Decrypter
	return r.stored(ctx, r.Scan, ranges, func(i int, p ReaderPart) error {
		q := &reads[i]
		// Decrypting authenticates the header, which says whether the batch is skipped.
		p, err := r.decrypt(ctx, &decrypter, q.Log, p)
		isOpen := false
		if err == nil {
			p, isOpen, err = outcomes.decide(ctx, i, p)
		}
		switch {
		case err != nil:
			return q.explain("log", err)
		case isOpen:
			return q.TakeOpen(p)
		}
		return r.pass(ctx, p, q.Take)
	})
}

// pass calls take with a part, unless that is a loss which outdated metadata may explain.
func (r *Reader) pass(ctx context.Context, p ReaderPart, take func(ReaderPart) error) error {
	if p.Lost != nil {
		if err := r.Check(ctx); err != nil {
			return err
		}
	}
	return take(p)
}

// plain is for a caller that needs no outcomes. It passes on all parts of some ranges, with their batches decrypted.
func (r *Reader) plain(ctx context.Context, scan Scan, ranges []ReadRange, visit func(int, ReaderPart) error) error {
	var decrypter fragment.Decrypter
	return r.stored(ctx, scan, ranges, func(i int, p ReaderPart) error {
		p, err := r.decrypt(ctx, &decrypter, ranges[i].Log, p)
		if err != nil {
			return err
		}
		return r.pass(ctx, p, func(p ReaderPart) error { return visit(i, p) })
	})
}
