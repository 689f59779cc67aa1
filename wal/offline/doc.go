// Package offline reads and verifies logs using only their bucket, or a backup of it. It needs
// no node, metadata or data directory, and it writes nothing.
//
// Open starts from the newest checkpoint of the metadata, which records the logs with their
// settings, trim points and extents, and the compacted cuts of each chain. What is newer
// it finds in the chains: the start of each attachment records the log's name, its
// configuration and the first LSN of the extent. A bucket without checkpoints is read from
// its chains alone. Open reads indexes and sums in place of the fragments that they cover,
// as far as it sees no damage.
//
// Bucket.Read returns a log's entries across all extents. Verify reads
// every object that is not garbage, and checks that the bucket is consistent and holds all
// that the metadata know of.
//
// OpenRun reads logs out of one run of a backup, for a restore. Like Bucket.Read, it reads through a Reader.
//
// A Finder lists chains and attachments for a recovery of the metadata. Part, CheckIndex
// and related functions compare part of a bucket with the metadata, for the scrub.
//
// # Guarantees
//
//   - A lost range is reported as an *api.DataLossError for exactly that range, and
//     reading continues after it. An entry that is intact in any object is not lost.
//   - Entries are never returned from beyond a seal, from beyond the first hole of an
//     unsealed chain, or from an older chain at or past the LSN where the log continued
//     on a newer one.
//   - A collected range is never reported as lost. A missing object counts only after the
//     staleness check; if that fails, the work goes on from a newer checkpoint.
//   - Reading and verifying work while nodes write, compact and collect. They see a prefix
//     that includes everything that was in the bucket when Open or Verify began.
//   - Open keeps a few bytes per log and 16 fragments that are not compacted. Verify keeps
//     nothing per fragment: it holds the indexes that cover one object at a time.
//
// # Limits
//
// The bucket does not record deletions, trims, settings and empty logs that are newer than
// its newest checkpoint, except what a later attachment of the log records. The loss of an
// unsealed chain's last fragments cannot be detected if nothing refers to them.
//
// Entries that are acknowledged from journals reach the bucket later, and after a crash only when
// their chain is sealed. Log.MayBeIncomplete says whether a log can have such entries.
package offline
