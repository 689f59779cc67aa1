package workloads

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
)

// A life is what a program does while the deployment ages.
type life struct {
	// load works until stop is closed, and returns when its calls have ended. It is called again after each restart.
	load func(stop <-chan struct{}) error
	// restart kills and starts a node. No load runs meanwhile.
	restart  func()
	restarts int     // unless the options give a number
	events   []event // the program's own
}

// An event is a step of the operator or the program, at an age of the deployment.
type event struct {
	at        time.Duration
	do        func()
	stopsLoad bool
}

// schedule returns the restarts, the backups and the ends of the report's periods, in order.
func (w *world) schedule(l life) []event {
	events := slices.Clone(l.events)
	period := time.Hour
	if w.age < 2*time.Hour {
		period = w.age / 4
	}
	for at := period; at < w.age; at += period {
		events = append(events, event{at: at, do: w.endPeriod})
	}

	// A backup comes shortly before the end of each hour, so that the last one also runs under load.
	every := min(time.Hour, w.age)
	for at := every - every/12; at < w.age; at += every {
		events = append(events, event{at: at, do: w.backUp})
	}

	restarts := l.restarts
	if w.restarts >= 0 {
		restarts = w.restarts
	}
	for i := range restarts {
		at := w.age * time.Duration(i+1) / time.Duration(restarts+1)
		events = append(events, event{at: at, do: l.restart, stopsLoad: true})
	}

	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	return append(events, event{at: w.age, do: w.endPeriod, stopsLoad: true})
}

// live runs the load until the deployment has its age. An event that takes long delays the next one.
func (w *world) live(l life) {
	w.begin()
	var running *runningLoad
	for _, e := range w.schedule(l) {
		if running == nil {
			running = startLoad(l.load)
		}
		select {
		case err := <-running.result:
			w.t.Fatalf("the load ended at the age of %v: %v", time.Since(w.began), err)
		case <-time.After(time.Until(w.began.Add(e.at))):
		}
		if e.stopsLoad {
			close(running.stop)
			require.NoError(w.t, <-running.result)
			running = nil
		}
		e.do()
	}
	w.printPeriods()
}

type runningLoad struct {
	stop   chan struct{}
	result chan error
}

func startLoad(load func(stop <-chan struct{}) error) *runningLoad {
	r := &runningLoad{stop: make(chan struct{}), result: make(chan error, 1)}
	go func() { r.result <- load(r.stop) }()
	return r
}

// atRate calls next at a fixed rate until stop is closed, and runs each call that it returns in a goroutine. So a slow
// call delays no other. atRate returns when all calls have ended, and stops early at the first error.
func atRate(ctx context.Context, stop <-chan struct{}, perSecond int, next func() (call func() error)) error {
	calls, ctx := errgroup.WithContext(ctx)
	ticker := time.NewTicker(time.Second / time.Duration(perSecond))
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			calls.Go(next())
		case <-stop:
			return calls.Wait()
		case <-ctx.Done():
			return cmp.Or(calls.Wait(), context.Cause(ctx))
		}
	}
}

// closedAfter returns a channel that is closed after a time.
func closedAfter(d time.Duration) <-chan struct{} {
	c := make(chan struct{})
	time.AfterFunc(d, func() { close(c) })
	return c
}

// entryBytes is the size of the entries of all programs but bulk.
const entryBytes = 200

// payload returns the data of entry n of a log. It cannot be compressed. size must be a multiple of 8.
func payload(log, n, size int) []byte {
	var rnd rand.PCG
	rnd.Seed(uint64(log), uint64(n))
	data := make([]byte, 0, size)
	for len(data) < size {
		data = binary.LittleEndian.AppendUint64(data, rnd.Uint64())
	}
	return data
}

func checkPayload(data []byte, log, n, size int) error {
	if !bytes.Equal(data, payload(log, n, size)) {
		return fmt.Errorf("entry %d of log %d is not what was appended: it has %d bytes, and begins with %.16x", n, log, len(data), data)
	}
	return nil
}

// readAndCheck reads a log from an LSN to its end, and returns the next LSN. Entry n must be payload(number, n, size).
func readAndCheck(ctx context.Context, log *wpd.Log, number, from, size int, opts ...wpd.ReadOption) (next int, err error) {
	next = from
	for e, err := range log.Read(ctx, wpd.From(wpd.LSN(from)), opts...) {
		if err != nil {
			return next, fmt.Errorf("read %s: %w", log.Name(), err)
		}
		if e.LSN != wpd.LSN(next) {
			return next, fmt.Errorf("read %s: got LSN %d, want %d", log.Name(), e.LSN, next)
		}
		if err := checkPayload(e.Data, number, next, size); err != nil {
			return next, err
		}
		next++
	}
	return next, nil
}
