package raftlog

import (
	"context"
	"io"
	"log"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/wpd-io/wpd/internal/telemetry"
)

// Logger adapts slog for Raft. It logs each message one level lower than Raft gives it: for
// example, Raft warns of every election, which is routine for wpd. A recently repeated warning
// becomes a debug message, because a dead peer would otherwise fill the log.
type Logger struct {
	out    *slog.Logger
	name   string
	args   []any
	recent *recentWarnings
}

// recentWarnings remembers when each warning was last logged.
type recentWarnings struct {
	mu   sync.Mutex
	last map[string]time.Time
}

const (
	warnEvery = 10 * time.Second // the least time between repeats of one warning
	warnsMax  = 256              // far more than Raft's distinct warnings
)

// repeated reports whether a warning was logged within warnEvery. If not, it records the
// warning as logged now.
func (g *recentWarnings) repeated(msg string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if at, ok := g.last[msg]; ok && now.Sub(at) < warnEvery {
		return true
	}
	if len(g.last) >= warnsMax {
		clear(g.last)
	}
	g.last[msg] = now
	return false
}

var _ hclog.Logger = (*Logger)(nil)

// New returns a logger for raft that writes to l.
func New(l *slog.Logger) *Logger {
	return &Logger{out: l, name: "raft", recent: &recentWarnings{last: make(map[string]time.Time)}}
}

func slogLevel(l hclog.Level) slog.Level {
	switch l {
	case hclog.Error:
		return slog.LevelWarn
	case hclog.Warn:
		return slog.LevelInfo
	case hclog.Info:
		return slog.LevelDebug
	}
	return slog.LevelDebug - 4
}

// Log implements hclog.Logger.
func (l *Logger) Log(level hclog.Level, msg string, args ...any) {
	at := slogLevel(level)
	if level == hclog.Off || !l.out.Enabled(context.Background(), at) {
		return
	}
	if at >= slog.LevelWarn && l.recent.repeated(l.name+msg) {
		at = slog.LevelDebug
	}
	l.out.Log(context.Background(), at, l.name+": "+msg, args...)
}

// Trace, Debug, Info, Warn and Error implement hclog.Logger.
func (l *Logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *Logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *Logger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *Logger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *Logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *Logger) enabled(level hclog.Level) bool {
	return l.out.Enabled(context.Background(), slogLevel(level))
}

// IsTrace, IsDebug, IsInfo, IsWarn and IsError implement hclog.Logger.
func (l *Logger) IsTrace() bool { return l.enabled(hclog.Trace) }
func (l *Logger) IsDebug() bool { return l.enabled(hclog.Debug) }
func (l *Logger) IsInfo() bool  { return l.enabled(hclog.Info) }
func (l *Logger) IsWarn() bool  { return l.enabled(hclog.Warn) }
func (l *Logger) IsError() bool { return l.enabled(hclog.Error) }

// ImpliedArgs implements hclog.Logger.
func (l *Logger) ImpliedArgs() []any { return l.args }

// With implements hclog.Logger.
func (l *Logger) With(args ...any) hclog.Logger {
	return &Logger{out: l.out.With(args...), name: l.name, args: append(l.args[:len(l.args):len(l.args)], args...), recent: l.recent}
}

// Name implements hclog.Logger.
func (l *Logger) Name() string { return l.name }

// Named implements hclog.Logger.
func (l *Logger) Named(name string) hclog.Logger {
	return &Logger{out: l.out, name: l.name + "." + name, args: l.args, recent: l.recent}
}

// ResetNamed implements hclog.Logger.
func (l *Logger) ResetNamed(name string) hclog.Logger {
	return &Logger{out: l.out, name: name, args: l.args, recent: l.recent}
}

// SetLevel implements hclog.Logger. It does nothing, because the slog.Handler sets the level.
func (l *Logger) SetLevel(hclog.Level) {}

// GetLevel implements hclog.Logger.
func (l *Logger) GetLevel() hclog.Level {
	for _, level := range []hclog.Level{hclog.Trace, hclog.Debug, hclog.Info, hclog.Warn, hclog.Error} {
		if l.enabled(level) {
			return level
		}
	}
	return hclog.Off
}

// StandardLogger implements hclog.Logger.
func (l *Logger) StandardLogger(opts *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(opts), "", 0)
}

// StandardWriter implements hclog.Logger.
func (l *Logger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return lineWriter{l}
}

// lineWriter logs each write as one message.
type lineWriter struct{ l *Logger }

func (w lineWriter) Write(b []byte) (int, error) {
	w.l.Info(string(b))
	return len(b), nil
}

// Memberlist returns a logger for memberlist, whose lines begin with a level.
func Memberlist(out *slog.Logger) *log.Logger {
	l := New(out)
	l.name = "gossip"
	return log.New(&memberlistWriter{l: l}, "", 0)
}

// memberlistWriter logs memberlist's lines. It passes at most one warning or error per second,
// because any remote host can cause them.
type memberlistWriter struct {
	l     *Logger
	limit telemetry.LogLimiter
}

var memberlistLevels = map[string]hclog.Level{
	"[DEBUG]": hclog.Debug, "[INFO]": hclog.Info, "[WARN]": hclog.Warn, "[ERR]": hclog.Error, "[ERROR]": hclog.Error,
}

func (w *memberlistWriter) Write(b []byte) (int, error) {
	line := strings.TrimSpace(string(b))
	level := hclog.Info
	word, rest, _ := strings.Cut(line, " ")
	if x, ok := memberlistLevels[word]; ok {
		level, line = x, strings.TrimPrefix(rest, "memberlist: ")
	}
	if level >= hclog.Warn {
		if _, ok := w.limit.Allow(); !ok {
			return len(b), nil
		}
	}
	w.l.Log(level, line)
	return len(b), nil
}
