package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/wpd-io/wpd/testcluster/figures"
)

// stateFile is where the state of a run is, in its directory. That of a finished
// one is the verdict.
const stateFile = "verdict.json"

// state is what is left of a run when it is interrupted.
type state struct {
	OK       bool         `json:"ok"`
	Finished bool         `json:"finished"`
	Seed     uint64       `json:"seed"`
	Cloud    bool         `json:"cloud"`   // every round has the model of S3 as its store
	Minutes  float64      `json:"minutes"` // it has taken, interruptions left out
	Rounds   int          `json:"rounds"`
	Failures []failure    `json:"failures"`
	Figures  figures.Sums `json:"figures"` // of the rounds that were well
}

// failure is a round that was not well.
type failure struct {
	Round int    `json:"round"`
	Test  string `json:"test"`
	Seed  uint64 `json:"seed"`
	Again string `json:"again"` // the command
	Left  string `json:"left"`  // the directory with all that it left
}

func load(path string) (s state, err error) {
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	return s, err
}

// open begins a run in its directory, or goes on with it.
func open(dir string, seed uint64, cloud bool) (*run, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	r := &run{dir: dir, state: state{Seed: seed, Cloud: cloud, Failures: []failure{}, Figures: figures.Sums{}}}
	s, err := load(r.path(stateFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return r, os.MkdirAll(dir, 0o755)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", r.path(stateFile), err)
	case s.Finished:
		return nil, fmt.Errorf("%s has a run that is finished: take another seed, or remove it", dir)
	case s.Cloud != cloud:
		return nil, fmt.Errorf("%s has an interrupted run with CLOUD=%t: go on with that, take another seed, or remove it", dir, s.Cloud)
	}
	r.state = s
	return r, nil
}

// save writes the state so that there is always one.
func (r *run) save() error {
	b, err := json.MarshalIndent(r.state, "", "  ")
	if err != nil {
		return err
	}
	tmp := r.path("state.tmp")
	if err := os.WriteFile(tmp, b, 0o644); err != nil {
		return err
	}
	return os.Rename(tmp, r.path(stateFile))
}

func (r *run) path(name string) string { return filepath.Join(r.dir, name) }

// spend counts the time since it was called last.
func (r *run) spend() {
	now := time.Now()
	r.Minutes += now.Sub(r.since).Minutes()
	r.since = now
}
