package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
)

// kcatWithoutKcat leaves the topics and groups that kcat would, for the commands that follow it.
const kcatWithoutKcat = `kcat() {
	local topic=${!#} group= produce=
	while [ $# -gt 0 ]; do
		case $1 in -t) topic=$2;; -G) group=$2;; -P) produce=1;; esac
		shift
	done
	if [ -n "$produce" ]; then
		if wpd log show "$topic~0" >/dev/null 2>&1; then wpd append "$topic~0"; else wpd append "$topic" --create; fi
	elif [ -n "$group" ]; then
		wpd group reset "$group" --to latest --topic "$topic"
	else
		wpd read "$topic"
	fi
}
`

// TestReadmeThenKafka types README's commands and then those of docs/kafka/README.md at one wpd dev.
func TestReadmeThenKafka(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("README's commands need curl")
	}
	t.Parallel()
	script := "wpd dev --dir dev &\ntrap \"kill $!; wait\" EXIT\nwpd health --wait 2m\n"
	if _, err := exec.LookPath("kcat"); err != nil {
		t.Log("kcat is not installed: wpd's own commands stand in for it")
		script += kcatWithoutKcat
	}
	for _, line := range append(commandsOf(t, "../../README.md"), commandsOf(t, "../../docs/kafka/README.md")...) {
		switch {
		case strings.HasPrefix(line, "go "), strings.HasPrefix(line, "wpd pg "), strings.Contains(line, "s3://"): // they need more than wpd dev
		case strings.HasPrefix(line, "curl -N "): // it follows until it is interrupted
		case strings.HasPrefix(line, "kcat ") && strings.Contains(line, " -G "): // so does this, without -e
			script += strings.Replace(line, " -G ", " -e -G ", 1) + "\n"
		default:
			script += strings.Replace(line, "curl ", "curl -sSf --noproxy '*' ", 1) + "\n"
		}
	}
	for _, command := range []string{"curl ", "kcat -b", "wpd group show billing", "wpd topic create", "wpd group reset", "wpd topic delete"} {
		require.Contains(t, script, command)
	}
	out, err := clitest.RunIsolated(t, script)
	require.NoError(t, err, "%s", out)
	require.Contains(t, out, "\nhello\n", "what is read back")
	require.Contains(t, out, "removed topic")
}

// commandsOf returns the lines of a page's sh blocks, and the commands of its console blocks.
func commandsOf(t *testing.T, path string) (commands []string) {
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	language := ""
	for line := range strings.SplitSeq(string(page), "\n") {
		if rest, fence := strings.CutPrefix(line, "```"); fence {
			language = rest
		} else if command, prompt := strings.CutPrefix(line, "$ "); language == "sh" || language == "console" && prompt {
			commands = append(commands, command)
		}
	}
	return commands
}
