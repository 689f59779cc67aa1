// Package memlimit keeps what no budget bounds within a node's memory limit: the state of producers and
// groups, large atomic appends, compressors, and large Kafka batches. It measures the memory in use instead
// of adding up estimates, so the metadata and everything else count too.
//
// Only what is new asks for admission. What is stored is loaded in any case, or a restart could not serve it.
//
// The limit belongs to the process. Only a program that is nothing but a node sets it, because
// the heap of an embedded node is that of its host.
package memlimit

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/wal/api"
)

// Limit is the limit of a process. Its functions must not block.
type Limit struct {
	Total    int64        // memory_limit
	InUseMax int64        // the part of Total that may be in use; positive
	Logs     int64        // the part of Total for the metadata of logs, which package logbudget enforces; 0: any
	InUse    func() int64 // bytes, without garbage
	Refused  func()       // is called after each refusal; may be nil
}

var (
	current  atomic.Pointer[Limit]
	refusals atomic.Uint64
	warnings atomic.Pointer[warner]
)

type warner struct {
	log       *slog.Logger
	sometimes rate.Sometimes
}

// LogTo makes Admit log a refusal, at most once a minute. With nil it logs none.
func LogTo(l *slog.Logger) {
	warnings.Store(&warner{log: l, sometimes: rate.Sometimes{Interval: time.Minute}})
}

// Set replaces the limit. With nil there is none.
func Set(l *Limit) { current.Store(l) }

// ForLogs returns Logs and Total; 0 without a limit.
func ForLogs() (bytes, total int64) {
	if l := current.Load(); l != nil {
		return l.Logs, l.Total
	}
	return 0, 0
}

// Admit returns an *api.BusyError unless the memory has room for so many more bytes. what names the
// new thing, such as "new producer". The error is temporary, because the buffers of a busy node count too.
func Admit(what string, bytes int64) error {
	why := lack(bytes)
	if why == "" {
		return nil
	}
	total := refusals.Add(1)
	if w := warnings.Load(); w != nil && w.log != nil {
		w.sometimes.Do(func() { w.log.Warn("the memory is full", "refused", what, "why", why, "refusals_since_start", total) })
	}
	return &api.BusyError{What: fmt.Sprintf("the node has no memory for a %s: %s", what, why), RetryAfter: time.Second}
}

// HasRoom is Admit for a caller that can do without the memory, so it counts no refusal.
func HasRoom(bytes int64) bool { return lack(bytes) == "" }

// lack says how full the memory is, or returns "" if it has room for so many more bytes.
func lack(bytes int64) string {
	l := current.Load()
	if l == nil {
		return ""
	}
	inUse := l.InUse()
	if inUse+bytes < l.InUseMax {
		return ""
	}
	if l.Refused != nil {
		l.Refused()
	}
	return l.describe(inUse)
}

// Refusals counts the errors of Admit. Used may miss them, because it changes with each garbage collection.
func Refusals() uint64 { return refusals.Load() }

// Used returns the memory in use as a share of what may be in use; 0 without a limit.
func Used() float64 {
	l := current.Load()
	if l == nil {
		return 0
	}
	return float64(l.InUse()) / float64(l.InUseMax)
}

// Shortage says how full the memory is if Admit refuses everything. Otherwise it returns "".
func Shortage() string {
	l := current.Load()
	if l == nil {
		return ""
	}
	inUse := l.InUse()
	if inUse < l.InUseMax {
		return ""
	}
	return l.describe(inUse)
}

func (l *Limit) describe(inUse int64) string {
	return fmt.Sprintf("%d MiB are in use, and a memory_limit of %d MiB allows %d MiB", inUse>>20, l.Total>>20, l.InUseMax>>20)
}
