// Command pebblekv is a key-value server on Pebble, with wpd as its write-ahead log. It needs only a bucket.
// See README.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/wpd-io/wpd/node"
)

// exitSuperseded is the status of a primary that a newer one has replaced. A supervisor must not restart it then,
// or the two would take turns.
const exitSuperseded = 10

type config struct {
	bucket         string
	journalBuckets []string
	dir            string
	replica        bool
	snapshotEvery  uint64
}

func main() {
	var c config
	flag.StringVar(&c.bucket, "bucket", "", "the bucket's `URL`, such as s3://our-wal?region=eu-central-1 or file:///abs/path")
	flag.Func("journal-buckets", "the `URLs` of one to three fast buckets that acknowledge writes, with commas between them", func(urls string) error {
		c.journalBuckets = strings.Split(urls, ",")
		return nil
	})
	flag.StringVar(&c.dir, "dir", "", "Pebble's `directory`, which may be lost at any time")
	flag.BoolVar(&c.replica, "replica", false, "follow the primary instead of replacing it")
	flag.Uint64Var(&c.snapshotEvery, "snapshot-every", 100_000, "save a snapshot after this many `writes`")
	address := flag.String("listen", "127.0.0.1:8080", "the `address` of the HTTP API")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	switch {
	case len(os.Args) == 1:
		err = demo(ctx, os.Stdout)
	case c.bucket == "" || c.dir == "" || c.snapshotEvery == 0 || flag.NArg() > 0:
		err = errors.New("want -bucket, -dir and a positive -snapshot-every, or no arguments for a demonstration")
	default:
		err = listenAndServe(ctx, c, *address)
	}
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, "pebblekv:", err)
	if errors.Is(err, node.ErrSuperseded) {
		os.Exit(exitSuperseded)
	}
	os.Exit(1)
}

func listenAndServe(ctx context.Context, c config, address string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	slog.Info("listening", "address", listener.Addr())
	return serve(ctx, c, listener)
}
