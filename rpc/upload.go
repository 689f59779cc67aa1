package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// An upload carries an atomic append that is larger than a message, from a client or between nodes.
//
// The first message announces the size. So the receiver refuses an oversized request at once, and reserves all
// memory in one step: requests that are partly received cannot block each other.

// UploadPiece is one message of an upload.
type UploadPiece = logv1.AppendAtomicStreamRequest

const (
	// uploadMemoryMax bounds the requests of one UploadReceiver, and has room for the largest. A node that also stores
	// the entries has them a second time, as batches.
	uploadMemoryMax = 16 << 20
	// uploadItemMemory is what a decoded entry or header counts besides its content.
	uploadItemMemory = 64
	// uploadReserveBytes is what a token's waiting requests leave to the small ones of others.
	uploadReserveBytes = 512 << 10
)

// SplitUpload returns the messages of a request that has passed txn.CheckAtomic. They share its bytes.
func SplitUpload(q *logv1.AppendAtomicRequest) []*UploadPiece {
	head := &logv1.AtomicHead{Request: &logv1.AppendAtomicRequest{Id: q.GetId(), Sequence: q.GetSequence()}}
	pieces := []*UploadPiece{{Head: head}}
	for i, p := range q.GetParts() {
		head.Request.Parts = append(head.Request.Parts, &logv1.AtomicPart{Log: p.GetLog(), LogId: p.GetLogId(), IfTail: p.GetIfTail(), Generation: p.GetGeneration()})
		size := entriesSize(p.GetEntries()...)
		head.Items += uint32(size.Items)
		head.ContentBytes += uint32(size.Content)
		pieces = append(pieces, splitPart(uint32(i), p.GetEntries())...)
	}
	return pieces
}

// splitPart cuts the data of entries where a piece is full. Headers stay whole, so a piece can be a little larger.
func splitPart(part uint32, entries []*logv1.Entry) (pieces []*UploadPiece) {
	room := 0
	for _, e := range entries {
		if room <= 0 {
			pieces = append(pieces, &UploadPiece{Part: part})
			room = AppendFrameBytes
		}
		n := min(room, len(e.GetData()))
		start := &logv1.Entry{Headers: e.GetHeaders(), Data: e.GetData()[:n]}
		last := pieces[len(pieces)-1]
		last.Entries = append(last.Entries, start)
		room -= entriesSize(start).Bytes()
		for rest := e.GetData()[n:]; len(rest) > 0; rest = rest[n:] {
			n = min(AppendFrameBytes, len(rest))
			pieces = append(pieces, &UploadPiece{Part: part, MoreData: rest[:n]})
			room = AppendFrameBytes - n
		}
	}
	return pieces
}

func entriesSize(entries ...*logv1.Entry) (s txn.Size) {
	for _, e := range entries {
		s.Items += 1 + len(e.GetHeaders())
		s.Content += len(e.GetData())
		for _, h := range e.GetHeaders() {
			s.Content += len(h.GetKey()) + len(h.GetBinaryKey()) + len(h.GetValue())
		}
	}
	return s
}

func malformedUpload(format string, args ...any) error {
	return fmt.Errorf("%w stream of an atomic append: %s", api.ErrInvalid, fmt.Sprintf(format, args...))
}

// UploadSize returns the size that the first message of a stream gives. Errors: api.ErrInvalid, *api.LimitError.
func UploadSize(first *UploadPiece) (txn.Size, error) {
	head := first.GetHead()
	size := txn.Size{Items: int(head.GetItems()), Content: int(head.GetContentBytes())}
	hasEntries := len(first.GetEntries()) > 0 || len(first.GetMoreData()) > 0
	for _, p := range head.GetRequest().GetParts() {
		hasEntries = hasEntries || len(p.GetEntries()) > 0
	}
	switch {
	case hasEntries:
		return size, malformedUpload("the first message has entries; want only the head")
	case size.Items == 0:
		return size, malformedUpload("the first message has no head that announces items")
	}
	return size, size.Check()
}

// UploadReceiver assembles requests, and bounds their memory. Safe for concurrent use.
type UploadReceiver struct {
	memory   *listenerbudget.Pool
	patience time.Duration
}

// NewUploadReceiver returns an UploadReceiver whose requests wait so long for memory.
func NewUploadReceiver(patience time.Duration) *UploadReceiver {
	return &UploadReceiver{memory: NewUploadPool(uploadMemoryMax), patience: patience}
}

// NewUploadPool returns a pool for the memory of atomic appends. Its reserves come on top, so that one log can have all bytes.
func NewUploadPool(bytes int64) *listenerbudget.Pool {
	return listenerbudget.NewPool(bytes+2*uploadReserveBytes, listenerbudget.Exact).Reserving(uploadReserveBytes)
}

// UploadOwner returns whose memory a tenant's request takes. Its first log stands for all.
func UploadOwner(tenant string, q *logv1.AppendAtomicRequest) listenerbudget.Owner {
	owner := listenerbudget.Owner{Tenant: tenant}
	if parts := q.GetParts(); len(parts) > 0 {
		owner.Flow = parts[0].GetLog() + "#" + strconv.FormatUint(parts[0].GetLogId(), 10)
	}
	return owner
}

// Receive reads a tenant's stream to its end. The caller must call release when it no longer needs the request.
// Errors: those of UploadSize and of next; *api.BusyError.
func (r *UploadReceiver) Receive(ctx context.Context, tenant string, first *UploadPiece, next func() (*UploadPiece, error)) (_ *logv1.AppendAtomicRequest, release func(), _ error) {
	size, err := UploadSize(first)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.patience)
	defer cancel()
	memory := int64(size.Content + size.Items*uploadItemMemory)
	if err := memlimit.Admit("large atomic append", memory); err != nil {
		return nil, nil, err
	}
	q := first.GetHead().GetRequest()
	hold := r.memory.HoldFor(UploadOwner(tenant, q), nil)
	if hold.Take(ctx, int(memory)) != nil {
		return nil, nil, &api.BusyError{What: "too many bytes of atomic appends at a time", RetryAfter: 100 * time.Millisecond}
	}
	if err := fillParts(q.GetParts(), size, next); err != nil {
		hold.Release()
		return nil, nil, err
	}
	return q, hold.Release, nil
}

// fillParts adds the entries of a stream to their parts.
func fillParts(parts []*logv1.AtomicPart, announced txn.Size, next func() (*UploadPiece, error)) error {
	var have txn.Size
	for {
		piece, err := next()
		ended := errors.Is(err, io.EOF)
		if err != nil && !ended {
			return err
		}
		size := entriesSize(piece.GetEntries()...)
		have.Items += size.Items
		have.Content += size.Content + len(piece.GetMoreData())
		tooMuch := have.Items > announced.Items || have.Content > announced.Content
		if tooMuch || ended && have != announced {
			return malformedUpload("it has %d items and %d bytes of content, but its head announces %d and %d", have.Items, have.Content, announced.Items, announced.Content)
		}
		if ended {
			return nil
		}
		if err := addPiece(parts, piece); err != nil {
			return err
		}
	}
}

func addPiece(parts []*logv1.AtomicPart, piece *UploadPiece) error {
	if piece.GetHead() != nil {
		return malformedUpload("it has a second head")
	}
	if int(piece.GetPart()) >= len(parts) {
		return malformedUpload("a message is for the part with index %d, but the head has %d parts", piece.GetPart(), len(parts))
	}
	p := parts[piece.GetPart()]
	if more := piece.GetMoreData(); len(more) > 0 {
		if len(p.Entries) == 0 {
			return malformedUpload("more_data comes before the first entry of the part with index %d", piece.GetPart())
		}
		last := p.Entries[len(p.Entries)-1]
		last.Data = append(last.Data, more...)
	}
	for _, e := range piece.GetEntries() {
		// Unknown fields would take memory that the head has not announced.
		e.ProtoReflect().SetUnknown(nil)
		for _, h := range e.GetHeaders() {
			h.ProtoReflect().SetUnknown(nil)
		}
		p.Entries = append(p.Entries, e)
	}
	return nil
}
