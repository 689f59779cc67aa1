// MERGED Package bucketread reads logs out of a bucket or a backup, without a node. It writes nothing.
//
// A [Reader] turns stored batches into what a log's readers see. It reads the base of a cleaned part, takes lost
// entries from other objects, decrypts, and leaves out what was not committed. wpd read --bucket, wpd export --bucket
// and wpd restore all read through it.
//
// A [Scan] finds the stored batches, and there are two:
//
//   - A [Run] of a backup has complete metadata, so it finds slices through the indexes, as a node does. It reads many
//     logs at once: the slices that they have side by side in an object cost one request.
//   - Package wal/offline also reads logs that no metadata know, so it has a Scan of its own, on its survey of the chains.

package offline
