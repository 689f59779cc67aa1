package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// trialMax bounds the run of a test. One that hits it has found nothing: its own
// deadlines are shorter.
const trialMax = 10 * time.Minute

// trial is what came of a test.
type trial struct {
	Test   string  `json:"test"`           // as it was asked for
	Failed string  `json:"failed"`         // the test or subtest that failed; "" if all is well
	After  float64 `json:"after"`          // seconds until then, without the build
	Cases  int     `json:"cases"`          // subtests until then, this one included
	Says   string  `json:"says,omitempty"` // the first lines of the failure
}

// event is what go test -json tells.
type event struct {
	Time                                       time.Time
	Action, Package, Test, Output, FailedBuild string
}

// try runs a test in a tree. The error says that this told nothing.
func try(ctx context.Context, tree, check string) (trial, error) {
	pkg, test, flags := split(check)
	args := append([]string{"test", "-json", "-trimpath", "-tags=slow", "-vet=off", "-count=1", "-failfast", "-timeout=" + trialMax.String(),
		"-run=" + anchored(test), pkg}, flags...)
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = tree
	cmd.Env = append(os.Environ(), testenv.FullSetting)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.StdoutPipe()
	if err != nil {
		return trial{}, err
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		return trial{}, err
	}
	r := reading{trial: trial{Test: check}}
	readErr := r.read(out)
	_, _ = io.Copy(io.Discard, out) // what is behind an error, or the process would wait for a reader
	err = cmd.Wait()
	switch {
	case ctx.Err() != nil:
		return r.trial, ctx.Err()
	case readErr != nil:
		return r.trial, fmt.Errorf("%s: %w\n%s", check, readErr, stderr.String())
	case err == nil && r.ran == 0:
		return r.trial, fmt.Errorf("there is no test %s", check)
	case (err == nil) != (r.Failed == ""):
		return r.trial, fmt.Errorf("%s: %v, and failed was %q\n%s", check, err, r.Failed, stderr.String())
	}
	return r.trial, nil
}

// anchored makes the name of a test, and those of its subtests, match only that.
func anchored(test string) string {
	return "^" + strings.ReplaceAll(test, "/", "$/^") + "$"
}

// reading takes in the events of a trial.
type reading struct {
	trial
	ran     int       // tests that were begun
	began   time.Time // the first of them
	running string    // the last that was begun
	said    map[string]*strings.Builder
}

func (r *reading) read(out io.Reader) error {
	r.said = make(map[string]*strings.Builder)
	var build strings.Builder
	lines := json.NewDecoder(out)
	for {
		var e event
		if err := lines.Decode(&e); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		switch {
		case e.Action == "build-output":
			build.WriteString(e.Output)
		case e.FailedBuild != "":
			return fmt.Errorf("it does not compile:\n%s", build.String())
		case strings.HasPrefix(e.Output, "panic: test timed out after"):
			return fmt.Errorf("no end after %v, in %s", trialMax, r.running)
		default:
			r.take(e)
		}
	}
}

func (r *reading) take(e event) {
	switch e.Action {
	case "run":
		if r.ran++; r.ran == 1 {
			r.began = e.Time
		}
		r.running = e.Test
		if strings.Contains(e.Test, "/") && r.Failed == "" {
			r.Cases++
		}
	case "output":
		if r.said[e.Test] == nil {
			r.said[e.Test] = new(strings.Builder)
		}
		r.said[e.Test].WriteString(e.Output)
	case "fail":
		if r.Failed != "" {
			return
		}
		if r.Failed = e.Test; e.Test == "" { // the process died in its midst
			r.Failed = r.running
		}
		r.After = e.Time.Sub(r.began).Seconds()
		if said := r.said[r.Failed]; said != nil {
			r.Says = gist(said.String())
		}
	}
}
