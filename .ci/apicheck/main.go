// Command apicheck reports the incompatible changes of the Go names that the user docs show.
//
//	apicheck OLD_DIR NEW_DIR
//
// The folders hold two versions of the module. shown.txt lists the names, and exceptions.txt the intended changes.
//
// It is a module of its own to keep its dependencies out of wpd's go.mod.
package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	shownFile      = ".ci/apicheck/shown.txt"
	exceptionsFile = ".ci/apicheck/exceptions.txt"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: apicheck OLD_DIR NEW_DIR")
		os.Exit(2)
	}
	problems, err := check(os.Args[1], os.Args[2])
	if err != nil {
		fmt.Fprintln(os.Stderr, "apicheck:", err)
		os.Exit(2)
	}
	if len(problems) > 0 {
		fmt.Println(strings.Join(problems, "\n"))
		fmt.Println("see docs/internals/compatibility.md")
		os.Exit(1)
	}
	fmt.Println("no incompatible change")
}

// check returns one line for each problem of the new version, sorted.
func check(oldDir, newDir string) ([]string, error) {
	listed, err := readShown(filepath.Join(newDir, shownFile))
	if err != nil {
		return nil, err
	}
	// A name that the release showed stays promised if it leaves the list. Releases up to 0.8.0 have no list.
	released, err := readShown(filepath.Join(oldDir, shownFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	listed = append(listed, released...)
	exceptions, err := readExceptions(filepath.Join(newDir, exceptionsFile))
	if err != nil {
		return nil, err
	}
	before, err := load(oldDir, listed)
	if err != nil {
		return nil, err
	}
	after, err := load(newDir, listed)
	if err != nil {
		return nil, err
	}

	var problems []string
	for _, name := range listed {
		if !strings.HasSuffix(name, ".*") && before.objects[name] == nil && after.objects[name] == nil {
			problems = append(problems, name+": neither version has this name of "+shownFile)
		}
	}
	changes := compare(before, after)
	for _, name := range exceptions {
		if changes[name] == "" {
			problems = append(problems, name+": unchanged, so remove it from "+exceptionsFile)
		}
		delete(changes, name)
	}
	for name, change := range changes {
		problems = append(problems, name+": "+change)
	}
	slices.Sort(problems)
	return slices.Compact(problems), nil
}

// compare returns the incompatible changes by name. A removed type stands for its fields and methods.
func compare(before, after *version) map[string]string {
	// Both versions call types by the old names only, so a new alias changes no description.
	names := slices.Sorted(maps.Keys(before.objects))
	oldTypes := newDescriber(before, names)
	newTypes := newDescriber(after, names)
	changes := make(map[string]string)
	for _, name := range names {
		if after.objects[name] == nil {
			owner := name[:strings.LastIndex(name, ".")]
			if changes[owner] != "removed" {
				changes[name] = "removed"
			}
			continue
		}
		was := oldTypes.describe(name)
		is := newTypes.describe(name)
		switch {
		case was != is:
			changes[name] = "changed from " + was + " to " + is
		case before.isComparableType(name) && !after.isComparableType(name):
			changes[name] = "is not comparable any more"
		}
	}
	return changes
}

// readShown returns the full names of a list, such as "node.Open", "node.Config", "node.Config.Bucket" and "wpd.*".
func readShown(file string) (names []string, err error) {
	lines, err := readLines(file)
	if err != nil {
		return nil, err
	}
	for _, words := range lines {
		owner, found := strings.CutSuffix(words[0], ":")
		if !found {
			return nil, fmt.Errorf("%s: write a colon after %s", file, words[0])
		}
		if isType := strings.Contains(owner, "."); isType {
			names = append(names, owner)
		}
		for _, name := range words[1:] {
			names = append(names, owner+"."+name)
		}
	}
	return names, nil
}

func readExceptions(file string) (names []string, err error) {
	lines, err := readLines(file)
	if err != nil {
		return nil, err
	}
	for _, words := range lines {
		if len(words) == 1 {
			return nil, fmt.Errorf("%s: write the reason after %s", file, words[0])
		}
		names = append(names, words[0])
	}
	return names, nil
}

// readLines returns the words of each line that is neither empty nor a comment.
func readLines(file string) (lines [][]string, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) > 0 && !strings.HasPrefix(words[0], "#") {
			lines = append(lines, words)
		}
	}
	return lines, nil
}
