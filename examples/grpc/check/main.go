//go:build unix

// Command check runs a client through kills and takeovers on three nodes, and compares what it prints with the log.
// With -rate, it measures what the client gains by pipelining instead. examples/grpc/README.md has the client's contract.
//
//	go run ./examples/grpc/check [FLAG...] COMMAND [ARG...]
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	binary := flag.String("wpd", "bin/wpd", "the `program` that the nodes run, as \"make build\" makes it")
	kills := flag.Int("kills", 1, "repeat the round of faults until so many nodes and clients were killed")
	rate := flag.Bool("rate", false, "inject no faults, and measure the client's rates on the model of S3")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: check [FLAG...] COMMAND [ARG...]\nCOMMAND starts a client: see examples/grpc/README.md.")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() == 0 || *kills < 1 {
		flag.Usage()
		os.Exit(2)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	var err error
	if *rate {
		err = measureRates(ctx, flag.Args())
	} else {
		err = checkUnderFaults(ctx, flag.Args(), *binary, *kills)
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted, so there is no verdict on the client")
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "FAILED:", err)
		os.Exit(1)
	}
}
