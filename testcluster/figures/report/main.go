// Command report adds up the figures of a run of the tests, and fails if they miss
// what is demanded.
//
//	WPD_FIGURES=/tmp/figures go test ./...
//	go run ./testcluster/figures/report /tmp/figures
//
// With -tests it says which tests that takes: a package and their names on each line.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"

	"github.com/wpd-io/wpd/testcluster/figures"
)

func main() {
	tests := flag.Bool("tests", false, "only print the tests that record figures")
	flag.Parse()
	if *tests {
		fmt.Print(figures.Tests())
		return
	}
	if err := run(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "report:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 1 {
		return errors.New("want one argument: the file that WPD_FIGURES named")
	}
	f, err := os.Open(args[0])
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // it was only read
	sums, err := figures.Sum(f)
	if err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	fmt.Print(sums.Table())
	return sums.Err()
}
