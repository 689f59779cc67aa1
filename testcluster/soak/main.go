// Command soak runs the random tests again and again, with another seed each time,
// for as long as it is told:
//
//	make soak DURATION=8h SEED=1
//
// With CLOUD=true, every round has the model of S3 as its store, and real nodes reach it over limited links.
//
// It says once a minute how far it is, and ends with a verdict in JSON. If it is
// interrupted, the same command goes on where it was. What a failed round has left
// (what the nodes said, the ledgers, the bucket, the data directories) is kept, and
// the verdict says where, and how to run that round again.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/testcluster/figures"
)

// A job is a test that takes -seed and records figures, and what else it is told.
type job struct {
	test string // as figures have it
	args []string
}

// jobs are done in turn.
var jobs = []job{
	{test: figures.ChaosDeletions.Test},
	{figures.Seeds.Test, []string{"-seeds=30"}},
	{test: figures.ChaosDeletions.Test},
	{figures.ContentionSeeds.Test, []string{"-seeds=8"}},
	{test: figures.Kills.Test},
	{figures.StatelessSeeds.Test, []string{"-seeds=12"}},
}

// seedsPerRound is how far the seeds of two rounds are apart: some jobs use several.
const seedsPerRound = 1001

func main() {
	seed := flag.String("seed", "", "`NUMBER` that the seeds of all rounds come from; none: that of a run that is not finished, or else a new one")
	duration := flag.Duration("for", 8*time.Hour, "no round begins after that")
	dir := flag.String("dir", "soak", "`DIRECTORY` in which each run has its own")
	cloud := flag.Bool("cloud", false, "run every round on the model of S3, and give real nodes limited links to it")
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	if err := soak(ctx, *dir, *seed, *duration, *cloud); err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
}

func soak(ctx context.Context, dir, seed string, duration time.Duration, cloud bool) error {
	if seed == "" {
		seed = unfinished(dir)
	}
	n, err := strconv.ParseUint(seed, 10, 64)
	if err != nil {
		return fmt.Errorf("seed: %w", err)
	}
	r, err := open(filepath.Join(dir, seed), n, cloud)
	if err != nil {
		return err
	}
	if err := r.run(ctx, duration); err != nil {
		return err
	}
	verdict, err := json.MarshalIndent(r.state, "", "  ")
	if err != nil {
		return err
	}
	fmt.Println(string(verdict))
	if !r.OK {
		return errors.New("not all rounds were well")
	}
	return nil
}

// unfinished is the seed of a run that was interrupted, or a new one.
func unfinished(dir string) string {
	all, _ := filepath.Glob(filepath.Join(dir, "*", stateFile))
	for _, path := range all {
		if s, err := load(path); err == nil && !s.Finished {
			return strconv.FormatUint(s.Seed, 10)
		}
	}
	return strconv.FormatInt(time.Now().Unix(), 10)
}
