// Package storecall has what a store's callers and its drivers share beside the released interfaces: the progress of
// a request, the sizes in a listing, a command's logger and wrapper, and the errors that callers test for. It imports
// nothing of ours, so that the drivers below blobcore and the engine above it can both use it.
//
// The options travel in the context, as those of net/http/httptrace do. The released interfaces have no room for
// them, and a node, a backup and a recovery open their buckets themselves.
package storecall
