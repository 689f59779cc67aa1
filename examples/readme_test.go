package examples_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/node"
)

// TestReadmeProgram compiles and runs README's program with an embedded node.
func TestReadmeProgram(t *testing.T) {
	program := readmeProgram(t, "node.Open(")
	require.Equal(t, 1, strings.Count(program, "/var/lib/app"))
	program = strings.ReplaceAll(program, "/var/lib/app", t.TempDir())
	require.Equal(t, "1 order 1\n", runProgram(t, program, "github.com/wpd-io/wpd/node"))
}

// TestReadmeDial compiles README's program that dials, and runs it against a node.
func TestReadmeDial(t *testing.T) {
	n, err := node.Open(t.Context(), node.Config{Bucket: "mem://", Listen: "127.0.0.1:0"})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()

	program := readmeProgram(t, "wpd.Dial(")
	require.Equal(t, 1, strings.Count(program, "127.0.0.1:7070"))
	program = strings.ReplaceAll(program, "127.0.0.1:7070", n.Addr().String())
	require.Equal(t, "1 order 1\n", runProgram(t, program))

	orders, err := n.Client().Log(t.Context(), "orders")
	require.NoError(t, err)
	tail, err := orders.Tail(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 2, tail, "the entry is at this node")
}

// TestGoGuide compiles the code of docs/use/go.md and docs/use/snapshots.md. Each block has whole declarations.
func TestGoGuide(t *testing.T) {
	goOnSource(t, "build", `package guide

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

`+strings.Join(slices.Concat(goBlocks(t, "docs/use/go.md"), goBlocks(t, "docs/use/snapshots.md"), goBlocks(t, "docs/operations/stateless.md")), "\n"))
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

// readmeProgram returns the Go block of README that contains call.
func readmeProgram(t *testing.T, call string) string {
	for _, program := range goBlocks(t, "README.md") {
		if strings.Contains(program, call) {
			require.Equal(t, 10, strings.Count(program, "\n"), "README's programs have ten lines")
			return program
		}
	}
	require.FailNow(t, "README has no Go block with "+call)
	return ""
}

// runProgram runs program as the body of a main function and returns its output.
func runProgram(t *testing.T, program string, imports ...string) string {
	var more string
	for _, path := range imports {
		more += "\t" + strconv.Quote(path) + "\n"
	}
	source := `package main

import (
	"context"
	"fmt"
	"log"

	"github.com/wpd-io/wpd"
` + more + `)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
` + program + "}\n"
	return goOnSource(t, "run", source)
}

// goOnSource runs a go command on a package of one file, and returns its output.
func goOnSource(t *testing.T, command, source string) string {
	dir := t.TempDir()
	file := filepath.Join(dir, "main.go")
	require.NoError(t, os.WriteFile(file, []byte(source), 0o600))
	here, err := os.Getwd()
	require.NoError(t, err)
	// A package that is there for this build only.
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(here, "readmeprogram", "main.go"): file}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "overlay"), overlay, 0o600))
	cmd := exec.Command("go", command, "-overlay", filepath.Join(dir, "overlay"), "./readmeprogram")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	require.NoError(t, err)
	return string(out)
}
