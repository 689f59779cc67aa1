// Package e2e tests maintenance on whole nodes. It has only tests, which share a package because each
// test binary with a node takes seconds to link. A file's name begins with its subject:
//
//   - gc: garbage collection, retention and full disks.
//   - trash: what trims, deletions and cycles do with the trash.
//   - backup, restore: copies in another bucket, and single logs and topics from them.
//   - recovery: a recovery reports exactly what was lost, and leaves a cluster that works.
//   - index: indexes that are stored in parts, and the producers in them.
//   - ageing: a cluster lives through years on fake time, and its costs are measured as it grows old.
package e2e
