package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/frontend/httpapi"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

const (
	bodyBytesMax   = 2 << 20  // the largest gRPC request, in base64
	bodiesBytesMax = 64 << 20 // of all requests in progress
	unaryTimeout   = 30 * time.Second
	writeTimeout   = time.Minute
	heartbeatEvery = 5 * time.Second
)

type methodKind int

const (
	unary methodKind = iota + 1
	streaming
)

const (
	getLog   = "wpd.log.v1.LogService/GetLog"
	getUsage = "wpd.admin.v1.GCService/GetUsage"
)

// methods are the gRPC methods that the page may call directly. It reaches those in previewers only through confirmCall.
var methods = map[string]methodKind{
	getLog:                                unary,
	"wpd.log.v1.LogService/CreateLog":     unary,
	"wpd.log.v1.LogService/ListLogs":      unary,
	"wpd.log.v1.LogService/GetTail":       unary,
	"wpd.log.v1.LogService/ListProducers": unary,

	"wpd.log.v1.TopicService/GetTopic":      unary,
	"wpd.log.v1.TopicForkService/ForkTopic": unary,

	"wpd.log.v1.EntryService/AppendEntries":  unary,
	"wpd.log.v1.EntryService/ReadEntries":    streaming,
	"wpd.log.v1.FilterService/FilterEntries": streaming,

	"wpd.log.v1.CursorService/ListCursors": unary,
	"wpd.log.v1.CursorService/GetCursor":   unary,

	"wpd.log.v1.SubscriptionService/ListSubscriptions": unary,
	"wpd.log.v1.SubscriptionService/GetSubscription":   unary,
	"wpd.log.v1.SubscriptionService/SkipEntry":         unary,

	"wpd.log.v1.GroupService/GetGroup":   unary,
	"wpd.log.v1.GroupService/ResetGroup": unary,

	"wpd.log.v1.TransactionService/ListTransactions": unary,
	"wpd.log.v1.TransactionService/GetTransaction":   unary,

	"wpd.log.v1.ForkService/ForkLog": unary,

	"wpd.log.v1.TrashService/GetTrashWindow": unary,
	"wpd.log.v1.TrashService/ListTrash":      unary,
	"wpd.log.v1.TrashService/RestoreTrash":   unary,
	"wpd.log.v1.TrashService/PurgeTrash":     unary,

	"wpd.admin.v1.AdminService/GetStatus":        unary,
	"wpd.admin.v1.ClusterService/GetCluster":     unary,
	"wpd.admin.v1.ClusterService/ListNodes":      unary,
	"wpd.admin.v1.ClusterService/MoveLog":        unary,
	"wpd.admin.v1.ClusterService/DrainNode":      streaming,
	"wpd.admin.v1.ClusterService/FillNode":       unary,
	"wpd.admin.v1.ClusterService/TransferLeader": unary,

	"wpd.admin.v1.GCService/GetGCStatus": unary,
	"wpd.admin.v1.GCService/SetGCPaused": unary,
	"wpd.admin.v1.GCService/StartGC":     unary,
}

// message is a protobuf message within a JSON value.
type message struct{ proto.Message }

func (m message) MarshalJSON() ([]byte, error) {
	return protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(m.Message)
}

// serveRPC runs a gRPC method with JSON messages.
func (c *console) serveRPC(w http.ResponseWriter, r *http.Request, method string) {
	ctx := r.Context()
	if err := c.Node.Ready(ctx); err != nil {
		c.fail(w, r, err)
		return
	}
	hold := c.bodies.Hold(nil)
	defer hold.Release()
	call := logcall.LocalRPC{Method: method, Credentials: auth.CredentialsOf(r)}
	received := make(chan struct{})
	call.Receive = func(m proto.Message) error {
		size := r.ContentLength
		if size < 0 || size > bodyBytesMax {
			size = bodyBytesMax
		}
		if !hold.TryTake(int(size)) {
			return &api.BusyError{What: "the console has too many large requests in progress", RetryAfter: time.Second}
		}
		defer close(received)
		defer adaptRead(m)
		return readBody(w, r, bodyBytesMax, func(body []byte) error { return protojson.Unmarshal(body, m) })
	}
	if methods[method] == streaming {
		c.serveStream(ctx, w, call, received)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, unaryTimeout)
	defer cancel()
	var body []byte
	call.Send = func(_ context.Context, m proto.Message) (err error) {
		body, err = message{m}.MarshalJSON()
		return err
	}
	if e := c.Node.Invoke(ctx, call); e != nil {
		writeError(w, e)
		return
	}
	writeJSON(w, http.StatusOK, body)
}

// adaptRead keeps a request from failing at what the console can show: any range of a log, because it
// builds no table, and a large value as one row. The trash is also shown without a leader, which the page reports.
func adaptRead(m proto.Message) {
	switch m := m.(type) {
	case *logv1.ReadEntriesRequest:
		m.Strict = new(false)
		m.LargeValues = true
	case *logv1.FilterEntriesRequest:
		m.Strict = new(false)
	case *logv1.ListTrashRequest:
		m.AllowStale = true
	}
}

// serveStream answers with a line of JSON for each response, {} as a heartbeat, and a last line
// that tells the outcome. An error before the first line is an ordinary HTTP error. Heartbeats
// begin once received is closed, because a response ends the reading of the request.
func (c *console) serveStream(ctx context.Context, w http.ResponseWriter, call logcall.LocalRPC, received <-chan struct{}) {
	out := &lineWriter{w: w, lock: make(chan struct{}, 1)}
	call.Send = func(ctx context.Context, m proto.Message) error {
		body, err := message{m}.MarshalJSON()
		if err != nil {
			return err
		}
		return out.write(ctx, field("result", body))
	}
	beating, stop := context.WithCancel(ctx)
	var heartbeats sync.WaitGroup
	heartbeats.Go(func() {
		select {
		case <-received:
		case <-beating.Done():
		}
		for retry.Sleep(beating, heartbeatEvery) == nil {
			if out.write(beating, []byte("{}")) != nil {
				return
			}
		}
	})
	e := c.Node.Invoke(ctx, call)
	stop()
	heartbeats.Wait()
	last := []byte(`{"end":true}`)
	if e != nil {
		if !out.begun {
			writeError(w, e)
			return
		}
		last = errorJSON(e)
	}
	_ = out.write(ctx, last) // fails only if the page has left
}

// lineWriter writes newline-delimited JSON. Safe for concurrent use.
type lineWriter struct {
	w     http.ResponseWriter
	lock  chan struct{} // no mutex: waiting for one would stop the fake time of tests
	begun bool
	err   error // of a write; nothing can follow a part of a line
}

// write sends a line at once. If the page does not read, it gives up soon after ctx ends.
func (l *lineWriter) write(ctx context.Context, line []byte) error {
	l.lock <- struct{}{}
	defer func() { <-l.lock }()
	if l.err != nil {
		return l.err
	}
	if !l.begun {
		l.begun = true
		l.w.Header().Set("Content-Type", "application/x-ndjson")
		l.w.Header().Set("X-Accel-Buffering", "no") // for nginx
	}
	rc := http.NewResponseController(l.w)
	if err := rc.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	shortened := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(shortened)
		_ = rc.SetWriteDeadline(time.Now().Add(time.Second)) // fails only if the connection is closed
	})
	_, err := l.w.Write(append(line, '\n'))
	if err == nil {
		err = rc.Flush()
	}
	if !stop() {
		<-shortened
	}
	if err != nil {
		l.err = fmt.Errorf("%w: %w", context.Canceled, err) // the page has left; that is no fault of the node
	}
	return l.err
}

// readBody reads a request's body and passes it to decode.
func readBody(w http.ResponseWriter, r *http.Request, most int64, decode func([]byte) error) error {
	if r.ContentLength > most {
		return &api.LimitError{What: "bytes of a request", Limit: uint64(most), Value: uint64(r.ContentLength)}
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, most))
	if errs.Has[*http.MaxBytesError](err) {
		return &api.LimitError{What: "bytes of a request", Limit: uint64(most), Value: uint64(most + 1)}
	}
	if err == nil {
		err = decode(body)
	}
	if err != nil {
		return fmt.Errorf("%w: the request: %.300s", api.ErrInvalid, err)
	}
	return nil
}

// field returns the JSON object with one member.
func field(name string, value json.RawMessage) []byte {
	return slices.Concat([]byte(`{"`+name+`":`), value, []byte("}"))
}

func errorJSON(e *logv1.Error) []byte {
	body, err := protojson.Marshal(e)
	if err != nil {
		body = []byte(`{"message":"an error that cannot be encoded"}`)
	}
	return field("error", body)
}

func writeError(w http.ResponseWriter, e *logv1.Error) {
	code := http.StatusInternalServerError
	if e.GetReason() != logv1.ErrorReason_ERROR_REASON_UNSPECIFIED {
		// The reasons that the HTTP API does not know are all about the state of a log.
		code = cmp.Or(httpapi.StatusOf(rpc.FromError(e)), http.StatusConflict)
	}
	if code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Bearer realm="wpd"`)
	}
	writeJSON(w, code, errorJSON(e))
}

func writeJSON(w http.ResponseWriter, code int, body []byte) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(body) // fails only if the page has left
}
