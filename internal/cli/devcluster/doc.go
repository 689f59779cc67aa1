// Package devcluster runs a cluster on one machine, each node in its own wpd
// process. wpd dev --nodes, the cluster benchmarks and tests use it.
package devcluster
