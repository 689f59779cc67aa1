package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

// bug is a plausible programming mistake, as a patch of the code.
type bug struct {
	Name   string   `json:"name"`   // of the patch, without .patch
	What   string   `json:"what"`   // it does
	Breaks string   `json:"breaks"` // the promises, as in docs/use/guarantees.md
	Checks []string `json:"-"`      // that are to catch it, each of them; see [split]
	patch  []byte
}

// The lines of a patch's head that are not said to people only.
const (
	breaks   = "Breaks: "
	caughtBy = "Caught-by: "
)

// readBugs reads the patches in a directory whose names match.
func readBugs(dir fs.FS, only *regexp.Regexp) ([]bug, error) {
	paths, err := fs.Glob(dir, "*.patch")
	if err != nil {
		return nil, err
	}
	var all []bug
	for _, p := range paths {
		name := strings.TrimSuffix(p, ".patch")
		if !only.MatchString(name) {
			continue
		}
		patch, err := fs.ReadFile(dir, p)
		if err != nil {
			return nil, err
		}
		b, err := parse(name, patch)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p, err)
		}
		all = append(all, b)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("there is no patch that matches %q", only)
	}
	return all, nil
}

// parse reads the head of a patch: what the bug does, and behind it which promises
// it breaks, and by which tests it is to be caught.
func parse(name string, patch []byte) (bug, error) {
	b := bug{Name: name, patch: patch}
	head, _, ok := bytes.Cut(patch, []byte("\ndiff --git "))
	if !ok {
		return b, errors.New("no diff in it")
	}
	var what []string
	for line := range strings.Lines(string(head)) {
		line = strings.TrimSpace(line)
		if promises, ok := strings.CutPrefix(line, breaks); ok {
			b.Breaks = promises
		} else if test, ok := strings.CutPrefix(line, caughtBy); ok {
			b.Checks = append(b.Checks, test)
		} else if line != "" {
			what = append(what, line)
		}
	}
	b.What = strings.Join(what, " ")
	if b.What == "" || b.Breaks == "" || len(b.Checks) == 0 {
		return b, fmt.Errorf("its head must say what it does, %q and %q", breaks, caughtBy)
	}
	return b, nil
}

// split takes a check apart: "./segment TestAfter/now -some=flag" is a package, a
// test as go test -run takes it, and flags of that package's tests.
func split(check string) (pkg, test string, flags []string) {
	fields := strings.Fields(check)
	if len(fields) < 2 {
		return check, "", nil
	}
	return fields[0], fields[1], fields[2:]
}
