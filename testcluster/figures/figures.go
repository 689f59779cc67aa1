// Package figures counts what a run of the tests has tried, so that a run that
// tried too little does not pass for a proof.
//
// A test that stands behind a figure tries a few cases in an
// ordinary run, and all of them in one that is for the record, which is one with
// WPD_FIGURES=FILE in its environment:
//
//	n := figures.Scale(10, 300)
//	…
//	figures.Record(t, figures.Seeds, n)
//
// The records of all tests and packages go to that file, one JSON object a line.
// go run ./testcluster/figures/report adds them up, holds them against what is
// demanded ([All]), and prints them as a table.
package figures

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"
)

// Env names the file that records go to.
const Env = "WPD_FIGURES"

// record is a line of the file.
type record struct {
	Figure string `json:"figure"`
	Value  int    `json:"value"`
	Test   string `json:"test"`
}

// ForTheRecord says whether this run is one that counts.
func ForTheRecord() bool { return os.Getenv(Env) != "" }

// Scale returns how much a test is to try: few in an ordinary run, full in one
// for the record.
func Scale(few, full int) int {
	if ForTheRecord() {
		return full
	}
	return few
}

// Record adds to a figure what a test has really done, not what it meant to do. Call it also for
// a value of 0: the report fails on a figure that no test has recorded. In an ordinary run it
// only logs.
func Record(t testing.TB, f Figure, value int) {
	t.Helper()
	t.Logf("%s: %d", f.Name, value)
	if !ForTheRecord() {
		return
	}
	line, err := json.Marshal(record{f.Name, value, t.Name()})
	if err == nil {
		err = appendLine(os.Getenv(Env), line)
	}
	if err != nil {
		t.Errorf("record %s: %v", f.Name, err)
	}
}

// appendLine appends a line in one write, so that those of several processes don't
// mix.
func appendLine(path string, line []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(append(line, '\n'))
	if err := f.Close(); err != nil {
		return fmt.Errorf("close: %w", err)
	}
	return err
}
