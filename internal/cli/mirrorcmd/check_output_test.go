package mirrorcmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/tools/mirror/check"
)

func TestCheckPrintsTheSourcesNamesAsText(t *testing.T) {
	const twoLines = "a\necho b"
	var out strings.Builder
	require.NoError(t, printCheck(&out, &check.Report{
		Findings: []check.Finding{{Kind: "group", Name: twoLines, Text: twoLines}},
		Tokens:   []check.Token{{Principal: twoLines, Notes: []string{twoLines}, Command: []string{"wpd", "--user", "it's $HOME", "--allow", "read:*"}}},
	}))
	var commands []string
	for line := range strings.Lines(out.String()) {
		if line != "\n" && !strings.HasPrefix(line, "#") {
			commands = append(commands, line)
		}
	}
	require.Equal(t, []string{`wpd --user 'it'\''s $HOME' --allow 'read:*'` + "\n"}, commands)
}
