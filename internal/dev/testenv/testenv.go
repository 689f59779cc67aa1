// Package testenv decides which tests run and at what size, and sets up the process of a test binary.
//
// The quick tests of "go test ./..." must pass on a busy machine. A test that depends on real time, or
// a variant that takes minutes, calls [FullOnly] or scales itself with [Pick]. The script .ci/full
// sets WPD_TEST_FULL=1, which turns everything on. Before a release it also sets WPD_TEST_SIZE=gate:
// every test then runs, but with the gate's seeds and sizes.
//
// The packages whose tests run for more than a few seconds call [Prepare] in their TestMain, so that they take less time.
package testenv

import (
	"flag"
	"os"
	"runtime/debug"
	"sync/atomic"
)

// gcPercent suits tests, which allocate much and keep little.
const gcPercent = 400

var sparesProcessors atomic.Bool

// SparesProcessors reports whether a bubble of testing/synctest, or a lightly loaded node, gets only one processor.
// Their goroutines mostly wake each other in turn, so further processors add more CPU time than speed. The gate
// keeps them all, because they allow more interleavings.
func SparesProcessors() bool { return sparesProcessors.Load() }

// Prepare puts temporary files into memory if the machine has the space, collects garbage less often, and
// turns [SparesProcessors] on outside the gate.
// TMPDIR, GOGC and GOMAXPROCS take precedence. It changes nothing for benchmarks and for the full run, because those
// measure disks and memory.
func Prepare() {
	flag.Parse()
	benchmarks := flag.Lookup("test.bench").Value.String() != ""
	if benchmarks || Full() {
		return
	}
	if os.Getenv("GOMAXPROCS") == "" {
		sparesProcessors.Store(Scale(true, false))
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if os.Getenv("TMPDIR") == "" && isUsable(memoryDir) {
		_ = os.Setenv("TMPDIR", memoryDir) // without it, the tests use the disk
	}
}
