// Package raftstore holds raft's log, stable store and snapshots, on disk or in memory.
//
// On disk it adds the checksums and directory syncs that bbolt and raft lack. Open checks bbolt's
// pages and reads everything once, so that damage is an error at start and not a panic or an
// endless loop. FailStop stops all writes after the first one fails. Superseding deletes the log
// entries that an installed snapshot replaces.
package raftstore
