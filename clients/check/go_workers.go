//go:build unix

package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/api"
)

// This file has the Go driver's operations on workers.

// goJobs records the calls of the handlers of one client.
type goJobs struct {
	mu    sync.Mutex
	begun []job
}

type goWorker struct {
	stop    context.CancelFunc
	proceed chan struct{} // closed to end the handlers that hold
	ended   chan struct{} // closed once err is set
	err     error
}

func (c *goCall) work() (fields, error) {
	order, err := api.ParseOrder(c.Order)
	if err != nil {
		return nil, err
	}
	source := wpd.OfLog(c.Log)
	if c.Prefix != "" {
		source = wpd.OfPrefix(c.Prefix)
	}
	options := wpd.WorkOptions{
		Concurrency: c.Concurrency,
		Order:       order,
		Start:       c.From,
		MaxAttempts: c.MaxAttempts,
		DeadLetters: c.DeadLetters,
		Lease:       milliseconds(c.LeaseMs),
	}
	ctx, stop := context.WithCancel(context.Background())
	w := &goWorker{stop: stop, proceed: make(chan struct{}), ended: make(chan struct{})}
	c.worker = w
	c.keep()
	go func() {
		defer close(w.ended)
		w.err = c.client.Subscription(c.Name, source).Work(ctx, options, c.handle)
	}()
	return nil, nil
}

func (c *goCall) handle(ctx context.Context, j wpd.Job) error {
	var log *wpd.Log
	if _, large := j.LargeValue(); large {
		var err error
		if log, err = c.client.Log(ctx, j.Log); err != nil {
			return err
		}
	}
	described, err := describeEntry(log, j.Entry)
	if err != nil {
		return err
	}
	described.Log = j.Log
	described.LogID = j.LogID
	c.jobs.mu.Lock()
	c.jobs.begun = append(c.jobs.begun, job{entry: described, Attempt: j.Attempt})
	c.jobs.mu.Unlock()

	switch string(j.Data) {
	case "fail":
		return errors.New("the handler has failed")
	case "later":
		return wpd.RetryAfter(time.Hour, errors.New("not yet"))
	case "hold":
		<-c.worker.proceed
	}
	return nil
}

func (c *goCall) listJobs() (fields, error) {
	c.jobs.mu.Lock()
	defer c.jobs.mu.Unlock()
	return fields{"jobs": slices.Clone(c.jobs.begun)}, nil
}

func (c *goCall) stopWorker() (fields, error) {
	c.worker.stop()
	return nil, nil
}

func (c *goCall) proceed() (fields, error) {
	close(c.worker.proceed)
	return nil, nil
}
