// Command corpus keeps what the fuzzers have found: of all inputs in Go's cache and in
// testdata/fuzz, for each target those that together reach all the code that any of
// them does. They go to testdata/fuzz, so that every run of the tests tries them.
//
//	go run ./testcluster/corpus [-for 5m] [-run Decode]
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

func main() {
	fuzzFor := flag.Duration("for", 0, "fuzz each target for so long first")
	only := flag.String("run", "", "only the targets that match this regular expression")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := keepAll(ctx, *fuzzFor, *only); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// target is one fuzz target.
type target struct {
	pkg, dir, name string // import path, folder, function
}

func keepAll(ctx context.Context, fuzzFor time.Duration, only string) error {
	match, err := regexp.Compile(only)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	packages, err := run(ctx, "", "go", "list", "-f", "{{.ImportPath}} {{.Dir}}", "./...")
	if err != nil {
		return err
	}
	for line := range strings.Lines(packages) {
		pkg, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		names, err := run(ctx, "", "go", "test", "-list", "^Fuzz", pkg)
		if err != nil {
			return err
		}
		for name := range strings.Lines(names) {
			x := target{pkg, dir, strings.TrimSpace(name)}
			if !strings.HasPrefix(x.name, "Fuzz") || !match.MatchString(x.name) {
				continue
			}
			if err := x.keep(ctx, fuzzFor); err != nil {
				return fmt.Errorf("%s %s: %w", pkg, x.name, err)
			}
		}
	}
	return nil
}

// keep fuzzes a target, and then keeps what is worth it.
func (x target) keep(ctx context.Context, fuzzFor time.Duration) error {
	if fuzzFor > 0 {
		if _, err := run(ctx, "", "go", "test", "-run", "^$", "-fuzz", "^"+x.name+"$", "-fuzztime", fuzzFor.String(), x.pkg); err != nil {
			return err
		}
	}
	cache, err := run(ctx, "", "go", "env", "GOCACHE")
	if err != nil {
		return err
	}
	kept := filepath.Join(x.dir, "testdata", "fuzz", x.name)
	all, err := inputs(kept, filepath.Join(strings.TrimSpace(cache), "fuzz", x.pkg, x.name))
	if err != nil {
		return err
	}
	best, err := x.choose(ctx, all)
	if err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(kept), write(kept, best)); err != nil {
		return err
	}
	fmt.Printf("%s %s: %d inputs of %d\n", x.pkg, x.name, len(best), len(all))
	return nil
}

// run runs a command in a folder and returns what it prints; an error says that, too.
func run(ctx context.Context, dir, name string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, name, args...)
	c.Dir = dir
	c.Env = append(os.Environ(), testenv.FullSetting)
	var stderr strings.Builder
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", c, err, cmp.Or(stderr.String(), string(out)))
	}
	return string(out), nil
}
