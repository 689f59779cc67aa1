package api

import "context"

// ReadMemory lets a caller in a node's process control the memory that its read takes. It travels in ReadRequest.Memory,
// and is never sent to another node. It applies to a stream and to the reads that the stream makes for itself, such as
// those of a log's base.
//
// A nil *ReadMemory has the defaults. The stream keeps the pointer, so the caller may change the options between two
// calls of the stream.
type ReadMemory struct {
	// FetchGate may be nil.
	FetchGate ReadGate
	// BorrowChunks says that the caller is done with a chunk when it calls Next again. The stream
	// may then reuse the chunk's memory. Close gives up no chunk.
	BorrowChunks bool
	// FreesChunks says that the caller changes no chunk's list of batches, and frees the chunk's ReadBuffer when it is
	// done with it. The stream then allocates almost nothing for a chunk.
	FreesChunks bool
	// PrivateChunks says that the caller has to copy the batches of a chunk unless that is Chunk.Private. It needs FreesChunks.
	PrivateChunks bool
	// CopiedBytes says that the caller copies a chunk of up to so many bytes, and lets go of it, before it waits for
	// anything. Such a chunk may lie in much larger buffers, and may have several slices.
	CopiedBytes int
}

// ReadGate is called before a read fetches a slice of so many bytes that it needs at once. No budget
// of the log service covers those, so a front end with thousands of readers must bound them.
// The gate's error becomes that of the read.
type ReadGate func(ctx context.Context, bytes int) error

// AwaitFetch calls the fetch gate, if there is one.
func (o *ReadMemory) AwaitFetch(ctx context.Context, bytes int) error {
	if o == nil || o.FetchGate == nil {
		return nil
	}
	return o.FetchGate(ctx, bytes)
}

// Borrows reports whether BorrowChunks is set.
func (o *ReadMemory) Borrows() bool { return o != nil && o.BorrowChunks }

// TakesPrivate reports whether PrivateChunks is set.
func (o *ReadMemory) TakesPrivate() bool { return o != nil && o.PrivateChunks }

// Frees reports whether FreesChunks is set.
func (o *ReadMemory) Frees() bool { return o != nil && o.FreesChunks }

// Copied returns CopiedBytes.
func (o *ReadMemory) Copied() int {
	if o == nil {
		return 0
	}
	return o.CopiedBytes
}

// Holding returns the options for a stream whose chunks are held on their way to the caller.
func (o *ReadMemory) Holding() *ReadMemory {
	if o.Copied() == 0 {
		return o
	}
	held := *o
	held.CopiedBytes = 0
	return &held
}
