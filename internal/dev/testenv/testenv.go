// Package testenv sets up the process of a test binary so that its tests take less time.
// The packages whose tests run for more than a few seconds call [Prepare] in their TestMain.
package testenv

import (
	"flag"
	"os"
	"runtime/debug"

	"github.com/wpd-io/wpd/internal/dev/testlevel"
)

// gcPercent suits tests, which allocate much and keep little.
const gcPercent = 400

// Prepare puts temporary files into memory if the machine has the space, and collects garbage less often.
// TMPDIR and GOGC take precedence. It changes nothing for benchmarks and for the full run, because those
// measure disks and memory.
func Prepare() {
	flag.Parse()
	benchmarks := flag.Lookup("test.bench").Value.String() != ""
	if benchmarks || testlevel.Full() {
		return
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if os.Getenv("TMPDIR") == "" && isUsable(memoryDir) {
		_ = os.Setenv("TMPDIR", memoryDir) // without it, the tests use the disk
	}
}
