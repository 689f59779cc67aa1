package examples_test

import (
	"encoding/json"
	"go/format"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestReadmeDial checks that README's Go program is a whole block of Example_readmeDial, except for its address.
func TestReadmeDial(t *testing.T) {
	const address = `"127.0.0.1:7070"`
	programs := goBlocks(t, "README.md")
	require.Len(t, programs, 1, "each of README's Go programs needs a copy that runs")
	program := programs[0]
	require.Equal(t, 10, strings.Count(program, "\n"), "README's program has ten lines")
	require.Equal(t, 1, strings.Count(program, address))

	block := "\t{\n" + strings.Replace(program, address, "n.Addr().String()", 1) + "}\n"
	formatted, err := format.Source([]byte(block))
	require.NoError(t, err)
	copies, err := os.ReadFile("readme_programs_test.go")
	require.NoError(t, err)
	require.Contains(t, string(copies), string(formatted))
}

// TestGoGuide compiles the code of docs/use/go.md and the pages that continue it. Each block has whole declarations.
func TestGoGuide(t *testing.T) {
	compile(t, `package guide

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

`+strings.Join(slices.Concat(goBlocks(t, "docs/use/go.md"), goBlocks(t, "docs/use/snapshots.md"), goBlocks(t, "docs/operations/stateless.md"),
		goBlocks(t, "docs/use/event-sourcing.md"), goBlocks(t, "docs/use/subscriptions.md")), "\n"))
}

// goBlocks returns the Go code blocks of a Markdown file. Its path is relative to the top of the repository.
func goBlocks(t *testing.T, file string) (blocks []string) {
	page, err := os.ReadFile(filepath.Join("..", file))
	require.NoError(t, err)
	for _, rest := range strings.Split(string(page), "```go\n")[1:] {
		block, _, found := strings.Cut(rest, "```")
		require.True(t, found)
		blocks = append(blocks, block)
	}
	return blocks
}

// compile builds a package of one file.
func compile(t *testing.T, source string) {
	dir := t.TempDir()
	file := filepath.Join(dir, "main.go")
	require.NoError(t, os.WriteFile(file, []byte(source), 0o600))
	here, err := os.Getwd()
	require.NoError(t, err)
	// A package that is there for this build only.
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(here, "readmeprogram", "main.go"): file}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "overlay"), overlay, 0o600))
	out, err := exec.Command("go", "build", "-overlay", filepath.Join(dir, "overlay"), "./readmeprogram").CombinedOutput()
	require.NoError(t, err, "%s", out)
}
