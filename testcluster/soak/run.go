package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/wpd-io/wpd/testcluster/figures"
)

const (
	// roundMax is how long a round may take; some are on slow machines.
	roundMax = 15 * time.Minute
	// failuresMax ends a run: what they leave takes space, and says enough.
	failuresMax = 5
)

// run is one that goes on.
type run struct {
	state
	dir   string
	since time.Time // spend was called last
}

// run does rounds until the time is over.
func (r *run) run(ctx context.Context, duration time.Duration) error {
	fmt.Printf("seed %d, in %s\n", r.Seed, r.dir)
	if err := r.build(ctx); err != nil {
		return err
	}
	r.since = time.Now()
	for r.Minutes < duration.Minutes() && len(r.Failures) < failuresMax {
		if err := r.round(ctx); err != nil {
			return err
		}
		if err := r.save(); err != nil {
			return err
		}
	}
	r.Finished, r.OK = true, len(r.Failures) == 0 && r.Rounds > 0
	return r.save()
}

// build makes what all rounds run: nothing that changes in the sources meanwhile
// changes them.
func (r *run) build(ctx context.Context) error {
	builds := [][]string{{"go", "build", "-trimpath", "-o", r.path("wpd"), "./cmd/wpd"}}
	for _, j := range jobs {
		pkg, _, _ := strings.Cut(j.test, " ")
		builds = append(builds, []string{"go", "test", "-trimpath", "-tags=slow", "-c", "-o", r.binary(j.test), pkg})
	}
	for _, args := range builds {
		if _, err := os.Stat(args[len(args)-2]); err == nil {
			continue // from before it was interrupted
		}
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		if args[1] == "build" { // as make build does
			cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w: %s", args, err, out)
		}
	}
	return nil
}

// binary is that of a test's package.
func (r *run) binary(test string) string {
	pkg, _, _ := strings.Cut(test, " ")
	return r.path(strings.ReplaceAll(strings.TrimPrefix(pkg, "./"), "/", "-") + ".test")
}

// round runs one test. What it leaves is kept if it fails.
func (r *run) round(ctx context.Context) error {
	j := jobs[r.Rounds%len(jobs)]
	pkg, name, _ := strings.Cut(j.test, " ")
	seed := r.Seed + seedsPerRound*uint64(r.Rounds)
	left := r.path(fmt.Sprintf("round-%d", r.Rounds+1))
	if err := errors.Join(os.RemoveAll(left), os.MkdirAll(filepath.Join(left, "tmp"), 0o755)); err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(left, "log"))
	if err != nil {
		return err
	}
	defer log.Close() //nolint:errcheck // the round's outcome does not depend on it
	args := append([]string{"-seed", fmt.Sprint(seed), fmt.Sprint("-cloud=", r.Cloud)}, j.args...)
	cmd := exec.CommandContext(ctx, r.binary(j.test), append([]string{"-test.run", "^" + name + "$", "-test.v", "-test.timeout", roundMax.String(),
		"-test.artifacts", "-test.outputdir", left}, args...)...)
	records := filepath.Join(left, "figures")
	cmd.Dir, cmd.Stdout, cmd.Stderr = filepath.FromSlash(pkg), log, log
	cmd.Env = append(os.Environ(), figures.Env+"="+records, "TMPDIR="+filepath.Join(left, "tmp"), "WPD_TEST_BINARY="+r.path("wpd"))
	if err := cmd.Start(); err != nil && ctx.Err() == nil {
		return err
	}
	failed := r.wait(cmd, fmt.Sprintf("round %d, %s with seed %d", r.Rounds+1, name, seed))
	if failed != nil && interrupted(ctx) {
		return errors.Join(errors.New("interrupted; the same command goes on"), r.save(), os.RemoveAll(left))
	}
	r.Rounds++
	if failed == nil {
		failed = r.count(records)
	}
	if failed == nil {
		return os.RemoveAll(left)
	}
	again := fmt.Sprintf("%s=/dev/null go test -tags slow -v -artifacts -timeout %v -run '^%s$' %s %s", figures.Env, roundMax, name, pkg, strings.Join(args, " "))
	r.Failures = append(r.Failures, failure{r.Rounds, j.test, seed, again, left})
	fmt.Printf("round %d failed: %v; all that it left is in %s\n", r.Rounds, failed, left)
	return nil
}

// wait waits for a round, and says every minute how far the run is.
func (r *run) wait(cmd *exec.Cmd, what string) error {
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	minute := time.NewTicker(time.Minute)
	defer minute.Stop()
	for {
		select {
		case err := <-ended:
			r.spend()
			return err
		case <-minute.C:
			r.spend()
			fmt.Printf("%.0f min: %s; %d rounds before, %d of them failed; %d kill -9, %d entries acknowledged, %d seeds simulated\n",
				r.Minutes, what, r.Rounds, len(r.Failures), r.Figures[figures.Kills.Name], r.Figures[figures.Acked.Name], r.Figures[figures.Seeds.Name])
		}
	}
}

// interrupted says whether a round has ended because the run is to. A terminal
// tells both at once, and the round may have ended first.
func interrupted(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return true
	case <-time.After(200 * time.Millisecond):
		return false
	}
}

// count adds the figures of a round. One without any was not run.
func (r *run) count(records string) error {
	f, err := os.Open(records)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New("it recorded nothing")
	}
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // it was only read
	sums, err := figures.Sum(f)
	for name, n := range sums {
		r.Figures[name] += n
	}
	return err
}
