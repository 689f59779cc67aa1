package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Service is the log service of a cluster, reached over the network. It implements logservice.Service, and is
// safe for concurrent use. In addition to the errors listed there, every call may return ErrUnavailable if no node
// answers after several attempts. A call that changes something may return ErrUncertain if the connection broke after
// it was sent.
type Service struct {
	pool   *pool
	signer atomic.Pointer[linkSigner] // of the last link; nil: none

	once sync.Once
	err  error
}

var (
	_ logservice.Service = (*Service)(nil)
	_ logservice.Remote  = (*stream)(nil)
	_ logservice.Remote  = (*filterStream)(nil)
)

// Dial connects to a cluster and learns its identity, as long as ctx allows. Errors: ErrInvalid (an address, or a node that is too old);
// ErrUnavailable (no node answers; the text gives the reason for each address); *WrongClusterError.
func Dial(ctx context.Context, c Config) (*Service, error) {
	p, err := dial(ctx, c, !c.Forwarded)
	if err != nil {
		return nil, err
	}
	return &Service{pool: p}, nil
}

// dial makes a pool and finds its home node. With follows, the pool also uses nodes that are not in c. If no node
// answers, it has tried each address only once: a caller that wants to wait calls again.
func dial(ctx context.Context, c Config, follows bool) (*pool, error) {
	p, err := newPool(c)
	if err != nil {
		return nil, err
	}
	p.follows = follows
	pause := pauses{}
	for try := 1; ; try++ {
		_, reached, err := p.reach(ctx)
		switch {
		case err == nil:
			p.keepInZone(ctx)
			return p, nil
		case !reached, !errors.Is(err, api.ErrUnavailable), try == callTries, !pause.wait(ctx, err):
			if reached || try > 1 { // only a try that has reached a node is repeated
				err = &logservice.ReachedError{Err: err}
			}
			return nil, errors.Join(err, p.close())
		}
	}
}

// Embedded implements logservice.Service.
func (*Service) Embedded() logservice.Embedded { return nil }

// ClusterID implements logservice.Service. It returns the cluster that answered Dial.
func (s *Service) ClusterID() string {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	return s.pool.cluster
}

// Close ends all calls, streams and appends. An unanswered batch gets ErrUncertain if it was sent, and ErrClosed if
// not. It is idempotent.
func (s *Service) Close() error {
	s.once.Do(func() { s.err = s.pool.close() })
	return s.err
}
