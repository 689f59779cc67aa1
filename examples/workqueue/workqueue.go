// Package workqueue is an example: workers that share the jobs of all logs under "job/".
//
//	echo 'send the invoice' | wpd append job/customer-7 --create
package workqueue

import (
	"context"

	"github.com/wpd-io/wpd"
)

// Work hands jobs to do, eight at a time, until ctx ends. Start it in as many processes as you like.
//
// The jobs of one log are done in order. One that fails comes again after a growing delay, and holds up only its own log.
// After three attempts it goes to the log "failed-jobs". A job may also come again after a crash, so do must tolerate that.
func Work(ctx context.Context, client *wpd.Client, do func(ctx context.Context, task string) error) error {
	jobs := client.Subscription("workers", wpd.OfPrefix("job/"))
	options := wpd.WorkOptions{Concurrency: 8, MaxAttempts: 3, DeadLetters: "failed-jobs"}
	return jobs.Work(ctx, options, func(ctx context.Context, job wpd.Job) error {
		return do(ctx, string(job.Data))
	})
}
