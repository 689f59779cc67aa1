// Package linear checks that logs are linearizable. Several clients append, ask for the tail
// and read, through different nodes of a real cluster under faults. Porcupine then searches for
// one order of the calls that explains every response and respects real time.
//
// The package has only tests.
package linear
