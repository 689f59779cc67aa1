// Package export copies a log or a topic into Parquet files, incrementally.
//
// A destination holds one log:
//
//	_wpd/export.json                        the cluster, the log, the filter and the columns; written first, once
//	_wpd/claims/N                           the name of the Nth file that was begun
//	_wpd/counts/FIRST-LAST_…                what the typed columns of that file lack; see tally.go
//	_wpd/expired/…                          tombstones that expired unread; see deletions.go
//	_wpd/incarnations/…                     the recoveries that the files have outlasted; see recovery.go
//	day=YYYY-MM-DD/FIRST-LAST.parquet       the entries FIRST to LAST, all of that day in UTC
//
// Or it holds one topic. Each partition is then exported like a log, under the one export.json:
//
//	_wpd/partitions/PPPP/…                  its claims, counts, expired tombstones and incarnations
//	part=P/day=YYYY-MM-DD/FIRST-LAST.parquet   named by offsets
//
// Every object is written by one conditional create, so it appears whole or not at all.
//
// The names of the files are the only record of what is exported. A run lists them and writes
// the ranges that none covers, so it also replaces files that were removed.
//
// Two runs may cut the log at different LSNs, and their files would overlap under different
// names. So a run creates claim N+1 before each file, and may do so only if it has listed the
// files after reading claim N, or wrote claim N itself. A run that loses a claim lists again.
// Only the file of the newest claim can be unfinished: a run that finds it missing writes it, under
// the claimed name, before making another claim. No run waits for another, and a killed run
// leaves no lock.
package export
