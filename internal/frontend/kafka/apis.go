package kafka

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// A handler has the state of a family of APIs, and lists them. Each API also needs a rule
// "kafka/NAME" in internal/security/auth/rules_kafka.go, and a row in layouts.
type handler interface {
	apis() []*endpoint
}

// register fills the table of APIs.
func (s *Server) register(handlers ...handler) {
	all := append(absentAPIs(),
		handle(0, 4, s.apiVersions),
		handle(0, 1, saslHandshake),
		handle(0, 2, saslAuthenticate),
	)
	for _, h := range handlers {
		all = append(all, h.apis()...)
	}
	s.endpoints = make(map[int16]*endpoint, len(all))
	for _, e := range all {
		s.endpoints[e.key] = e
	}
}

// endpoint is one API, with the versions that are served.
type endpoint struct {
	key, min, max int16
	name, action  string // the action is the name of its rule
	layout        []field
	metrics       endpointMetrics

	// start, if set, runs in the connection's reader, while earlier requests are unanswered.
	// It reads the request's body, and returns the function that waits for the response.
	start func(*incoming) (answer, error)
	// begin, if set, is like start, for a request that was decoded.
	begin func(context.Context, *request, kmsg.Request) answer
	// serve runs once all earlier requests of the connection are answered.
	serve func(context.Context, *request, kmsg.Request) (kmsg.Response, error)
}

// answer returns a request's response, or nil if the client expects none.
type answer func(context.Context) (kmsg.Response, error)

// handle makes the endpoint of a handler's method h. That may wait for long: its context ends when
// the client goes, its token ends, or the server closes. The server sets the response's version.
// An error closes the connection, so h reports what a client can handle in its response.
func handle[Req kmsg.Request, Resp kmsg.Response](oldest, newest int16, h func(context.Context, *request, Req) (Resp, error)) *endpoint {
	var req Req
	e := newEndpoint(req.Key(), oldest, newest)
	e.layout = layoutOf(kmsg.Key(e.key))
	e.serve = func(ctx context.Context, r *request, req kmsg.Request) (kmsg.Response, error) {
		return h(ctx, r, req.(Req))
	}
	return e
}

// overlap is handle for a method that only begins its work, so that the next request can be read.
func overlap[Req kmsg.Request](oldest, newest int16, h func(context.Context, *request, Req) answer) *endpoint {
	var req Req
	e := newEndpoint(req.Key(), oldest, newest)
	e.layout = layoutOf(kmsg.Key(e.key))
	e.begin = func(ctx context.Context, r *request, req kmsg.Request) answer { return h(ctx, r, req.(Req)) }
	return e
}

func newEndpoint(key, oldest, newest int16) *endpoint {
	name := kmsg.NameForKey(key)
	return &endpoint{key: key, min: oldest, max: newest, name: name, action: "kafka/" + name}
}

// request is what a handler knows of a request besides its body.
type request struct {
	conn     *conn
	endpoint *endpoint
	clientID string
	// call has the caller's permissions. A denial by it goes to the audit log.
	call *auth.Call
	// missing has the topics that noteMissing did not find, with the error of each.
	missing map[string]error

	frame, decoded listenerbudget.Hold
	// response is for a handler that takes memory before it builds a large response.
	response      listenerbudget.Hold
	responseBytes int      // about; 0: unknown
	buffers       [][]byte // in the response; recycled once that is encoded
}

// peer returns the client's address, as HOST:PORT.
func (r *request) peer() string { return r.conn.peer }

// warn is Server.warn.
func (r *request) warn(msg string, attrs ...any) { r.conn.server.warn(msg, attrs...) }

// audited runs one item of an administrative request, such as the deletion of one topic, and
// gives it a line in the audit log. f checks the permission with its own call.
func (r *request) audited(field, name string, f func(*auth.Call) error) error {
	call, err := r.call.Item(), r.call.Valid()
	call.Audit(field, name)
	if err == nil {
		err = f(call)
	}
	call.End(err)
	return err
}

func (s *Server) apiVersions(_ context.Context, r *request, req *kmsg.ApiVersionsRequest) (*kmsg.ApiVersionsResponse, error) {
	r.conn.mirror.Store(req.ClientSoftwareName == largevalue.MirrorSoftware)
	resp := kmsg.NewPtrApiVersionsResponse()
	for _, key := range slices.Sorted(maps.Keys(s.endpoints)) {
		e := s.endpoints[key]
		resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MinVersion: e.min, MaxVersion: e.max})
	}
	announceTransactions(resp)
	return resp, nil
}

// olderVersions answers an ApiVersions request that is too new. It is sent in version 0.
func olderVersions(e *endpoint) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.ErrorCode = kerr.UnsupportedVersion.Code
	resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: e.key, MinVersion: e.min, MaxVersion: e.max}}
	return resp
}
