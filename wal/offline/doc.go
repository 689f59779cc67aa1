// Package offline reads and verifies logs using only their bucket. It needs no node,
// metadata or data directory, and it writes nothing.
//
// Open finds the chains and the logs in them. The start of each attachment records the
// log's name, its configuration and the first LSN of the extent. Bucket.Read returns a
// log's entries across all extents. Verify reads every object and checks that the bucket
// is consistent.
//
// A Finder lists chains and attachments for a recovery of the metadata. Part, CheckIndex
// and related functions compare part of a bucket with the metadata, for the scrub.
//
// # Guarantees
//
//   - A lost range is reported as an *api.DataLossError for exactly that range, and
//     reading continues after it.
//   - Entries are never returned from beyond a seal, from beyond the first hole of an
//     unsealed chain, or from an older chain at or past the LSN where the log continued
//     on a newer one.
//   - Reading and verifying work while nodes write. They see a prefix that includes
//     everything that was durable when Open or Verify began.
//   - Memory use grows by only a few bytes per 64 fragments.
//
// # Limits
//
// The bucket does not record trims and configuration changes since a log was last
// attached, deletions, or logs without any entry. The loss of an unsealed chain's last
// fragments cannot be detected if nothing refers to them.
package offline
