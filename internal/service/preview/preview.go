// Package preview says what a change of a log or topic would release: how many entries and bytes, and which groups
// and cursors have not read them. It changes nothing.
//
// The trim points of new limits are those of package retention. Counts and sizes come from the indexes. What
// cannot be found out in time is reported as unknown, and never as nothing.
package preview

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

// Meta is the replicated metadata. The contracts are those of cluster.Member.
type Meta interface {
	View(func(*fsm.State))
	Confirm(ctx context.Context) error
	Identity() string
	ClockSkew() (skew time.Duration, ok bool)
}

// Router reaches the logs. The contracts are those of router.Router.
type Router interface {
	AwaitLocal(ctx context.Context) (*wal.Service, error)
	Tail(ctx context.Context, log fragment.LogID, level api.Level) (fragment.LSN, time.Duration, error)
	Read(ctx context.Context, r api.ReadRequest) (api.Stream, error)
}

// Cursors is a cursors.Service.
type Cursors interface {
	Positions(ctx context.Context, wanted func(fragment.LogID) bool) ([]cursors.OfLog, error)
}

// Groups is a groups.Admin.
type Groups interface {
	PositionsIn(ctx context.Context, topic string) (*logv1.ListGroupsResponse, error)
}

// Service previews changes for the caller in the context. Each method returns the error that the change would fail
// with, or api.ErrUnavailable if it cannot tell. Safe for concurrent use.
type Service struct {
	Meta     Meta
	Router   Router
	Topics   topics.Admin
	Cursors  Cursors
	Groups   Groups
	ReadOnly bool // the node refuses all changes
	// DiskFull reports whether the trash yields to a full disk. It is called only once Router has its logs.
	DiskFull func() bool
	// Keys returns the node's key store, and is called like DiskFull.
	Keys func() keys.Store
}

// target is the logs that a change is about: one, or all partitions of a topic.
type target struct {
	local *wal.Service
	logs  []*fsm.Log
}

// find returns the logs as the leader has them, if the caller has the permission on them.
func (s *Service) find(ctx context.Context, need auth.Permission, ids ...fragment.LogID) (t target, err error) {
	if t.local, err = s.Router.AwaitLocal(ctx); err != nil {
		return t, err
	}
	if err := s.Meta.Confirm(ctx); err != nil {
		return t, fmt.Errorf("%w: confirm the metadata: %v", api.ErrUnavailable, err)
	}
	for _, id := range ids {
		l, err := s.log(id)
		if err != nil {
			return t, err
		}
		t.logs = append(t.logs, l)
	}
	if err := auth.From(ctx).WouldAllow(need, t.logs[0].Name); err != nil {
		return t, err
	}
	return t, s.CheckWritable()
}

// CheckWritable returns api.ErrReadOnly if the node refuses all changes.
func (s *Service) CheckWritable() error {
	if s.ReadOnly {
		return api.ErrReadOnly
	}
	return nil
}

func (s *Service) findTopic(ctx context.Context, need auth.Permission, t *topics.Topic) (target, error) {
	ids := make([]fragment.LogID, len(t.Partitions))
	for i, p := range t.Partitions {
		ids[i] = p.Log
	}
	return s.find(ctx, need, ids...)
}

func (s *Service) log(id fragment.LogID) (l *fsm.Log, _ error) {
	s.Meta.View(func(m *fsm.State) { l, _ = m.Log(id) })
	if l == nil {
		return nil, fmt.Errorf("log %d: %w", id, api.ErrNotFound)
	}
	return l, nil
}

// ConfigureLog previews logservice.Catalog.Configure.
func (s *Service) ConfigureLog(ctx context.Context, log fragment.LogID, version uint64, c api.LogConfig) (*logv1.PreviewChangeResponse, error) {
	t, err := s.find(ctx, auth.Admin, log)
	if err != nil {
		return nil, err
	}
	before, after, err := t.local.CheckConfigure(ctx, log, version, c)
	if err != nil {
		return nil, err
	}
	return s.settings(ctx, t, before, after), nil
}

// ConfigureTopic previews topics.Admin.Configure.
func (s *Service) ConfigureTopic(ctx context.Context, topic *topics.Topic, change func(*topics.Config) error) (*logv1.PreviewChangeResponse, error) {
	t, err := s.findTopic(ctx, auth.Admin, topic)
	if err != nil {
		return nil, err
	}
	after, err := s.Topics.Configure(ctx, topic.Name, change, true)
	if err != nil {
		return nil, err
	}
	return s.settings(ctx, t, topic.Config.LogConfig, after.Config.LogConfig), nil
}

// GrowTopic previews topics.Admin.Grow, which releases nothing.
func (s *Service) GrowTopic(ctx context.Context, topic *topics.Topic, partitions int) (*logv1.PreviewChangeResponse, error) {
	if _, err := s.findTopic(ctx, auth.Admin, topic); err != nil {
		return nil, err
	}
	if _, err := s.Topics.Grow(ctx, topic.Name, partitions, true); err != nil {
		return nil, err
	}
	return nothing(), nil
}

// nothing is the preview of a change that releases nothing.
func nothing() *logv1.PreviewChangeResponse {
	return &logv1.PreviewChangeResponse{Entries: new(uint64(0)), Bytes: new(uint64(0))}
}

// Trim previews logservice.Retention.Trim.
func (s *Service) Trim(ctx context.Context, r logservice.Trim) (*logv1.PreviewChangeResponse, error) {
	t, err := s.find(ctx, auth.Trim, r.Log)
	if err != nil {
		return nil, err
	}
	return s.trim(ctx, t, r.Before, r.Keep)
}

// TrimByTime previews logservice.Retention.TrimByTime.
func (s *Service) TrimByTime(ctx context.Context, r logservice.TrimByTime) (*logv1.PreviewChangeResponse, error) {
	t, err := s.find(ctx, auth.Trim, r.Log)
	if err != nil {
		return nil, err
	}
	stream, err := s.Router.Read(ctx, api.ReadRequest{
		Log: r.Log, From: api.FromTime, Time: r.Before, Level: api.Level{Linearizable: true}, Limit: 1, Uncommitted: true,
	})
	if err != nil {
		return nil, fmt.Errorf("%w: find the first entry at that time: %v", api.ErrUnavailable, err)
	}
	defer stream.Close()
	return s.trim(ctx, t, stream.Position(), r.Keep)
}

func (s *Service) trim(ctx context.Context, t target, before fragment.LSN, keep bool) (*logv1.PreviewChangeResponse, error) {
	l := t.logs[0]
	if before <= l.Start() {
		answer := nothing()
		answer.FirstLsn = uint64(l.Start())
		return answer, nil
	}
	tail, _, err := s.Router.Tail(ctx, l.ID, s.levelFor(l))
	if err != nil {
		return nil, err
	}
	if before > tail {
		return nil, &api.BeyondTailError{LSN: before, Tail: tail}
	}
	if hold, held := l.TrimLimit(); held && before > hold.From {
		return nil, &api.HeldError{Log: l.Name, Hold: hold}
	}
	before, err = largevalue.Start(ctx, s.Router, l.ID, before)
	if err != nil {
		return nil, err
	}
	before = l.TrimPoint(max(before, l.Start()))
	answer := s.survey(ctx, t, func(context.Context, *part) (fragment.LSN, error) { return before, nil })
	answer.FirstLsn = uint64(before)
	if keep && before > l.Start() {
		s.addKeeping(ctx, answer, t)
	}
	return answer, nil
}

// DeleteLog previews logservice.Catalog.Delete, or logservice.Catalog.Erase.
func (s *Service) DeleteLog(ctx context.Context, log fragment.LogID, erase bool) (*logv1.PreviewChangeResponse, error) {
	t, err := s.find(ctx, auth.Delete, log)
	if err != nil {
		return nil, err
	}
	return s.deletion(ctx, t, false, erase)
}

// DeleteTopic previews topics.Admin.Delete or Erase.
func (s *Service) DeleteTopic(ctx context.Context, topic *topics.Topic, erase bool) (*logv1.PreviewChangeResponse, error) {
	t, err := s.findTopic(ctx, auth.Delete, topic)
	if err != nil {
		return nil, err
	}
	return s.deletion(ctx, t, true, erase)
}

func (s *Service) deletion(ctx context.Context, t target, topic, erase bool) (*logv1.PreviewChangeResponse, error) {
	if err := t.local.CheckDelete(ctx, t.logs[0].ID, topic, erase); err != nil {
		return nil, err
	}
	var others []*logv1.OtherKey
	var unknown string
	if erase { // before the survey, which may take all the time that is left
		others, unknown = s.otherKeys(ctx, t)
	}
	answer := s.survey(ctx, t, func(ctx context.Context, p *part) (fragment.LSN, error) {
		tail, _, err := s.Router.Tail(ctx, p.log.ID, s.levelFor(p.log))
		return tail, err
	})
	if erase {
		answer.OtherKeys = others
		answer.OtherKeysUnknown = unknown
		s.addErasure(ctx, answer, t)
	} else {
		s.addKeeping(ctx, answer, t)
	}
	return answer, nil
}

// levelFor returns how to get a tail that covers all acknowledged entries, once the metadata are confirmed.
func (s *Service) levelFor(l *fsm.Log) (level api.Level) {
	s.Meta.View(func(m *fsm.State) {
		_, c, attached := m.Attached(l)
		mine := attached && c.State == fsm.ChainOpen && c.Node == s.Meta.Identity()
		level.Linearizable = attached && !mine
	})
	return level
}
