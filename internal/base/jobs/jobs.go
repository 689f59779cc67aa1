// Package jobs runs a node's periodic jobs, so that a test can hold, step and wait for them.
//
// A job belongs here if it makes requests or moves logs by itself, and no guarantee breaks when it is late.
// Leases, elections, health probes, timeouts and the checks for erased keys are therefore not jobs.
//
// A test that counts objects, requests or dollars gives its nodes a held Set, and runs the rounds that it wants:
//
//	set := jobs.Held()
//	n, err := node.Open(ctx, node.Config{Jobs: set, ...})
//	...
//	err = set.Step(ctx, jobs.Checkpoint)
//
// Several nodes may share a Set. It works in real time and in a bubble.
package jobs

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// Name says which kind of work a job does. Several jobs may have the same name.
type Name string

// The jobs of a node.
const (
	Balance      Name = "balance"      // the leader moves logs between nodes
	Checkpoint   Name = "checkpoint"   // the leader saves urgent changes of the metadata to the bucket
	Cleaning     Name = "cleaning"     // compaction by key
	Collection   Name = "collection"   // a cycle of retention, compaction and deletion, also the overdue one of a start; the compaction between cycles
	Confirmation Name = "confirmation" // a node checks that no recovery or newer instance has taken its bucket
	Expiry       Name = "expiry"       // streams whose time is up are deleted
	IdleCut      Name = "idle cut"     // an idle chain is cut because of its age; it cannot be stepped
	Scrub        Name = "scrub"        // a pass that reads the bucket to find damage
)

var all = []Name{Balance, Checkpoint, Cleaning, Collection, Confirmation, Expiry, IdleCut, Scrub}

// Job is work that is done in rounds. One goroutine calls Wait and Round in turn, so they may share variables.
type Job struct {
	Name Name
	// Wait returns nil when the next round is due. An error ends the job. A step cancels ctx to interrupt the wait.
	Wait func(ctx context.Context) error
	// Round does the work once.
	Round func(ctx context.Context)
}

// After returns a [Job.Wait] that pauses for d between two rounds.
func After(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error { return retry.Sleep(ctx, d) }
}

// Every returns a [Job.Wait] that begins a round every d from now, however long the rounds take.
func Every(d time.Duration) func(context.Context) error {
	tick := time.Tick(d)
	return func(ctx context.Context) error {
		select {
		case <-tick:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
