package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/rpc"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// objectBytesMax is the largest object that ReadObject accepts, far above any that a node creates.
const objectBytesMax = 256 << 20

// Admin is the operator's client for a node. Errors are those of wal/api; every call may return ErrUnavailable. It is
// safe for concurrent use.
type Admin struct {
	pool hiddenPool

	once sync.Once
	err  error
}

// DialAdmin connects to a node as Dial does.
func DialAdmin(ctx context.Context, c Config) (*Admin, error) {
	p, err := dial(ctx, c, false)
	if err != nil {
		return nil, err
	}
	return &Admin{pool: p}, nil
}

// Close ends all calls. Idempotent.
func (a *Admin) Close() error {
	a.once.Do(func() { a.err = a.pool.close() })
	return a.err
}

// askAdmin makes a unary call of the admin service.
func askAdmin[Q, A any](ctx context.Context, a *Admin, k kind, q Q, f func(adminv1.AdminServiceClient, context.Context, Q, ...grpc.CallOption) (A, error)) (A, error) {
	return ask(ctx, poolOf(a.pool), k, q, func(c *conn) adminv1.AdminServiceClient { return c.admin }, f)
}

// Hello returns the identity of the node that answers.
func (a *Admin) Hello(ctx context.Context) (*logv1.HelloResponse, error) {
	return askLog(ctx, poolOf(a.pool), idempotent, &logv1.HelloRequest{}, logv1.LogServiceClient.Hello)
}

// Health asks whether the node serves. Errors: ErrUnavailable (it does not, or
// does not answer).
func (a *Admin) Health(ctx context.Context) error {
	_, err := poolOf(a.pool).once(ctx, idempotent, askHealth)
	return err
}

// Status returns the node's identity and state.
func (a *Admin) Status(ctx context.Context) (*adminv1.GetStatusResponse, error) {
	return askAdmin(ctx, a, idempotent, &adminv1.GetStatusRequest{}, adminv1.AdminServiceClient.GetStatus)
}

// GCStatus returns the state of garbage collection on the node. An older node answers for the whole cluster.
func (a *Admin) GCStatus(ctx context.Context) (m *adminv1.GetGCStatusResponse, err error) {
	_, err = poolOf(a.pool).once(rpc.WithFlag(ctx, rpc.MetadataThisNode), idempotent, func(ctx context.Context, c *conn, opts ...grpc.CallOption) (err error) {
		m, err = gcOf(c).GetGCStatus(ctx, &adminv1.GetGCStatusRequest{}, opts...)
		return err
	})
	return m, err
}

// Config returns every effective setting of the node.
func (a *Admin) Config(ctx context.Context) ([]*adminv1.Setting, error) {
	r, err := askAdmin(ctx, a, idempotent, &adminv1.GetConfigRequest{}, adminv1.AdminServiceClient.GetConfig)
	return r.GetSettings(), err
}

// SetLogLevel changes what the node logs (debug, info, warn, error), until it
// stops, and returns the level before. Errors: ErrInvalid.
func (a *Admin) SetLogLevel(ctx context.Context, level string) (previous string, err error) {
	r, err := askAdmin(ctx, a, nonIdempotent, &adminv1.SetLogLevelRequest{Level: level}, adminv1.AdminServiceClient.SetLogLevel)
	return r.GetPrevious(), err
}

// WatchStats yields the node's counters now and after each interval. The interval is 100 ms to an hour; 0 means a
// second. It stops when the loop or ctx ends, or after yielding an error: ErrUnavailable if the connection broke.
func (a *Admin) WatchStats(ctx context.Context, interval time.Duration) iter.Seq2[*adminv1.Stats, error] {
	q := &adminv1.WatchStatsRequest{IntervalMicros: uint64(max(interval.Microseconds(), 0))}
	return func(yield func(*adminv1.Stats, error) bool) {
		more, err := true, errRenewed
		for more && err == errRenewed {
			err = receive(ctx, a, q, adminv1.AdminServiceClient.WatchStats, func(m *adminv1.WatchStatsResponse) error {
				if more = yield(m.GetStats(), nil); !more {
					return io.EOF
				}
				return nil
			})
		}
		if more && err != nil {
			yield(nil, err)
		}
	}
}

// ReadObject returns an object of the node's bucket. Errors: ErrNotFound.
func (a *Admin) ReadObject(ctx context.Context, key string) ([]byte, error) {
	var b []byte
	var size uint64
	err := receive(ctx, a, &adminv1.ReadObjectRequest{Key: key}, adminv1.AdminServiceClient.ReadObject, func(m *adminv1.ReadObjectResponse) error {
		size = max(size, m.GetSize())
		if b = append(b, m.GetData()...); size > objectBytesMax || uint64(len(b)) > size {
			return protocolErrorf("%d bytes of an object of %d", len(b), size)
		}
		return nil
	})
	if err == nil && uint64(len(b)) != size {
		err = protocolErrorf("%d bytes of an object of %d", len(b), size)
	}
	if err != nil {
		return nil, fmt.Errorf("read object %s: %w", key, err)
	}
	return b, nil
}

// Verify reads the node's whole bucket, and returns the report, a JSON object. progress, if not nil, is called
// periodically.
func (a *Admin) Verify(ctx context.Context, progress func(objects, bytes uint64)) (report []byte, err error) {
	err = receive(ctx, a, &adminv1.VerifyRequest{}, adminv1.AdminServiceClient.Verify, func(m *adminv1.VerifyResponse) error {
		if p := m.GetProgress(); p != nil && progress != nil {
			progress(p.GetObjects(), p.GetBytes())
		}
		if r := m.GetReport(); r != nil {
			report = r
		}
		return nil
	})
	if err == nil && report == nil {
		err = protocolErrorf("it verified, and has no report")
	}
	if err != nil {
		return nil, err
	}
	return report, nil
}

// receive makes a server-streaming call, and passes each message to take. It stops when the stream ends or take returns
// an error. io.EOF from take stops it without an error.
func receive[Q, M any](ctx context.Context, a *Admin, q Q, call func(adminv1.AdminServiceClient, context.Context, Q, ...grpc.CallOption) (grpc.ServerStreamingClient[M], error), take func(*M) error) error {
	return receiveFrom(ctx, poolOf(a.pool), q, func(c *conn) adminv1.AdminServiceClient { return c.admin }, call, take)
}

// receiveFrom is receive, from any service of a node.
func receiveFrom[C, Q, M any](ctx context.Context, p *pool, q Q, of func(*conn) C, call func(C, context.Context, Q, ...grpc.CallOption) (grpc.ServerStreamingClient[M], error), take func(*M) error) error {
	// Do not pass the call options to a stream that may be abandoned: gRPC would write their results later, when it
	// notices, and nothing waits for that.
	_, err := p.once(ctx, idempotent, func(ctx context.Context, c *conn, _ ...grpc.CallOption) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		s, err := call(of(c), ctx, q)
		for err == nil {
			var m *M
			if m, err = s.Recv(); err == nil {
				err = take(m)
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
	return err
}
