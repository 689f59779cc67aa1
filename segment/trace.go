package segment

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// createObserver is a Waiter that wants to know the times of its fragment's create, for a
// trace. Created is called at most once, without a lock, and must not block.
type createObserver interface {
	Created(key string, bytes int, start, end time.Time, err error)
}

func (f *filling) observe(w Waiter) {
	if o, ok := w.(createObserver); ok {
		f.observers = append(f.observers, o)
	}
}

// traceCreate logs, at level debug, which LSNs of which logs an object holds, so that an append can be traced to its
// object. It also calls the fragment's observers.
func (w *Writer) traceCreate(key string, f *filling, took time.Duration, err error) {
	if len(f.observers) > 0 {
		end := time.Now()
		for _, o := range f.observers {
			o.Created(key, f.frozen.Size, end.Add(-took), end, err)
		}
	}
	log := w.opts.Logger
	if !log.Enabled(context.Background(), slog.LevelDebug) {
		return
	}
	log.Debug("create", "object", key, "bytes", f.frozen.Size, "took", took, "err", err, "holds", holdings(f.frozen.Directory.Slices))
}

// holdingsMax bounds the slices that one log line lists.
const holdingsMax = 256

func holdings(slices []fragment.Slice) string {
	var b strings.Builder
	for i, s := range slices {
		if i == holdingsMax {
			fmt.Fprintf(&b, " and %d more", len(slices)-i)
			break
		}
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "log %d [%d, %d)", s.Log, s.First, s.End())
	}
	return b.String()
}
