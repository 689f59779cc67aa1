package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/dev/testlevel"
)

// TestTourNode runs the single node of docs/start/tour.md as it is written.
func TestTourNode(t *testing.T) {
	t.Parallel()
	out := runTourScript(t, "## Run it",
		"wpd dev", "log create", "wpd append", "wpd tail", "kill -9", "--resume", "wpd read", "wpd verify", "wpd bench")
	require.Contains(t, out, "2,000,000", "what log show says")
	require.Contains(t, out, "whole", "what verify says")
	require.Contains(t, out, "Killed", "the shell saw the node die")
}

// TestTourCluster runs the tour's cluster as it is written.
func TestTourCluster(t *testing.T) {
	testlevel.Slow(t)
	t.Parallel()
	out := runTourScript(t, "## Run several",
		"wpd serve", "wpd cluster nodes", "wpd append", "kill -9", "wpd read", "wpd verify")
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
	testlevel.Slow(t)
	t.Parallel()
	out := runTourScript(t, "## Run it secured", "wpd cert ca", "--tls-cert", "--gossip-key-file", "wpd token create")
	require.Contains(t, out, "\norder 1\n", "what read prints")
	require.Contains(t, out, "exit code 9")
}

// runTourScript runs the script below a title of docs/start/tour.md, which must have some words,
// and returns what it said.
func runTourScript(t *testing.T, title string, must ...string) string {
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

	out, err := clitest.RunIsolated(t, tour)
	require.NoError(t, err, "%s", out)
	return out
}
