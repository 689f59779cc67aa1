// MERGED Package daemon runs a node as a server process: it opens the node from the
// settings, logs, reports readiness and shuts down within a time limit. wpd
// serve, wpd dev and the benchmarks share it.

package servecmd
