package rpc

import "time"

// The metadata that a call may carry; see log.proto.
const (
	// MetadataCluster has the UUID of the cluster that the call is meant for.
	MetadataCluster = "wpd-cluster"
	// MetadataRequest has an id that the node's logs repeat.
	MetadataRequest = "wpd-request"
	// MetadataHealth is a trailer of a health check. It says why the node does not serve.
	MetadataHealth = "wpd-health-bin"
	// MetadataError is a trailer of a failed call of wpd.log.v1. It has the encoded Error.
	MetadataError = "wpd-error-bin"
	// MetadataOpenTransaction is in the trailer of a read that an open transaction has ended early.
	MetadataOpenTransaction = "wpd-open-transaction"
	// MetadataForwarded is "1" on a call that a node forwards for a client. The receiving node does not forward it
	// again.
	MetadataForwarded = "wpd-forwarded"
	// MetadataThisNode on GetGCStatus asks only for the state of the node that answers.
	MetadataThisNode = "wpd-this-node"
	// MetadataNode has the identity of the node that makes a call of
	// wpd.peer.v1.
	MetadataNode = "wpd-node"
	// MetadataZone has the zone of the client or node that makes the call.
	MetadataZone = "wpd-zone"
	// RequestIDBytesMax bounds the id in MetadataRequest.
	RequestIDBytesMax = 64
)

// Limits that both ends observe.
const (
	// AppendFrameBytes is the most that a client puts into one message of an Append stream. It is small, so that a
	// thousand streams that stall in the middle of a message hold little memory.
	AppendFrameBytes = 256 << 10
	// ReadFrameBytes is the most data that a node puts into one message of a Read stream. A stalled reader pins that
	// much per message in the node's memory.
	ReadFrameBytes = 64 << 10
	// ReadChunkBytes is the target size of a chunk. A larger batch is a chunk of its own.
	ReadChunkBytes = 1 << 20
	// MessageBytesMax is the most that either end takes in one message.
	MessageBytesMax = 1 << 20
	// PageMax is the most items in one answer of a listing.
	PageMax = 1000
	// FeedBytesMax is the most that one message of a node's feed has.
	FeedBytesMax = 1 << 20
	// MeasuredRemoval bounds the time that MeasureRaw takes to delete its objects at the end of the call.
	MeasuredRemoval = time.Minute
)

// The default limits of a server.
const (
	// ConnectionsMax bounds the connections of a server's clients.
	ConnectionsMax = 1024
	// PeerConnectionsMax bounds the connections of other nodes, which have a separate quota. Each node needs a few.
	PeerConnectionsMax = 256
	// TrialConnectionsMax bounds the connections beyond ConnectionsMax that have not yet shown whether they come from a
	// node.
	TrialConnectionsMax = 1024
	// StreamsMax is how many concurrent calls one connection can have at least. It bounds the following reads.
	StreamsMax = 256
	// HeaderBytesMax bounds the metadata of a call.
	HeaderBytesMax = 16 << 10
	// trailerBytesMax bounds the metadata of a response. An error has the position of a prefix three times, in base64.
	trailerBytesMax = 64 << 10
	// ReceiveBytesMax bounds the bytes of batches that a server is receiving and has not yet passed to the log service.
	ReceiveBytesMax = 32 << 20
	// HandshakeTimeout bounds the time until a connection completes the HTTP/2 handshake.
	HandshakeTimeout = 5 * time.Second
	// StallTimeout bounds the wait for the next part of a partly received batch.
	StallTimeout = 10 * time.Second
	// IdleTimeout closes connections without calls.
	IdleTimeout = 15 * time.Minute
)

// The keepalive settings, by which each end detects that the other is gone.
const (
	ClientPingEvery   = 10 * time.Second
	ClientPingTimeout = 5 * time.Second
	ServerPingEvery   = 30 * time.Second
	ServerPingTimeout = 15 * time.Second
	// PingEveryMin is the shortest ping interval that a server tolerates.
	PingEveryMin = 5 * time.Second
)
