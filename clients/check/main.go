//go:build unix

// Command check runs one list of cases against the drivers of client libraries, on real nodes. clients/check/README.md has the drivers' protocol.
//
//	go run ./clients/check [FLAG...] DRIVER...
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"syscall"
)

func main() {
	binary := flag.String("wpd", "bin/wpd", "the `program` that the nodes run, as \"make build\" makes it")
	pattern := flag.String("run", "", "run only the cases whose names match this regular `expression`")
	drive := flag.Bool(goDriverFlag, false, "be the driver for Go, as the runner starts it for the DRIVER \"go\"")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: check [FLAG...] DRIVER...\nEach DRIVER is \"go\", or a command with its arguments: see clients/check/README.md.")
		flag.PrintDefaults()
	}
	flag.Parse()
	if *drive {
		if err := driveGo(os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if flag.NArg() == 0 {
		flag.Usage()
		os.Exit(2)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := check(ctx, *binary, *pattern, flag.Args())
	if ctx.Err() != nil {
		err = errors.New("interrupted, so there is no verdict on the libraries")
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "FAILED:", err)
		os.Exit(1)
	}
}

func check(ctx context.Context, binary, pattern string, commands []string) error {
	if _, err := exec.LookPath(binary); err != nil {
		return fmt.Errorf(`%w; run "make build", or name the program with -wpd`, err)
	}
	names, err := regexp.Compile(pattern)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	chosen := slices.DeleteFunc(slices.Clone(cases), func(c testCase) bool { return !names.MatchString(c.name) })
	if len(chosen) == 0 {
		return fmt.Errorf("-run %q matches no case; clients/check/cases.go lists them", pattern)
	}
	return runCases(ctx, binary, chosen, commands)
}
