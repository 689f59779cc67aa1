package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/wpd-io/wpd/testcluster/figures"
)

const heading = "| bug | what it does | breaks | caught by | after |\n|---|---|---|---|---|\n"

// table is the results in Markdown.
func (all results) table() string {
	var b strings.Builder
	b.WriteString(heading)
	for _, r := range all {
		b.WriteString(r.row())
	}
	return b.String()
}

func (r result) row() string {
	var tests, after []string
	for _, t := range r.Caught {
		tests = append(tests, "`"+named(t)+"`"+t.quote())
		after = append(after, t.when())
	}
	switch {
	case r.interrupted():
		tests = append(tests, "no time left")
	case r.err != nil:
		tests = append(tests, "**not caught**")
	}
	return fmt.Sprintf("%s %s | %s | %s | %s |\n", r.cell(), r.What, r.Breaks, strings.Join(tests, "<br>"), strings.Join(after, "<br>"))
}

// interrupted says that the bug was not tried to the end.
func (r result) interrupted() bool {
	return errors.Is(r.err, context.DeadlineExceeded) || errors.Is(r.err, context.Canceled)
}

// cell begins a bug's row.
func (b bug) cell() string { return fmt.Sprintf("| [%s](%s.patch) |", b.Name, b.Name) }

// document puts the results into the table of README.md. The rows of bugs that
// were not tried, or not to the end, stay as they are, as long as there are their
// patches.
func (all results) document(dir string) error {
	path := filepath.Join(dir, "README.md")
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	bugs, err := readBugs(os.DirFS(dir), regexp.MustCompile(""))
	if err != nil {
		return err
	}
	found := make(map[string]string)
	for line := range strings.Lines(string(old)) {
		if i := strings.Index(line, ".patch) |"); i > 0 {
			found[line[:i+len(".patch) |")]] = line
		}
	}
	for _, r := range all {
		if !r.interrupted() {
			found[r.cell()] = r.row()
		}
	}
	table := heading
	for _, b := range bugs {
		table += found[b.cell()]
	}
	return figures.Put(path, table)
}

// named is the test that was to catch a bug, as docs/internals/guarantee-tests.md writes it.
func named(t trial) string {
	pkg, test, _ := split(t.Test)
	if pkg = strings.TrimPrefix(pkg, "./"); pkg == "." {
		pkg = "wpd"
	}
	return pkg + ": " + test
}

// when says how long a bug has lived.
func (t trial) when() string {
	s := fmt.Sprintf("%.1f s", t.After)
	if t.Cases > 1 {
		s += fmt.Sprintf(", %d cases", t.Cases)
	}
	return s
}

// quoteMax bounds what the table tells of a failure, in bytes.
const quoteMax = 120

// quote is how a failure begins, to stand behind the name of the test in a table.
func (t trial) quote() string {
	says := strings.Join(strings.Fields(t.Says), " ")
	if says == "" {
		return ""
	}
	says = strings.ReplaceAll(says, filepath.Clean(os.TempDir()), "$TMPDIR") // the table is committed
	if len(says) > quoteMax {
		says = strings.ToValidUTF8(says[:quoteMax], "") + "…"
	}
	return ": `" + strings.NewReplacer("`", "'", "|", `\|`).Replace(says) + "`"
}

func (all results) writeJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(all)
}

// gist is what the output of a test that failed says first: the message of a
// check, without where it stands, or of a panic.
func gist(output string) string {
	var said []string
	in := false
	for line := range strings.Lines(output) {
		line = strings.TrimSpace(line)
		key, text, _ := strings.Cut(line, ":")
		switch text = strings.TrimSpace(text); key {
		case "panic", "fatal error":
			if len(said) == 0 {
				return line
			}
		case "Error", "Messages": // testify's
			in = true
			said = append(said, text)
		case "Error Trace", "Test", "--- FAIL":
			in = false
		default:
			if in {
				said = append(said, line)
			}
		}
	}
	if len(said) == 0 {
		return lastWords(output)
	}
	all := strings.Join(said, " ")
	return all[:min(len(all), gistMax)]
}

// gistMax bounds what is told of one check, in bytes: some show all that they
// compared.
const gistMax = 300

// lastWords is the last line that a test has logged, which is how it fails where
// it does without testify.
func lastWords(output string) (last string) {
	for line := range strings.Lines(output) {
		if _, text, ok := strings.Cut(line, "_test.go:"); ok {
			_, last, _ = strings.Cut(strings.TrimSpace(text), ": ")
		}
	}
	return last
}
