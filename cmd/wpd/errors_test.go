package main

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestErrorsAsJSON(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		for args, want := range map[string]int{
			"log show nothing -o json": exit.NotFound, "read a --nonsense -o json": exit.Usage,
			"read a --limit x --output=json": exit.Usage, "log show -ojson": exit.Usage, "nonsense -o JSON": exit.Usage,
		} {
			code, stdout, stderr := w.Run(strings.Fields(args)...)
			require.Equal(t, want, code, stderr)
			require.Empty(t, stdout)
			var f map[string]any
			require.NoError(t, json.Unmarshal([]byte(stderr), &f), stderr)
			require.EqualValues(t, want, f["exit_code"])
			for _, key := range []string{"error", "command", "why", "try"} {
				require.NotEmpty(t, f[key], key)
			}
		}
	})
}

func TestAdviceWorks(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		require.Contains(t, w.Fails(exit.NotFound, "log", "show", "a"), "try: wpd log list shows what is there (with the same --addr)\n")
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n"), "--create")
		trim := func(want string) {
			require.Contains(t, w.Fails(exit.NotFound, "log", "trim", "a", "--before", "99", "--yes"), "try: --before "+want+" ")
			w.OK("log", "trim", "a", "--before", want, "--yes")
		}
		w.OK("log", "hold", "a", "h", "--from", "2")
		trim("2")
		require.Contains(t, w.Fails(exit.NotFound, "read", "a", "--from", "1"), "--from earliest")
		require.Equal(t, "2\n3\n", w.OK("read", "a", "--from", "earliest"))
		w.OK("log", "release", "a", "h")
		trim("4")
	})
}

// Every command and flag that advice names exists.
func TestAdviceNamesRealCommands(t *testing.T) {
	root := cli.New(nil, io.Discard, io.Discard)
	flags := map[string]bool{"help": true}
	eachCommand(root, func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { flags[f.Name] = true })
	})
	flag := regexp.MustCompile(`--([a-z][a-z-]*[a-z])\b`)
	command := regexp.MustCompile(`wpd((?: [a-z][a-z-]*)+)((?: [A-Z][A-Z:]*| --[a-z-]+)*)`)
	texts := adviceTexts(t)
	require.Greater(t, len(texts), 50)
	for _, text := range texts {
		for _, m := range flag.FindAllStringSubmatch(text, -1) {
			assert.True(t, flags[m[1]], "no command has %s: %s", m[0], text)
		}
		for _, m := range command.FindAllStringSubmatch(text, -1) {
			cmd, _, _ := root.Find(strings.Fields(m[1]))
			if cmd == root { // prose, such as "wpd rests on"
				continue
			}
			assert.False(t, cmd.HasAvailableSubCommands() && cmd.Flags().Lookup("addr") == nil, "%s does nothing: %s", cmd.CommandPath(), text)
			for _, f := range flag.FindAllStringSubmatch(m[2], -1) {
				assert.True(t, f[1] == "help" || cmd.Flag(f[1]) != nil, "%s lacks %s: %s", cmd.CommandPath(), f[0], text)
			}
		}
	}
}

// adviceTexts returns the strings of package exit, and those in the advice that others give to exit.Advise.
func adviceTexts(t *testing.T) (texts []string) {
	collect := func(n ast.Node) bool {
		if s, ok := n.(*ast.BasicLit); ok && s.Kind == token.STRING {
			texts = append(texts, s.Value)
		}
		return true
	}
	for _, pattern := range []string{"../../internal/cli/*.go", "../../internal/cli/*/*.go"} {
		paths, err := filepath.Glob(pattern)
		require.NoError(t, err)
		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			require.NoError(t, err)
			if file.Name.Name == "exit" {
				ast.Inspect(file, collect)
			}
			ast.Inspect(file, func(n ast.Node) bool {
				if call, ok := n.(*ast.CallExpr); ok {
					if f, ok := call.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "Advise" {
						ast.Inspect(call.Args[1], collect)
					}
				}
				return true
			})
		}
	}
	return texts
}
