package compat_test

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

const moduleRoot = "../../.."

var record = flag.String("record", "", "write the lists and the data into this directory; only for testdata/record")

// TestMain runs the current command line if the test binary was started under the name wpd.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "wpd" {
		os.Exit(cmdline.RunProcess(cli.Run))
	}
	testenv.Prepare()
	memory.FixLimit(1 << 30) // a command in this process must not set its own
	for _, v := range os.Environ() {
		name, _, _ := strings.Cut(v, "=")
		ofTests := strings.HasPrefix(name, "WPD_TEST_") || name == "WPD_FIGURES"
		if strings.HasPrefix(name, "WPD_") && !ofTests {
			_ = os.Unsetenv(name) // it fails only for an invalid name
		}
	}
	m.Run()
}

// current returns the path of the current wpd, which is the test binary.
func current(t *testing.T) string {
	t.Helper()
	binary, err := os.Executable()
	require.NoError(t, err)
	return binary
}

// command prepares a run of wpd that sees no WPD_ variables but those in env.
func command(binary string, env []string, args ...string) *exec.Cmd {
	cmd := exec.Command(binary, args...)
	cmd.Args[0] = "wpd"
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "WPD_") })
	cmd.Env = append(cmd.Env, env...)
	return cmd
}

// run runs wpd, requires that it succeeds, and returns its standard output.
func run(t *testing.T, binary string, env []string, args ...string) string {
	t.Helper()
	if binary == current(t) {
		return runInProcess(t, env, args)
	}
	cmd := command(binary, env, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "wpd %s\n%s", strings.Join(args, " "), &stderr)
	return string(out)
}

// environment guards this process's WPD_ variables, which are those of the command that runs in it.
var environment sync.Mutex

// runInProcess is run without the start of a process, which costs more than most commands.
func runInProcess(t *testing.T, env, args []string) string {
	t.Helper()
	environment.Lock()
	defer environment.Unlock()
	for _, v := range env {
		name, value, _ := strings.Cut(v, "=")
		require.NoError(t, os.Setenv(name, value))
		defer func() { require.NoError(t, os.Unsetenv(name)) }()
	}
	var stdout, stderr bytes.Buffer
	code := cli.Run(t.Context(), args, strings.NewReader(""), &stdout, &stderr)
	require.Zero(t, code, "wpd %s\n%s", strings.Join(args, " "), &stderr)
	return stdout.String()
}

// eachRelease runs a test for each release, the latest first. With -record, it runs only for the latest.
func eachRelease(t *testing.T, test func(t *testing.T, r compat.Release)) {
	releases := compat.Releases()
	if *record != "" {
		releases = releases[len(releases)-1:]
	}
	for _, r := range slices.Backward(releases) {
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
	checkLines(t, r, name, released(t, r, name, func() []string { return got }), got)
}

// checkLines is checkKept for some lines of the list.
func checkLines(t *testing.T, r compat.Release, name string, lines, got []string) {
	t.Helper()
	for _, line := range lines {
		if !slices.Contains(got, line) {
			t.Errorf("released, but now missing or changed (testdata/%s/%s): %s", r.Name(), name, line)
		}
	}
}
