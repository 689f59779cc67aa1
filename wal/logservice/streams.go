package logservice

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// TrailerTailUnconfirmed is in the gRPC trailer of a read that has ended as api.Chunk.TailUnconfirmed describes.
const TrailerTailUnconfirmed = "wpd-tail-unconfirmed"

// Remote is a stream that comes over the network. Only such a stream knows its cluster's incarnation, because a client
// in the node's process does not outlive a recovery.
type Remote interface {
	Incarnation() uint64
	// History returns the last mark that the node has sent, or else that of the request.
	History() api.HistoryMark
	// LastCountsChunks reports whether the node is of a release that ignores api.ReadRequest.LastOmitsChunks.
	LastCountsChunks() bool
}

// HistoryOf returns that of a Remote stream, and is zero for any other.
func HistoryOf(stream api.Stream) api.HistoryMark {
	if remote, ok := stream.(Remote); ok {
		return remote.History()
	}
	return api.HistoryMark{}
}

// Routed is a stream of the router.
type Routed interface {
	// ReadsAt returns the address of the node that the newest entries come from; empty: this one.
	ReadsAt() string
}

// ReadsAt returns that of a Routed stream, and is empty for any other.
func ReadsAt(stream api.Stream) string {
	if routed, ok := stream.(Routed); ok {
		return routed.ReadsAt()
	}
	return ""
}

// Planner is implemented by a node's own streams. It is for a front end that serves many logs to
// one client and may choose their order. If the front end reads the streams that are ready, and else
// the one with the oldest slice, then the node reads each object once.
//
// The stream must have no limit, no end and no Follow. Its chunks are small from the first Plan on.
type Planner interface {
	// Plan moves the stream to lsn, which is its position or lies in the last chunk, and announces
	// the next slices to the node. The caller must hold no chunk of the stream any more: the node
	// counts the memory of the rest of the slice, and may free it. Streams with the same owner, which
	// must be comparable and not nil, are prefetched together.
	Plan(ctx context.Context, owner any, lsn fragment.LSN) NextSlice
	// Prefetch starts to load the next slice if there is memory for it. With api.ReadRequest.Eager it loads all, and needs no Plan.
	Prefetch()
}

// NextSlice describes the slice that a stream reads next.
type NextSlice struct {
	// Ready says that the stream can return a chunk or an error without fetching the slice.
	Ready bool
	// From and To are when its first and last batch were appended; zero if that is not known.
	From, To fragment.Micros
}
