// Package readrun is the engine of wpd read and wpd tail, for logs and for topics. It writes the
// entries, and says how to go on after an error.
//
// There are four ways to read: FromLog, FromCursor, FromBucket and FromTopic. All write through a
// readOutput (output.go), which also checks whether the result is complete: for a read that ends in
// the cleaned part (bound.go), for expired tombstones (deletions.go), and for open transactions
// (strict.go).
package readrun
