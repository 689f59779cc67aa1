package offline

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/wal/visibility"
)

// LogPart is the LSNs [From, To) of a log, and where they are stored.
type LogPart struct {
	visibility.Part
	Extent fragment.SharedExtent // zero for a part of a base, and for a loss that no extent covers
	Object string                // the key of the object that has the batch; "" for a part of a base

	copied bool // Object is not the one that the chain has for these entries
}

// asLost returns the part as a loss of the log that is read.
func (p LogPart) asLost(log fragment.LogID, object string, cause error) LogPart {
	p.Part = p.AsLost(log, object, cause)
	return p
}

// LogRange is the LSNs [From, To) of a log.
type LogRange struct {
	Log      fragment.LogID
	From, To fragment.LSN
}

// scanFunc calls visit for the batches of some ranges as they are stored, and for the losses between them. It passes the
// position of the part's range. The parts of one range come in order, and all come from the caller's goroutine.
// It ignores bases. Errors: those of visit; the store's.
//
// There are two. A Run has complete metadata, so it finds slices through the indexes, as a node does. A Bucket also reads
// logs that no metadata know, so it uses its survey of the chains.
type scanFunc func(ctx context.Context, ranges []LogRange, visit func(int, LogPart) error) error

// Reader turns stored batches into what a log's readers see. It reads the base of a cleaned part, takes lost entries from
// other objects, decrypts, and leaves out what was not committed. wpd read --bucket, wpd export --bucket and wpd restore
// all read through it. It is safe for concurrent use if its fields are.
type Reader struct {
	scan scanFunc
	// scanAhead looks for markers while scan waits, so it must need nothing that scan holds.
	scanAhead scanFunc
	keys      batchKeys
	copies    *copies.Reader // nil: lost entries are not looked for in other objects
	// check returns an error if the metadata are outdated, so that a missing object may have been garbage. It is called
	// before anything counts as a loss.
	check func(context.Context) error
}

// Read asks for a range of a log, which must not be trimmed.
type Read struct {
	LogRange
	Name string // of the log, for errors; "" if the caller names it
	Base *fragment.Base
	Fork *fragment.Fork
	Txns *fragment.TxnState // as of the log's end

	// Take gets the parts in order, with their batches decrypted. An error ends all reads. The calls of different
	// reads may overlap; those of a single read come from the caller's goroutine.
	Take func(LogPart) error
	// TakeOpen is called in place of Take for a batch whose transaction has no marker yet.
	TakeOpen func(LogPart) error
}

// uncleaned returns what the read needs of the log's extents.
func (q *Read) uncleaned() LogRange {
	rest := q.LogRange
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

// Read carries out reads together. Errors: those of Take, scan, check and batchKeys.Decrypt; *fragment.VersionError.
func (r *Reader) Read(ctx context.Context, reads ...Read) error {
	if err := r.readBases(ctx, reads); err != nil {
		return err
	}
	ranges := make([]LogRange, len(reads))
	for i := range reads {
		ranges[i] = reads[i].uncleaned()
	}
	outcomes := newOutcomes(r, reads)
	defer outcomes.close()
	var decrypter fragment.Decrypter
	return r.stored(ctx, r.scan, ranges, func(i int, p LogPart) error {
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
func (r *Reader) pass(ctx context.Context, p LogPart, take func(LogPart) error) error {
	if p.Lost != nil {
		if err := r.check(ctx); err != nil {
			return err
		}
	}
	return take(p)
}

// plain is for a caller that needs no outcomes. It passes on all parts of some ranges, with their batches decrypted.
func (r *Reader) plain(ctx context.Context, scan scanFunc, ranges []LogRange, visit func(int, LogPart) error) error {
	var decrypter fragment.Decrypter
	return r.stored(ctx, scan, ranges, func(i int, p LogPart) error {
		p, err := r.decrypt(ctx, &decrypter, ranges[i].Log, p)
		if err != nil {
			return err
		}
		return r.pass(ctx, p, func(p LogPart) error { return visit(i, p) })
	})
}
