// Package bench implements wpd bench and its subcommands.
//
// command.go defines the append, read and tail benchmarks. They share run.go
// (the rounds), load.go (the producers), target*.go (an embedded node or a
// server) and raw.go (the object store without wpd, for comparison). all*.go
// holds the cases and goals of wpd bench all. Every other benchmark has a file
// named after its subcommand. docs/reference/benchmarks.md has the method and the
// figures.
package bench
