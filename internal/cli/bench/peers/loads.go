package main

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// window is how many appends a pipelined round has in flight.
const window = 8192

var payload = func() []byte {
	b := make([]byte, entryBytes)
	rand.Read(b)
	return b
}()

// appender appends the payload, and waits until it is durable.
type appender func(context.Context) error

// pipeline starts an append of the payload, and returns what waits for it.
type pipeline func(context.Context) (wait appender)

// oneAtATime runs the appenders concurrently. Each waits for one append before it starts the next.
func oneAtATime(appenders ...appender) load {
	return func(ctx context.Context, length time.Duration) (sample, error) {
		var wg sync.WaitGroup
		latencies, errs := make([][]time.Duration, len(appenders)), make([]error, len(appenders))
		start := time.Now()
		for i, a := range appenders {
			wg.Go(func() {
				for more := true; more && errs[i] == nil; more = time.Since(start) < length {
					began := time.Now()
					errs[i] = errors.Join(a(ctx), ctx.Err())
					latencies[i] = append(latencies[i], time.Since(began))
				}
			})
		}
		wg.Wait()
		s := sample{took: time.Since(start)}
		for _, l := range latencies {
			s.latencies = append(s.latencies, l...)
		}
		s.count = len(s.latencies)
		return s, errors.Join(errs...)
	}
}

// pipelined keeps a window of appends in flight. The round ends with the last acknowledgement.
func pipelined(start pipeline) load {
	return func(ctx context.Context, length time.Duration) (s sample, err error) {
		began := time.Now()
		waits := make([]appender, window)
		for !roundOver(s.count, began, length) {
			slot := &waits[s.count%window]
			if *slot != nil {
				if err := (*slot)(ctx); err != nil {
					return s, err
				}
			}
			*slot = start(ctx)
			s.count++
		}
		for _, wait := range waits[:min(s.count, window)] {
			if err := wait(ctx); err != nil {
				return s, err
			}
		}
		s.took = time.Since(began)
		return s, nil
	}
}

// roundOver reports whether a pipelined round ends after count appends. It reads the clock only for some of them.
func roundOver(count int, began time.Time, length time.Duration) bool {
	return count > 0 && count%64 == 0 && time.Since(began) >= length
}

// plainFile appends to a file, with an fdatasync for each entry.
func (t *trial) plainFile() (appender, error) {
	f, err := os.OpenFile(filepath.Join(t.dir, "plain"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	t.atEnd(f.Close)
	return func(context.Context) error {
		if _, err := f.Write(payload); err != nil {
			return err
		}
		return unix.Fdatasync(int(f.Fd()))
	}, nil
}
