package client

import (
	"context"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Create implements logservice.Catalog.
func (s *Service) Create(ctx context.Context, name string, c api.LogConfig) (api.LogInfo, error) {
	q := &logv1.CreateLogRequest{Name: name, Config: rpc.ConfigTo(c)}
	var a *logv1.CreateLogResponse
	err := s.pool.callCreating(ctx, &c, func(ctx context.Context, c *conn, opts ...grpc.CallOption) (err error) {
		a, err = c.log.CreateLog(ctx, q, opts...)
		return err
	})
	return s.logOf(a.GetLog(), err)
}

// logOf converts and checks the log in a response.
func (s *Service) logOf(m *logv1.Log, err error) (api.LogInfo, error) {
	if err != nil {
		return api.LogInfo{}, err
	}
	l := rpc.LogFrom(m)
	if l.ID == 0 || l.First == 0 || l.Tail < l.First {
		return api.LogInfo{}, protocolErrorf("log %d with LSNs [%d, %d)", l.ID, l.First, l.Tail)
	}
	s.learn(l.ID, m)
	s.pool.routes.noteDurability(l.ID, l.Config.Durability == api.DurabilityJournal && !l.Fallback)
	return l, nil
}

// Lookup implements logservice.Catalog.
func (s *Service) Lookup(ctx context.Context, name string) (logservice.Found, error) {
	q := &logv1.GetLogRequest{Log: &logv1.GetLogRequest_Name{Name: name}, IdOnly: true}
	a, err := askLog(ctx, s.pool, idempotent, q, logv1.LogServiceClient.GetLog)
	if err != nil {
		return logservice.Found{}, err
	}
	id := fragment.LogID(a.GetLog().GetId())
	if id == 0 {
		return logservice.Found{}, protocolErrorf("log %q has no id", name)
	}
	s.learn(id, a.GetLog())
	journal := rpc.ConfigFrom(a.GetLog().GetConfig()).Durability == api.DurabilityJournal
	if journal {
		s.pool.routes.noteDurability(id, true)
	}
	return logservice.Found{ID: id, Journal: journal}, nil
}

// learn records the log's writer from its message.
func (s *Service) learn(id fragment.LogID, m *logv1.Log) {
	if n := s.pool.home.Load(); n != nil {
		s.pool.routes.learn(n, id, m.GetWriterAddr(), false)
	}
}

// Info implements logservice.Catalog.
func (s *Service) Info(ctx context.Context, log fragment.LogID, detail api.Detail) (api.LogInfo, error) {
	q := &logv1.GetLogRequest{Log: &logv1.GetLogRequest_Id{Id: uint64(log)}, AllowStale: true, IdOnly: detail == api.WithoutSizes}
	a, err := askLog(ctx, s.pool, idempotent, q, logv1.LogServiceClient.GetLog)
	return s.logOf(a.GetLog(), err)
}

// List implements logservice.Catalog.
func (s *Service) List(ctx context.Context, r logservice.Listing) ([]api.LogInfo, error) {
	q := &logv1.ListLogsRequest{Prefix: r.Prefix, After: r.After, Limit: pageOf(r.Limit), AllowStale: r.AllowStale, MarkUnconfirmed: !r.AllowStale}
	return s.list(ctx, q)
}

// ListWritten implements logservice.Catalog.
func (s *Service) ListWritten(ctx context.Context, r logservice.Written) ([]api.LogInfo, error) {
	return s.list(ctx, &logv1.ListLogsRequest{Prefix: r.Prefix, After: r.After, Limit: pageOf(r.Limit), WrittenUpTo: r.UpTo})
}

func (s *Service) list(ctx context.Context, q *logv1.ListLogsRequest) ([]api.LogInfo, error) {
	a, err := askLog(ctx, s.pool, listing, q, logv1.LogServiceClient.ListLogs)
	after := q.GetAfter()
	var all []api.LogInfo
	for _, m := range a.GetLogs() {
		l, err := s.logOf(m, nil)
		if err == nil && l.Name <= after {
			err = protocolErrorf("log %q comes after %q", l.Name, after)
		}
		if err != nil {
			return nil, err
		}
		after = l.Name
		all = append(all, l)
	}
	return all, err
}

func pageOf(limit int) uint32 { return uint32(min(max(limit, 0), math.MaxInt32)) }

// Delete implements logservice.Catalog.
func (s *Service) Delete(ctx context.Context, r logservice.Delete) error {
	_, err := askLog(ctx, s.pool, nonIdempotent, &logv1.DeleteLogRequest{LogId: uint64(r.Log), TrashOwner: r.Owner}, logv1.LogServiceClient.DeleteLog)
	return err
}

// Configure implements logservice.Catalog.
func (s *Service) Configure(ctx context.Context, log fragment.LogID, version uint64, c api.LogConfig) (api.LogInfo, error) {
	q := &logv1.ConfigureLogRequest{LogId: uint64(log), ConfigVersion: version, Config: rpc.ConfigTo(c)}
	a, err := askLog(ctx, s.pool, nonIdempotent, q, logv1.LogServiceClient.ConfigureLog)
	info, err := s.logOf(a.GetLog(), err)
	// A node that does not know the setting leaves it out. Only the answer shows whether the call was to change it.
	if err == nil && info.TTL != c.TTL && lacksTTL(a.GetLog().GetConfig()) {
		return api.LogInfo{}, errTTLIgnored
	}
	return info, err
}

// Trim implements logservice.Retention. It is idempotent.
func (s *Service) Trim(ctx context.Context, r logservice.Trim) error {
	q := &logv1.TrimLogRequest{LogId: uint64(r.Log), BeforeLsn: uint64(r.Before), KeepInTrash: r.Keep}
	_, err := askLog(ctx, s.pool, idempotent, q, logv1.LogServiceClient.TrimLog)
	return err
}

// Tail implements logservice.Reads.
func (s *Service) Tail(ctx context.Context, log fragment.LogID, level api.Level) (fragment.LSN, time.Duration, error) {
	q := &logv1.GetTailRequest{LogId: uint64(log), Level: rpc.LevelTo(level)}
	a, err := askLog(ctx, s.pool, idempotent, q, logv1.LogServiceClient.GetTail)
	return fragment.LSN(a.GetTailLsn()), rpc.DurationFrom(a.GetAgeMicros()), err
}

// askWriter asks the log service of the node that writes a log, if that is
// known.
func askWriter[Q, A any](ctx context.Context, s *Service, log fragment.LogID, tries int, q Q, f func(logv1.LogServiceClient, context.Context, Q, ...grpc.CallOption) (A, error)) (a A, n *node, err error) {
	err = s.pool.attempt(ctx, log, tries, func(at *node) error {
		n = at
		return at.callWriter(ctx, log, idempotent, func(ctx context.Context, c *conn, opts ...grpc.CallOption) (err error) {
			a, err = f(c.log, ctx, q, opts...)
			return err
		})
	})
	if err != nil {
		var none A
		return none, nil, err
	}
	return a, n, nil
}

// OpenProducer implements logservice.Appends. Opening again is harmless, so the call is retried, unless it names an epoch: a
// second attempt would then be fenced by the first. In either case the call stores no entries, so a broken connection
// is ErrUnavailable.
func (s *Service) OpenProducer(ctx context.Context, r api.OpenRequest) (api.Opened, error) {
	tries := writerTries
	if r.Epoch != 0 {
		tries = 1
	}
	if r.Term != 0 {
		r.Exclusive = false // the term implies it. A node of 0.5.0 that ignores the term must fence no writer
	}
	a, n, err := askWriter(ctx, s, r.Log, tries, rpc.OpenTo(r), logv1.LogServiceClient.OpenProducer)
	if err != nil {
		return api.Opened{}, err
	}
	o := rpc.OpenedFrom(a)
	if o.ID == 0 || o.Epoch == 0 {
		return api.Opened{}, protocolErrorf("it opens producer %d under epoch %d", o.ID, o.Epoch)
	}
	if o.Term < r.Term {
		return api.Opened{}, fmt.Errorf("%w: the node at %s does not know terms above 32 bits: upgrade it", api.ErrInvalid, n.addr)
	}
	s.pool.routes.learn(n, r.Log, a.GetWriterAddr(), true)
	return o, nil
}

// Producer implements logservice.Appends.
func (s *Service) Producer(ctx context.Context, log fragment.LogID, name string) (api.ProducerInfo, error) {
	q := &logv1.GetProducerRequest{LogId: uint64(log), Name: name}
	a, _, err := askWriter(ctx, s, log, writerTries, q, logv1.LogServiceClient.GetProducer)
	return rpc.ProducerFrom(a.GetProducer()), err
}

// Producers implements logservice.Appends.
func (s *Service) Producers(ctx context.Context, log fragment.LogID, after string, limit int) ([]api.ProducerInfo, error) {
	q := &logv1.ListProducersRequest{LogId: uint64(log), After: after, Limit: pageOf(limit)}
	a, _, err := askWriter(ctx, s, log, writerTries, q, logv1.LogServiceClient.ListProducers)
	var all []api.ProducerInfo
	for _, m := range a.GetProducers() {
		p := rpc.ProducerFrom(m)
		if p.Name <= after {
			return nil, protocolErrorf("producer %q comes after %q", p.Name, after)
		}
		after = p.Name
		all = append(all, p)
	}
	return all, err
}
