package testenv

import (
	"flag"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrepare(t *testing.T) {
	const before = 77
	inMemory := ""
	if isUsable(memoryDir) {
		inMemory = memoryDir
	}
	for _, c := range []struct {
		name        string
		env         map[string]string
		bench       string
		wantDir     string
		wantPercent int
		wantSpares  bool
	}{
		{name: "quick tests", wantDir: inMemory, wantPercent: gcPercent, wantSpares: Scale(true, false)},
		{name: "own settings", env: map[string]string{"TMPDIR": "/own", "GOGC": "77", "GOMAXPROCS": "3"}, wantDir: "/own", wantPercent: before},
		{name: "full run", env: map[string]string{"WPD_TEST_FULL": "1"}, wantPercent: before},
		{name: "benchmarks", bench: ".", wantPercent: before},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, name := range []string{"TMPDIR", "GOGC", "GOMAXPROCS", "WPD_TEST_FULL", "WPD_FIGURES"} {
				t.Setenv(name, c.env[name])
			}
			setArgs(t, "-test.bench="+c.bench)
			defer debug.SetGCPercent(debug.SetGCPercent(before))
			defer sparesProcessors.Store(false)

			Prepare()
			require.Equal(t, c.wantSpares, SparesProcessors())
			require.Equal(t, c.wantDir, os.Getenv("TMPDIR"))
			require.Equal(t, c.wantPercent, debug.SetGCPercent(before))
		})
	}
}

func TestMissingDirectoryIsNotUsable(t *testing.T) {
	require.False(t, isUsable(filepath.Join(t.TempDir(), "missing")))
}

// setArgs replaces the command line and its flags for one test.
func setArgs(t *testing.T, args ...string) {
	ownArgs, ownFlags := os.Args, flag.CommandLine
	t.Cleanup(func() { os.Args, flag.CommandLine = ownArgs, ownFlags })
	os.Args = append([]string{"test"}, args...)
	flag.CommandLine = flag.NewFlagSet("test", flag.PanicOnError)
	flag.String("test.bench", "", "")
}
