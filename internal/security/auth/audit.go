package auth

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/wal/api"
)

// What a line takes of a caller's input, so that no request makes a long one.
const (
	auditTextMax = 512
	auditListMax = 64
)

// auditLine is a line of the audit log. docs/operations/tokens.md describes it.
type auditLine struct {
	Time       time.Time      `json:"time"`
	Who        string         `json:"who"`
	Credential string         `json:"credential"`
	Tokens     []string       `json:"tokens,omitempty"`
	Action     string         `json:"action"`
	Log        string         `json:"log,omitempty"`
	LogID      fragment.LogID `json:"log_id,omitempty"`
	Request    map[string]any `json:"request,omitempty"`
	Result     string         `json:"result"`
	Error      string         `json:"error,omitempty"`
	Peer       string         `json:"peer"`
	Forwarded  bool           `json:"forwarded,omitempty"`
}

func (c *Call) auditLocked(err error) {
	if c.a.audit == nil {
		return
	}
	line := auditLine{
		Who: c.who.name, Credential: c.who.kind, Action: c.action, Peer: c.peer, Forwarded: c.forwarded,
		Log: clip(c.target.name), LogID: c.target.id, Request: c.request, Result: "ok",
	}
	if c.link != nil {
		line.Credential = byLink
	}
	if c.target.prefix {
		line.Log += "*"
	}
	tokens := c.who.access.Load().tokens
	line.Tokens = tokens[:min(len(tokens), auditListMax)]
	if meta := c.a.metadata(); meta != nil && line.Log == "" && line.LogID != 0 {
		line.Log, _ = meta.LogName(line.LogID)
	}
	if err != nil {
		line.Result, line.Error = "failed", clip(err.Error())
	}
	if errors.Is(err, api.ErrNotAllowed) {
		line.Result = "denied"
	}
	c.a.audit.write(line)
}

// Denied records a call that the transport refused before it could begin, for example for
// its certificate.
func (a *Authorizer) Denied(action, peer string, err error) {
	if a != nil {
		a.metrics.failures.WithLabelValues(byNothing).Inc()
		a.audit.write(auditLine{Who: unknown.name, Credential: unknown.kind, Action: action, Peer: peer, Result: "denied", Error: clip(err.Error())})
	}
}

// Audit makes the audit log get this call whatever its rule, with a field in its request. It is
// for a call that is administrative only in some cases, such as an append that closes the log.
func (c *Call) Audit(field string, value any) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.request == nil {
		c.request = make(map[string]any)
	}
	if text, ok := value.(string); ok {
		value = clip(text)
	}
	c.request[field], c.audited = value, true
}

// note keeps an administrative request for the audit log.
func (c *Call) note(m protoreflect.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.request = auditFields(m)
	if name, ok := c.request["log_name"].(string); ok {
		c.target.name = name
	}
}

// auditFields leaves out all fields of bytes: payloads and hashes.
func auditFields(m protoreflect.Message) map[string]any {
	fields := make(map[string]any)
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Kind() == protoreflect.BytesKind, f.IsMap():
		case f.IsList():
			list := make([]any, min(v.List().Len(), auditListMax))
			for i := range list {
				list[i] = auditValue(v.List().Get(i))
			}
			fields[f.TextName()] = list
		default:
			fields[f.TextName()] = auditValue(v)
		}
		return true
	})
	return fields
}

func auditValue(v protoreflect.Value) any {
	switch x := v.Interface().(type) {
	case string:
		return clip(x)
	case float32, float64:
		return fmt.Sprint(x) // JSON has no NaN
	case protoreflect.Message:
		return auditFields(x)
	default:
		return x
	}
}

func clip(s string) string {
	s = secret.Redact(s[:min(len(s), 2*auditTextMax)])
	if len(s) > auditTextMax {
		return s[:auditTextMax] + "…"
	}
	return s
}

// auditLog appends lines to a file. The methods of a nil one do nothing.
type auditLog struct {
	path     string
	logger   *slog.Logger
	failures telemetry.LogLimiter

	mu   sync.Mutex
	file *os.File
	torn bool // the last write stopped in the middle of a line
}

func openAuditFile(path string) (*os.File, error) {
	return localdisk.InheritOwnerOfFile(os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600))
}

func openAuditLog(path string, logger *slog.Logger) (*auditLog, error) {
	f, err := openAuditFile(path)
	if err != nil {
		return nil, fmt.Errorf("audit log: %w", err)
	}
	return &auditLog{path: path, logger: logger, file: f}, nil
}

// write does not fail the call: an admin must be able to revoke a token while the disk is full.
func (l *auditLog) write(line auditLine) {
	if l == nil {
		return
	}
	line.Time = time.Now().UTC()
	b, err := json.Marshal(line)
	if err == nil {
		err = l.append(append(b, '\n'))
	}
	l.report(err, "line", string(b))
}

func (l *auditLog) append(b []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.torn {
		b = append([]byte{'\n'}, b...)
	}
	n, err := l.file.Write(b)
	if n > 0 {
		l.torn = b[n-1] != '\n'
	}
	return err
}

func (l *auditLog) report(err error, attrs ...any) {
	if err == nil {
		return
	}
	if skipped, ok := l.failures.Allow(); ok {
		l.logger.Error("cannot write the audit log", append(attrs, "err", err, "not_logged_since", skipped)...)
	}
}

// reopenIfMoved begins a new file after a tool such as logrotate has renamed the old one.
func (l *auditLog) reopenIfMoved() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	have, errHave := l.file.Stat()
	want, errWant := os.Stat(l.path)
	if errHave == nil && errWant == nil && os.SameFile(have, want) {
		return
	}
	f, err := openAuditFile(l.path)
	if err == nil {
		err = l.file.Close()
		l.file, l.torn = f, false
	}
	l.report(err)
}

func (l *auditLog) close() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.file.Close()
}
