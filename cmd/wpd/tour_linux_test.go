package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// TestTourNode runs the single node of docs/start/tour.md. The gate runs it at the size that is written there.
func TestTourNode(t *testing.T) {
	t.Parallel()
	script := tourScript(t, "## Run it",
		"wpd dev", "log create", "wpd append", "wpd tail", "kill -9", "--resume", "wpd read", "wpd verify", "wpd bench", " 2000000 ", " 64MiB ")
	lines, benchMiB := testenv.Scale(500_000, 2_000_000), testenv.Scale(4, 64)
	out := runScript(t, strings.NewReplacer(" 2000000 ", fmt.Sprintf(" %d ", lines), " 64MiB ", fmt.Sprintf(" %dMiB ", benchMiB)).Replace(script))
	require.Contains(t, out, output.Count(lines), "what log show says")
	require.Contains(t, out, "whole", "what verify says")
	require.Contains(t, out, "Killed", "the shell saw the node die")
}

// TestTourCluster runs the tour's cluster as it is written.
func TestTourCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	out := runScript(t, tourScript(t, "## Run several",
		"wpd serve", "wpd cluster nodes", "wpd append", "kill -9", "wpd read", "wpd verify"))
	require.Contains(t, out, "leader", "what cluster nodes says")
	require.Contains(t, out, "whole", "what verify says")

	// The append was under way when its writer was killed, and went on: the end of the
	// log is another node's.
	killed := regexp.MustCompile(`Killed +serve (n\d)`).FindStringSubmatch(out)
	require.NotNil(t, killed, "the shell saw the writer die: %s", out)
	writer := regexp.MustCompile(`writer +(n\d), chain epoch (\d+)`).FindStringSubmatch(out)
	require.NotNil(t, writer, "nothing was appended after the kill: %s", out)
	require.NotEqual(t, killed[1], writer[1])
	require.Regexp(t, `(?m)^ +`+writer[2]+` +\d+ +\d{5,7} +2000001$`, out, "the last extent of log show")
}

// TestTourSecured runs the tour's secured cluster as it is written.
func TestTourSecured(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	out := runScript(t, tourScript(t, "## Run it secured", "wpd cert ca", "--tls-cert", "--gossip-key-file", "wpd token create"))
	require.Contains(t, out, "\norder 1\n", "what read prints")
	require.Contains(t, out, "exit code 9")
}

// tourScript returns the script below a title of docs/start/tour.md, which must have some words.
func tourScript(t *testing.T, title string, must ...string) string {
	page, err := os.ReadFile("../../docs/start/tour.md")
	require.NoError(t, err)
	_, tour, found := strings.Cut(string(page), title+"\n")
	require.True(t, found)
	_, tour, found = strings.Cut(tour, "```sh\n")
	require.True(t, found)
	tour, _, found = strings.Cut(tour, "```")
	require.True(t, found)
	for _, word := range must {
		require.Contains(t, tour, word)
	}

	return tour
}

// runScript returns what a script said, which must succeed.
func runScript(t *testing.T, script string) string {
	out, err := clitest.RunIsolated(t, script)
	require.NoError(t, err, "%s", out)
	return out
}
