package server

import (
	"context"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/inflight"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// parkedBytesMax is the size of a stream's parked batches at which the server stops reading it. A bulk writer's
	// backlog so stays with its client, which sends other logs' batches on another stream.
	parkedBytesMax = 1 << 20
	// batchCostMin is the least that a batch counts for, so that the limits on bytes bound the goroutines too.
	batchCostMin = 4 << 10
)

// parked holds the batches of an Append stream that the service could not take at once. One goroutine for each log
// passes them on in order, so that they delay no other log of the stream. They keep their part of Limits.ReceiveBytes.
type parked struct {
	a     *appending
	freed chan struct{} // a batch has left

	mu    sync.Mutex // guards what follows
	logs  map[fragment.LogID][]submission
	bytes int
}

// submission is a verified batch on its way to the service.
type submission struct {
	ctx     context.Context
	request api.AppendRequest
	done    func(api.Ack, error)
	memory  receiveGrant
}

// submit passes a batch to the service, or parks it. Either way x.done gets the answer, and x.memory is released. It
// waits while the stream may park no more.
func (p *parked) submit(x submission) {
	if !p.has(x.request.Log) && p.try(x) {
		return
	}
	p.add(x)
	for p.full(x.memory.budget) {
		select {
		case <-p.freed:
		case <-p.a.ctx.Done():
			return
		}
	}
}

// try reports whether the service has taken or refused the batch at once.
func (p *parked) try(x submission) (tried bool) {
	tried = true // a panic releases the memory too
	defer func() {
		if tried {
			x.memory.release()
		}
	}()
	tried, err := p.a.s.logs.TryAppend(x.ctx, x.request, x.done)
	if err != nil {
		x.done(api.Ack{}, err)
	}
	return tried
}

func (p *parked) has(log fragment.LogID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.logs[log]) > 0
}

// full reports whether the stream must stop receiving. In a crowded budget it stops at one parked batch, because in an
// outage a few streams would otherwise take the memory that all others need.
func (p *parked) full(budget *inflight.Budget) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes >= parkedBytesMax || p.bytes > 0 && budget.Crowded()
}

func (p *parked) add(x submission) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.logs == nil {
		p.logs = make(map[fragment.LogID][]submission)
	}
	log := x.request.Log
	p.logs[log] = append(p.logs[log], x)
	p.bytes += x.memory.bytes
	if len(p.logs[log]) == 1 {
		p.a.s.receivers.Go(func() { p.run(x) })
	}
}

// run passes on the batches of one log, from x on, until none is left.
func (p *parked) run(x submission) {
	for more := true; more; x, more = p.next(x.request.Log) {
		p.pass(x)
	}
}

// pass waits until the service takes a batch. The end of the stream ends the wait.
func (p *parked) pass(x submission) {
	defer x.memory.release()
	defer func() {
		if cause := recover(); cause != nil {
			p.a.end(p.a.s.panicked(cause), true)
		}
	}()
	if err := p.a.s.logs.Append(x.ctx, x.request, x.done); err != nil {
		x.done(api.Ack{}, err)
	}
}

// next removes a log's first batch, and returns the one after it.
func (p *parked) next(log fragment.LogID) (x submission, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	queue := p.logs[log]
	p.bytes -= queue[0].memory.bytes
	queue[0] = submission{}
	select {
	case p.freed <- struct{}{}:
	default:
	}
	if len(queue) == 1 {
		delete(p.logs, log)
		return submission{}, false
	}
	p.logs[log] = queue[1:]
	return queue[1], true
}
