// Package postgres keeps the WAL and the base backups of an unmodified PostgreSQL in logs,
// and restores a data directory from them. It is a client of wpd like any other.
//
// A database NAME has four kinds of logs, which docs/internals/format.md describes:
//
//	NAME/control        the catalog: system identifier, timelines, gaps, backups, failovers
//	NAME/wal/TIMELINE   the WAL of one timeline; each entry carries its position
//	NAME/base/ID        one base backup
//	NAME/settings       how the primary's commits waited, for its successor
//
// In this package a Position is PostgreSQL's log sequence number, and an LSN is wpd's.
//
// # Guarantees
//
//   - A Receiver confirms a position only after wpd has acknowledged all WAL up to it.
//     It confirms nothing to a server whose WAL does not continue the stored WAL.
//   - A Receiver writes with the server's timeline as its term. A failover raises the term, so the
//     old primary gets no more confirmations.
//   - Fetch returns ErrNoFile only if the logs prove that the file does not exist. WAL that is
//     lost, trimmed or unreadable is another error.
//   - A backup enters the catalog only when it, and the WAL that makes it consistent, are in the bucket,
//     and that WAL is the WAL of the server that was backed up.
package postgres
