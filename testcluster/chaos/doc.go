// Package chaos tests clusters of real wpd processes under faults. Clients append and read
// meanwhile. At the end, an audit compares the logs with what the clients were told.
//
//   - TestChaos, TestChaosSecured and TestChaosWithJournalBuckets inject random faults that overlap (chaos_*).
//   - The TestWeather tests script one kind of fault at a time: kills, pauses, late creates,
//     clock jumps and upgrades.
//   - TestOutage makes object stores slow or unreachable (outage_*).
//   - The tests in disk_faults and partitions need root and the flag -machines, as TestOutage does.
//   - The benchmarks (bench_*) time the appends beside silent and sick nodes, and count what a cluster
//     without faults does. Those named BenchmarkLink put a relay with a rate and a queue in front of
//     the store. Each round starts a new cluster, so give them -benchtime Nx.
//
// The nodes run the binary that "go build ./cmd/wpd" makes, or the one that WPD_TEST_BINARY
// names. The tests depend on real time, so they need WPD_TEST_FULL=1 or -machines.
//
// The package has only tests, and they run only on Linux.
package chaos
