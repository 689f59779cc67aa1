package chaos

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
)

var machinesFlag = flag.Bool("machines", false, "also have disks, networks and stores of whole machines go wrong, which takes minutes")

func needsMachines(t *testing.T) {
	t.Helper()
	if !*machinesFlag {
		t.Skip("it needs a whole machine, and root: go test ./testcluster/chaos -machines")
	}
}

// isolatedEnv tells a test that it runs in namespaces of its own.
const isolatedEnv = "WPD_TEST_ISOLATED"

// skipped finds why a test was: with -test.v that is said before its end.
var skipped = regexp.MustCompile(`(?s)_test\.go:\d+: (.*?)\n--- SKIP: `)

// isolated runs the present test again, in a process that has a network and mounts
// of its own, and returns false once it has. There it returns true.
func isolated(t *testing.T) bool {
	if os.Getenv(isolatedEnv) == t.Name() {
		return true
	}
	needsMachines(t)
	clitest.Built(t) // here, because the go command may need the network
	binary, err := os.Executable()
	require.NoError(t, err)
	here, err := os.Getwd()
	require.NoError(t, err)
	out, err := clitest.RunIsolated(t, fmt.Sprintf("unset %s; export %s=%s; cd %q\nexec %q -test.run '^%s$' -test.v -seed %d\n",
		clitest.RunEnv, isolatedEnv, t.Name(), here, binary, t.Name(), *seedFlag))
	if errors.Is(err, syscall.EPERM) {
		t.Skipf("no namespaces without root here: %v", err)
	}
	require.NoError(t, err, "%s", out)
	if why := skipped.FindStringSubmatch(out); why != nil {
		t.Skip(strings.TrimSpace(why[1]))
	}
	require.Contains(t, out, "--- PASS: "+t.Name())
	t.Log(out)
	return false
}
