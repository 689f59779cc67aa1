package compat_test

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

const moduleRoot = "../../.."

var (
	record   = flag.String("record", "", "write the lists and the data into this directory; only for testdata/record")
	buildDir string
)

func TestMain(m *testing.M) {
	testenv.Prepare()
	var err error
	if buildDir, err = os.MkdirTemp("", "wpd-compat"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(buildDir) //nolint:errcheck // temporary files
	m.Run()
}

var buildCurrent = sync.OnceValues(func() (string, error) {
	binary := filepath.Join(buildDir, "wpd")
	// Without debug information the link takes half the time.
	out, err := exec.Command("go", "build", "-C", moduleRoot, "-buildvcs=false", "-ldflags=-s -w", "-o", binary, "./cmd/wpd").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build wpd: %w: %s", err, out)
	}
	return binary, nil
})

// current returns the path of a wpd built from the current code.
func current(t *testing.T) string {
	t.Helper()
	binary, err := buildCurrent()
	require.NoError(t, err)
	return binary
}

// command prepares a run of wpd that sees no WPD_ variables but those in env.
func command(binary string, env []string, args ...string) *exec.Cmd {
	cmd := exec.Command(binary, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "WPD_") })
	cmd.Env = append(cmd.Env, env...)
	return cmd
}

// run runs wpd, requires that it succeeds, and returns its standard output.
func run(t *testing.T, binary string, env []string, args ...string) string {
	t.Helper()
	cmd := command(binary, env, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "wpd %s\n%s", strings.Join(args, " "), &stderr)
	return string(out)
}

// eachRelease runs a test for each release. With -record, it runs only for the latest.
func eachRelease(t *testing.T, test func(t *testing.T, r compat.Release)) {
	releases := compat.Releases()
	if *record != "" {
		releases = releases[len(releases)-1:]
	}
	for _, r := range releases {
		t.Run(r.Name(), func(t *testing.T) { test(t, r) })
	}
}

// released returns the lines of a release's list. With -record, it first writes the
// list from what observe returns.
func released(t *testing.T, r compat.Release, name string, observe func() []string) []string {
	t.Helper()
	path := filepath.Join("testdata", r.Name(), name)
	if *record != "" {
		path = filepath.Join(*record, name)
		lines := slices.Compact(slices.Sorted(slices.Values(observe())))
		require.NoError(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	}
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NotEmpty(t, bytes.TrimSpace(b), path)
	return strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")
}

// checkKept fails the test for each line of the released list that is not in got.
func checkKept(t *testing.T, r compat.Release, name string, got []string) {
	t.Helper()
	for _, line := range released(t, r, name, func() []string { return got }) {
		if !slices.Contains(got, line) {
			t.Errorf("released, but now missing or changed (testdata/%s/%s): %s", r.Name(), name, line)
		}
	}
}
