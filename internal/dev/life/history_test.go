package life

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// history is what has happened in a life, for the report of a failure. It is safe for concurrent use.
type history struct {
	began time.Time

	mu       sync.Mutex // guards what follows
	lines    []string
	warnings map[string]bool
}

func (h *history) logf(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	text := strings.ReplaceAll(strings.TrimSpace(fmt.Sprintf(format, args...)), "\n", "\n           ")
	h.lines = append(h.lines, fmt.Sprintf("%7.2fs %s", time.Since(h.began).Seconds(), text))
}

// Write takes a line of the node's log. A line that the node repeats is noted once.
func (h *history) Write(p []byte) (int, error) {
	_, line, _ := strings.Cut(string(p), " ") // without the time
	h.mu.Lock()
	known := h.warnings[line]
	h.warnings[line] = true
	h.mu.Unlock()
	if !known {
		h.logf("  node: %.500s", line)
	}
	return len(p), nil
}

func (h *history) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.Join(h.lines, "\n")
}

// note counts something for the summary, once for each seed.
func (l *life) note(what string) { l.occurred[what] = true }

// errorf fails the seed, and lets it go on. The summary groups failures by kind, so that names nothing of the seed.
func (l *life) errorf(kind, format string, args ...any) {
	if _, known := l.failures[kind]; !known {
		l.failures[kind] = fmt.Sprintf(format, args...)
		l.logf("FAILED: %s: %s", kind, l.failures[kind])
	}
}

// fatalf fails the seed, and ends it.
func (l *life) fatalf(kind, format string, args ...any) {
	l.errorf(kind, format, args...)
	l.t.FailNow()
}

// must ends the seed if a step has failed for which no damage is an excuse.
func (l *life) must(err error) {
	if err != nil {
		l.fatalf("an error in: "+l.doing, "%v", err)
	}
}

// report prints the failures and the history. The history of a seed that passes is printed only if it runs alone.
func (l *life) report() {
	told := strings.ReplaceAll(l.history.String(), l.dir, "")
	if len(l.failures) == 0 {
		if len(seeds()) == 1 {
			l.t.Log("\n" + told)
		}
		return
	}
	var failures strings.Builder
	for _, kind := range slices.Sorted(maps.Keys(l.failures)) {
		fmt.Fprintf(&failures, "%s: %s\n", kind, l.failures[kind])
	}
	l.t.Errorf("run it again with: go test ./internal/dev/life -run TestLife -seed %d -damage=%t\n%s\n%s",
		l.seed, *damageFlag, failures.String(), told)
}
