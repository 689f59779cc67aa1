// Command seeded shows that the tests find bugs: it puts deliberate ones into
// copies of the code, one at a time, and runs the tests that are to catch each.
//
//	go run ./testcluster/seeded [-run REGEXP] [-o json] [-write]
//
// It fails if a bug survives a test that is to catch it, if its patch no longer
// applies or does not compile, and if such a test fails without the bug, too. See
// README.md for the bugs, and how to add one.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"syscall"
	"time"
)

// dir is where the patches are, below the top of the repository.
const dir = "testcluster/seeded"

func main() {
	var o options
	flag.StringVar(&o.run, "run", "", "only the bugs whose names match this `regexp`")
	flag.StringVar(&o.output, "o", "table", "what is printed: table or json")
	flag.BoolVar(&o.write, "write", false, "put the results into the table of README.md")
	flag.IntVar(&o.parallel, "parallel", 2, "how many copies of the code are worked on at a time")
	flag.DurationVar(&o.within, "within", 90*time.Minute, "the time for all")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := o.do(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "seeded:", err)
		stop()
		os.Exit(1)
	}
}

type options struct {
	run, output string
	write       bool
	parallel    int
	within      time.Duration
}

func (o options) do(ctx context.Context) error {
	only, err := regexp.Compile(o.run)
	switch {
	case err != nil:
		return fmt.Errorf("-run: %w", err)
	case o.output != "table" && o.output != "json":
		return fmt.Errorf("-o: table or json, not %q", o.output)
	}
	ctx, cancel := context.WithTimeout(ctx, o.within)
	defer cancel()
	root, err := top(ctx)
	if err != nil {
		return err
	}
	bugs, err := readBugs(os.DirFS(filepath.Join(root, dir)), only)
	if err != nil {
		return err
	}
	all, err := hunt(ctx, root, bugs, o.parallel)
	if err != nil {
		return err
	}
	if err := o.print(all); err != nil {
		return err
	}
	if o.write {
		err = all.document(filepath.Join(root, dir))
	}
	return errors.Join(err, all.err())
}

func (o options) print(all results) error {
	if o.output == "json" {
		return all.writeJSON(os.Stdout)
	}
	_, err := fmt.Print(all.table())
	return err
}
