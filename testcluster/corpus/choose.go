package main

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// inputs reads the files of some folders, by name. Their names are hashes of what is
// in them.
func inputs(dirs ...string) (map[string][]byte, error) {
	all := make(map[string][]byte)
	for _, dir := range dirs {
		files, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, f := range files {
			if all[f.Name()], err = os.ReadFile(filepath.Join(dir, f.Name())); err != nil {
				return nil, err
			}
		}
	}
	return all, nil
}

func write(dir string, all map[string][]byte) error {
	if len(all) == 0 {
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, body := range all {
		if err := os.WriteFile(filepath.Join(dir, name), body, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// choose returns few inputs that reach all that the given ones do, and the target's
// own seeds don't.
func (x target) choose(ctx context.Context, all map[string][]byte) (map[string][]byte, error) {
	scratch, err := os.MkdirTemp("", "corpus-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(scratch) //nolint:errcheck // temporary files
	test := filepath.Join(scratch, "test")
	if _, err := run(ctx, "", "go", "test", "-c", "-cover", "-coverpkg=./...", "-o", test, x.pkg); err != nil {
		return nil, err
	}
	if err := write(filepath.Join(scratch, "testdata", "fuzz", x.name), all); err != nil {
		return nil, err
	}
	reach := func(input string) (map[string]bool, error) {
		profile := filepath.Join(scratch, "profile")
		if _, err := run(ctx, scratch, test, "-test.run", "^"+x.name+"$/^"+input, "-test.coverprofile", profile); err != nil {
			return nil, err
		}
		lines, err := os.ReadFile(profile)
		blocks := make(map[string]bool)
		for line := range strings.Lines(string(lines)) {
			if block, reached := strings.CutSuffix(line, " 1\n"); reached {
				blocks[block] = true
			}
		}
		return blocks, err
	}
	seen, err := reach("seed#")
	if err != nil {
		return nil, err
	}
	reached := make(map[string]map[string]bool)
	for name := range all {
		if reached[name], err = reach(regexp.QuoteMeta(name) + "$"); err != nil {
			return nil, err
		}
	}
	best := make(map[string][]byte)
	for _, name := range fewest(seen, reached) {
		best[name] = all[name]
	}
	return best, nil
}

// fewest names few inputs that reach all that any of them does and is not seen yet:
// first the one that adds most, and so on.
func fewest(seen map[string]bool, reached map[string]map[string]bool) (names []string) {
	for len(reached) > 0 {
		for _, blocks := range reached {
			maps.DeleteFunc(blocks, func(b string, _ bool) bool { return seen[b] })
		}
		next := slices.MaxFunc(slices.Sorted(maps.Keys(reached)), func(a, b string) int { return len(reached[a]) - len(reached[b]) })
		if len(reached[next]) == 0 {
			break
		}
		names = append(names, next)
		maps.Copy(seen, reached[next])
	}
	return names
}
