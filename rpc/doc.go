// Package rpc holds what both ends of wpd's network protocol share: the protobuf
// services (defined in proto, generated into wpdpb), the mapping between wal/api errors
// and gRPC errors, the limits, and the codec that moves batches without copying them.
//
// The server is in rpc/server, the client in rpc/client, and calls between nodes in
// rpc/peer. Package wal/api defines what each call means. A client in another language
// needs only the proto files: see docs/use/grpc.md.
package rpc

//go:generate sh -c "cd proto && buf generate"
