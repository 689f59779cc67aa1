package console

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/logcall"
)

// limitsOf returns the bounds of a "console/" call.
func limitsOf(name string) (requestBytes int64, timeout time.Duration) {
	switch name {
	case topicRecords:
		return recordsBodyBytesMax, unaryTimeout
	case previewCall, confirmCall:
		return changeBodyBytesMax, previewTimeout + unaryTimeout
	}
	return 4 << 10, unaryTimeout
}

// caller is the client that makes one of the console's own calls.
type caller struct {
	*auth.Call  // nil: nothing is checked
	credentials auth.Credentials
}

// ownCall is a "console/" call. decode fills in its request.
type ownCall func(ctx context.Context, who caller, decode func(any) error) (any, error)

func handle[Q, A any](f func(context.Context, caller, Q) (A, error)) ownCall {
	return func(ctx context.Context, who caller, decode func(any) error) (any, error) {
		var q Q
		if err := decode(&q); err != nil {
			return nil, err
		}
		return f(ctx, who, q)
	}
}

func (c *console) serveOwn(w http.ResponseWriter, r *http.Request, name string, own ownCall) {
	most, timeout := limitsOf(name)
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	who := caller{credentials: auth.CredentialsOf(r)}
	err := c.Node.Ready(ctx)
	if err == nil {
		who.Call, err = c.Auth.Begin(ctx, name, who.credentials)
		defer func() { who.End(err) }()
	}
	var answer any
	if err == nil {
		answer, err = own(ctx, who, func(q any) error {
			return readBody(w, r, most, func(body []byte) error {
				d := json.NewDecoder(bytes.NewReader(body))
				d.DisallowUnknownFields()
				return d.Decode(q)
			})
		})
	}
	var body []byte
	if err == nil {
		body, err = json.Marshal(answer)
	}
	if err != nil {
		c.fail(w, r, err)
		return
	}
	writeJSON(w, http.StatusOK, body)
}

// invoke calls a gRPC method as the caller, and returns its last response.
func invoke[A proto.Message](ctx context.Context, n Node, who caller, method string, request proto.Message) (last A, _ error) {
	e := n.Invoke(ctx, logcall.LocalRPC{
		Method: method, Credentials: who.credentials,
		Receive: func(m proto.Message) error {
			proto.Merge(m, request)
			return nil
		},
		Send: func(_ context.Context, m proto.Message) error {
			last = m.(A)
			return nil
		},
	})
	if e != nil {
		return last, rpcError{e}
	}
	return last, nil
}

type logRequest struct {
	Log string `json:"log"`
}

type identity struct {
	auth.Caller
	Self
}

func (c *console) whoAmI(_ context.Context, who caller, q logRequest) (identity, error) {
	return identity{who.Describe(q.Log), c.Node.Self()}, nil
}
