package wpd

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/wal/api"
)

// ErrGCPaused refuses a cycle while garbage collection is paused. Nothing was done.
var ErrGCPaused = api.ErrGCPaused

// The types of garbage collection and of [Client.Usage].
type (
	// GCStatus is the state of garbage collection in a cluster.
	GCStatus = api.GCStatus
	// GCNode is one node's part of a GCStatus.
	GCNode = api.GCNode
	// GCReport says what a cycle did.
	GCReport = api.GCReport
	// GCPlan sums up what a cycle would delete. The bucket would shrink by about Bytes - CopiedBytes.
	GCPlan = api.GCPlan
	// Garbage is an object that a cycle would delete.
	Garbage = api.Garbage
	// Usage is a cluster's storage and requests in its bucket.
	Usage = api.Usage
	// LogUsage is one log's part of a Usage.
	LogUsage = api.LogUsage
	// Space is the storage that a log, or the whole cluster, uses in the bucket.
	Space = api.Space
	// RequestRates are requests to the bucket per hour, averaged over the last hour or, if that is
	// shorter, over the time since the node started.
	RequestRates = api.RequestRates
)

// GCStatus returns the state of garbage collection, and of each node's cycles. Errors: *LevelError.
func (c *Client) GCStatus(ctx context.Context) (GCStatus, error) {
	s, err := c.collector()
	if err != nil {
		return GCStatus{}, err
	}
	return s.GCStatus(ctx)
}

// SetGCPaused pauses or resumes compaction and deletion on all nodes. A pause outlasts
// restarts. Requests to the bucket that are under way still complete. Errors: *LevelError.
func (c *Client) SetGCPaused(ctx context.Context, paused bool) error {
	s, err := c.collector()
	if err != nil {
		return err
	}
	return s.SetGCPaused(ctx, paused)
}

// RunGC does a whole cycle of retention, compaction and garbage collection for the whole
// cluster, and returns when the space is free. Nodes do the same in the background, so few
// programs need it. The cycle stops when ctx ends or the node closes. What it did stays done,
// and is in the report if it failed. Errors: ErrGCPaused, *LevelError.
func (c *Client) RunGC(ctx context.Context) (GCReport, error) {
	s, err := c.collector()
	if err != nil {
		return GCReport{}, err
	}
	return s.RunGC(ctx)
}

// StartGC begins the cycle of RunGC, and does not wait for it. GCStatus tells when it has
// ended and whether it failed. Errors: ErrGCPaused, *LevelError.
func (c *Client) StartGC(ctx context.Context) error {
	s, err := c.collector()
	if err != nil {
		return err
	}
	return s.StartGC(ctx)
}

// PlanGC is a dry run of RunGC: it calls each for every object that the cycle would delete,
// and changes nothing. It also works while collection is paused. each may be nil. Its error
// ends the call, and is returned. Errors: *LevelError.
func (c *Client) PlanGC(ctx context.Context, each func(Garbage) error) (GCPlan, error) {
	s, err := c.collector()
	if err != nil {
		return GCPlan{}, err
	}
	return s.PlanGC(ctx, each)
}

// Usage returns the bucket's stored bytes and request rates: in total, and for each log
// whose name starts with prefix. It lists the bucket, reads every index, and makes a small
// read of each object that a cycle would delete. Errors: *LevelError.
func (c *Client) Usage(ctx context.Context, prefix string) (Usage, error) {
	s, err := c.collector()
	if err != nil {
		return Usage{}, err
	}
	return s.Usage(ctx, prefix)
}

func (c *Client) collector() (api.Collector, error) {
	if c.gc == nil {
		return nil, fmt.Errorf("%w: this service has no garbage collection", errors.ErrUnsupported)
	}
	return c.gc, c.check()
}
