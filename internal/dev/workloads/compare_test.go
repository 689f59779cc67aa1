package workloads

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

var releaseBinary = flag.String("release", "", "this package's test binary as built in the last release, for TestBesideRelease")

// Scheduling changes counts a little from run to run. So a cost may exceed the release's by a quarter, and a small
// one by costSlack requests, round trips or dollars.
const (
	costRatioMax = 1.25
	costSlack    = 3
)

// acceptedRatios replace costRatioMax for the costs that were raised on purpose. Empty it once a release has them.
var acceptedRatios = figures{}

// isCost matches the figures that are counts of requests, or the dollars that follow from them.
var isCost = regexp.MustCompile(`^\$ a month: |: (GETs|PUTs|round trips)$`).MatchString

// figureLine matches what [report.figure] prints.
var figureLine = regexp.MustCompile(`(?m)^\s*= (.*\S)\s+(\S+)$`)

// TestBesideRelease runs each program here and in the last release, and prints their figures side by side.
// It fails if a cost has risen. Waits and speeds are only printed.
func TestBesideRelease(t *testing.T) {
	if *releaseBinary == "" {
		t.Skip("needs -release: run .ci/workloads")
	}
	longer := testenv.Pick[time.Duration](1, 6)
	for _, c := range []struct {
		program string
		age     time.Duration
		flags   []string
	}{
		{"database", 10 * time.Minute, []string{"-setup", stateless}},
		{"database", 3 * time.Minute, []string{"-setup", cluster}},
		{"journals", 2 * time.Minute, []string{"-setup", stateless}},
		{"queue", 6 * time.Minute, []string{"-setup", stateless}},
		{"events", 3 * time.Minute, []string{"-setup", stateless, "-logs", "1000", "-restarts", "4", "-probes", "40"}},
		{"readmodel", time.Minute, []string{"-setup", stateless, "-logs", "1000", "-events", "5", "-away", "1m"}},
		{"chat", 2 * time.Minute, []string{"-setup", stateless}},
		{"budget", 2 * time.Minute, []string{"-setup", stateless}},
		{"bulk", time.Minute, []string{"-setup", stateless, "-bulk", "500"}},
	} {
		t.Run(c.program+"/"+c.flags[1], func(t *testing.T) {
			t.Parallel()
			args := append([]string{"-test.v", "-test.run=^TestLong$/^" + c.program + "$", "-age", (longer * c.age).String()}, c.flags...)
			released := figuresOf(t, *releaseBinary, args)
			current := figuresOf(t, os.Args[0], args)
			t.Log("\n" + sideBySide(t, released, current))
			assert.Empty(t, risenCosts(released, current), "costs that have risen since the last release")
		})
	}
}

// figuresOf runs a test binary of this package, and returns the figures that it prints.
func figuresOf(t *testing.T, binary string, args []string) figures {
	out, err := exec.CommandContext(t.Context(), binary, args...).CombinedOutput()
	require.NoError(t, err, "%s %v:\n%s", binary, args, out)
	printed := make(figures)
	for _, match := range figureLine.FindAllStringSubmatch(string(out), -1) {
		printed[match[1]], err = strconv.ParseFloat(match[2], 64)
		require.NoError(t, err)
	}
	require.True(t, slices.ContainsFunc(slices.Collect(maps.Keys(printed)), isCost), "%s %v printed no cost:\n%s", binary, args, out)
	return printed
}

func sideBySide(t *testing.T, released, current figures) string {
	var table strings.Builder
	columns := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(columns, "\trelease\tnow")
	for _, name := range slices.Sorted(maps.Keys(released)) {
		fmt.Fprintf(columns, "%s\t%s\t%s\n", name, number(released[name]), number(current[name]))
	}
	require.NoError(t, columns.Flush())
	return table.String()
}

// risenCosts returns the names of the release's costs that are higher now, or are no longer measured.
func risenCosts(released, current figures) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(released)) {
		now, measured := current[name]
		ratio := cmp.Or(acceptedRatios[name], costRatioMax)
		bound := max(released[name]*ratio, released[name]+costSlack)
		if isCost(name) && (!measured || now > bound) {
			names = append(names, name)
		}
	}
	return names
}

func TestRisenCosts(t *testing.T) {
	released := figures{"$ a month: appends": 400, "import: PUTs": 100, "listing: GETs": 2, "replay: GETs": 50, "replay: s": 1}
	current := figures{"$ a month: appends": 501, "import: PUTs": 125, "listing: GETs": 5, "replay: s": 9}
	require.Equal(t, []string{"$ a month: appends", "replay: GETs"}, risenCosts(released, current))
}
