// Package adminv1 is the generated code of wpd.admin.v1, the gRPC API for administering a cluster.
// The administrative calls of packages node and rpc/client return its messages.
package adminv1
