// Command peers measures logs with durability journal beside NATS JetStream and a plain file.
// It is a module of its own, so that wpd does not depend on NATS. It needs Linux.
//
//	go run -C internal/cli/bench/peers .                          # all rows
//	go run -C internal/cli/bench/peers . -profile /var/tmp three  # one row, with CPU profiles
//
// The servers are child processes on the loopback. They keep their state below -dir, which must
// be on a real disk. NATS syncs before it acknowledges (sync_interval: always), and where it can batch,
// it gets the fastest of several ways. wpd's bucket is a directory on the same disk, behind the profile
// of S3 or with a constant -delay. The systems take turns, and a row's result is the median of its
// rounds' ratios.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// entryBytes is the size of every entry.
const entryBytes = 1024

// options are the flags.
type options struct {
	dir, profile string
	rounds       int
	round, delay time.Duration
}

// row is one scenario, which gives one or more lines of the table.
type row struct {
	name, help string
	run        func(context.Context, *trial) error
}

var rows = []row{
	{"embedded", "an embedded node, one append at a time, beside a file", embeddedRow},
	{"one", "one daemon, one append at a time", func(ctx context.Context, t *trial) error { return latencyRow(ctx, t, 1) }},
	{"three", "three daemons, one append at a time", func(ctx context.Context, t *trial) error { return latencyRow(ctx, t, 3) }},
	{"pipelined-one", "one daemon at full speed, and its memory", func(ctx context.Context, t *trial) error { return pipelinedRow(ctx, t, 1) }},
	{"pipelined", "three daemons at full speed, and their memory", func(ctx context.Context, t *trial) error { return pipelinedRow(ctx, t, 3) }},
	{"writers", "three daemons, 64 writers of one log", writersRow},
	{"puts", "requests to the bucket at 200 appends a second over 100 logs", putsRow},
	{"follower", "how much later than the writer a following reader has an entry", followerRow},
	{"failover", "the pause after kill -9 of the writing node", failoverRow},
	{"work-one", "one daemon, 16 workers of a subscription", func(ctx context.Context, t *trial) error { return workRow(ctx, t, 1) }},
	{"work-three", "three daemons, 16 workers of a subscription", func(ctx context.Context, t *trial) error { return workRow(ctx, t, 3) }},
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	run := measure
	if os.Getenv(roleEnv) != "" {
		run = serve
	}
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

func measure(ctx context.Context) error {
	var o options
	flag.StringVar(&o.dir, "dir", "/var/tmp", "directory on the disk to measure; a row may need 20 GB")
	flag.StringVar(&o.profile, "profile", "", "directory for CPU profiles of the wpd daemons and of this process")
	flag.IntVar(&o.rounds, "rounds", 5, "rounds of each system")
	flag.DurationVar(&o.round, "round", 2*time.Second, "length of a round")
	flag.DurationVar(&o.delay, "delay", 0, "constant delay of each request to the bucket, in place of the profile of S3")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: peers [flags] [row ...]\n\nrows:")
		for _, r := range rows {
			fmt.Fprintf(os.Stderr, "  %-14s %s\n", r.name, r.help)
		}
		fmt.Fprintln(os.Stderr, "\nflags:")
		flag.PrintDefaults()
	}
	flag.Parse()
	if o.rounds < 1 || o.round <= 0 || o.delay < 0 {
		return errors.New("-rounds and -round must be positive, and -delay must not be negative")
	}
	for _, name := range flag.Args() {
		if !slices.ContainsFunc(rows, func(r row) bool { return r.name == name }) {
			return fmt.Errorf("there is no row %q; -help lists them, and flags go before rows", name)
		}
	}
	fmt.Printf("| 1 KiB entries | result | must | aim | meets | medians |\n%s|\n", strings.Repeat("|---", 6))
	var errs []error
	for _, r := range rows {
		if ctx.Err() == nil && (flag.NArg() == 0 || slices.Contains(flag.Args(), r.name)) {
			if err := runRow(ctx, o, r); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", r.name, err))
			}
		}
	}
	return errors.Join(errs...)
}
