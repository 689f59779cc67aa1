// Package blobstore makes an object store safe to build a log on: it adds retries, hedges, limits and known outcomes.
//
// A [Bucket] has four operations: conditional create, ranged read, ordered list and delete. Package drivers opens one by
// its URL. [FromGoCloud] takes a program's own *blob.Bucket, and any other store can implement [Raw]. This package links
// no cloud's SDK.
//
// [Bucket.Probe] tests whether a store keeps the promises that wpd rests on. [CheckSafety] also remembers a failure.
//
// # Guarantees
//
//   - [Bucket.Create] retries with the same bytes until the outcome is known or
//     the context ends. Success means that exactly these bytes are stored and
//     durable. A lost response does not turn success into a conflict: after an
//     error, Create reads the object back and compares it. After a throttling
//     error it retries without reading back.
//   - [ExistsError] means that different bytes are stored under the key. That is
//     final unless the object is deleted.
//   - Any other outcome is unknown ([UnknownError]). The bytes may still
//     appear after the call has returned.
//   - Reads, listings and deletes are retried for a bounded time. A missing object
//     is fs.ErrNotExist at once. A short read is never returned as complete.
//   - A create or a read that is slow is sent again, and the first answer counts.
//   - When a store throttles or times out, the Bucket lowers the number of
//     concurrent requests, and raises it again later. Other calls wait in a queue.
//   - All methods are safe for concurrent use, and no goroutine outlives [Bucket.Close].
//
// # Limits
//
// Objects must be smaller than 16 MiB. S3 would split larger ones, and the
// condition would guard only the last step. Keys that some store cannot hold are
// refused with [ErrKey]. No call replaces an object.
//
// Two writers that create the same bytes under the same key both succeed. A writer
// that must know which one won puts a nonce into the first or last 64 bytes.
//
// # Example
//
//	b, err := drivers.Open(ctx, "file:///var/lib/wpd/bucket", blobstore.Options{})
//	if err != nil {
//		return err
//	}
//	defer b.Close()
//	if err := b.Probe(ctx); err != nil {
//		return err // the store is not safe for wpd
//	}
//	err = b.Create(ctx, "chains/7/1", header, body, footer)
//	if exists, ok := errors.AsType[*blobstore.ExistsError](err); ok {
//		log.Printf("another writer stored %d bytes: %x", exists.Size, exists.Head)
//	}
package blobstore
