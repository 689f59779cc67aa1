package keycompact

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retention"
)

// Logs is this node's logs. The contracts are those of wal.Service.
type Logs interface {
	retention.Logs
	Take(ctx context.Context, log fragment.LogID) error
	Release(ctx context.Context, log fragment.LogID) error
}

// Config is what a Cleaner works with.
type Config struct {
	Meta   retention.Meta
	Logs   Logs
	Grown  retention.Grown
	Router logservice.Router // appends to bases, which may move like any log
	// TopicSettings returns the Kafka settings of a log, by name.
	TopicSettings func(fragment.LogID) (map[string]string, error)
	// Interval is that of garbage collection. It scales how long the background lets small amounts wait.
	Interval time.Duration
	// Alone says that no other node cleans, so the bases that an earlier process has left unfinished stay so.
	Alone bool
	// MemoryBytes bounds the key maps and buffers of all runs together. A single run may add its buffers.
	MemoryBytes int64
	// BytesPerSec bounds what is read and written together; 0: no limit.
	BytesPerSec int64
	// Disk is the one under the bucket.
	Disk Disk
	// Scratch returns a directory for a temporary file, and how large that may be.
	Scratch func() (dir string, bytes int64)
	Logger  *slog.Logger
}

// Stats counts what a pass did.
type Stats struct{ Logs, Removed, ReadBytes, WrittenBytes uint64 }

// Add adds o to s.
func (s *Stats) Add(o Stats) {
	s.Logs += o.Logs
	s.Removed += o.Removed
	s.ReadBytes += o.ReadBytes
	s.WrittenBytes += o.WrittenBytes
}

// Pass says what a call of Run cleans. The zero value is a pass of the background: it handles the logs that
// this node writes and, on the leader, those that no node writes.
type Pass struct {
	// Eager handles every log, and waits for nothing to accumulate.
	Eager bool
	// OnReserve is for a full disk. It handles every log that would shrink, and writes to the disk's reserve.
	// The caller must have had the chains cut, or the reserve may be too small to free the input afterwards.
	OnReserve bool
}

const (
	logsAtOnce = 8
	// attemptsMax is how often an eager pass starts on a log that changes under it.
	attemptsMax = 8
	// abandonedAge is far more than a base stays without a writer while its cleaner lives.
	abandonedAge = time.Minute
)

// Cleaner cleans logs on one node. Only one Run may be active at a time.
type Cleaner struct {
	cfg     Config
	limiter *rate.Limiter
	memory  *semaphore.Weighted
	metrics metrics
	started time.Time
	large   chan struct{} // holds one while a run writes a base that is large for the disk

	agenda *retention.Agenda[struct{}]
	unused unusedBases

	mu   sync.Mutex
	logs map[fragment.LogID]known
}

// New returns a Cleaner. It does nothing by itself.
func New(cfg Config) *Cleaner {
	c := &Cleaner{
		cfg: cfg, limiter: rate.NewLimiter(cmp.Or(rate.Limit(cfg.BytesPerSec), rate.Inf), fragment.ObjectBytesMax),
		memory: semaphore.NewWeighted(cfg.MemoryBytes), large: make(chan struct{}, 1), logs: map[fragment.LogID]known{},
		started: time.Now(),
	}
	enabled := func(l *fsm.Log) bool { return l.Config.Compaction.Enabled }
	c.agenda = retention.NewAgenda[struct{}](retention.AgendaConfig{Meta: cfg.Meta, Grown: cfg.Grown, Match: enabled, Left: c.forget})
	c.metrics.init(c)
	return c
}

// Run cleans the logs that are due. A log that fails does not hold up the others.
func (c *Cleaner) Run(ctx context.Context, p Pass) (total Stats, _ error) {
	all := p.Eager || p.OnReserve
	round, err := c.agenda.Begin(fragment.Micros(time.Now().UnixMicro()), retention.AgendaScope{Others: all, Early: all})
	if err != nil {
		return Stats{}, fmt.Errorf("compaction by key: %w", err)
	}
	swept := c.sweep(ctx, round.State, p.Eager)
	var g errgroup.Group
	g.SetLimit(logsAtOnce)
	for l := range round.Logs(ctx) {
		g.Go(func() error {
			s, due := c.visit(ctx, l.ID, p)
			round.Done(l, due, struct{}{})
			c.metrics.add(s)
			c.mu.Lock()
			defer c.mu.Unlock()
			total.Add(s)
			return context.Cause(ctx)
		})
	}
	stopped := cmp.Or(g.Wait(), context.Cause(ctx))
	return total, errors.Join(swept, stopped, c.Err())
}

// Err says why logs of the last pass cannot be cleaned; nil if all can.
func (c *Cleaner) Err() (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	failed := 0
	for _, k := range c.logs {
		if k.err != nil {
			failed++
			err = k.err
		}
	}
	if failed == 0 {
		return nil
	}
	return fmt.Errorf("compaction by key: logs that could not be cleaned: %d, among them %w", failed, err)
}

func (c *Cleaner) forget(id fragment.LogID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.logs, id)
}

// visit cleans a log if that is due, and records the outcome. It returns when the background must visit the log again.
func (c *Cleaner) visit(ctx context.Context, id fragment.LogID, p Pass) (_ Stats, due fragment.Micros) {
	c.mu.Lock()
	logs := len(c.logs)
	v := &visit{Cleaner: c, id: id, pass: p, eager: p.Eager || p.OnReserve, known: c.logs[id]}
	c.mu.Unlock()
	err := v.clean(ctx)
	for n := 1; v.eager && n < attemptsMax && overtaken(err); n++ {
		err = v.clean(ctx)
	}
	switch {
	case err == nil, err == errNoGain:
		v.err = nil
		v.dueSince = time.Time{}
		v.lacked = 0
	case ctx.Err() != nil, errors.Is(err, api.ErrGCPaused), err == errBackoff, overtaken(err) && !p.Eager:
		// This is no new failure, and a later pass tries again.
	default:
		if errs.Has[*api.DataLossError](err) {
			err = fmt.Errorf("%w; the log is cleaned again once that is repaired or accepted: wpd verify says how", err)
		}
		v.lacked = v.lackedBy(err)
		v.err = fmt.Errorf("log %q: %w", v.log.Name, err)
		v.failed = time.Now()
		v.dueSince = cmp.Or(v.dueSince, time.Now())
		c.metrics.failures.Inc()
	}
	v.publish()
	if err != nil || v.log == nil {
		return v.stats, retention.Always
	}
	return v.stats, v.nextDue(logs)
}

// overtaken reports whether a run failed because its log was trimmed, held, configured, cleaned or deleted meanwhile.
func overtaken(err error) bool {
	if errs.Has[*api.DataLossError](err) {
		return false
	}
	proposalRefused := errs.Has[*fsm.StaleError](err) || errs.Has[*api.HeldError](err) || errs.Has[*fsm.NotFoundError](err)
	inputGone := errs.Has[*api.TrimmedError](err) || errors.Is(err, api.ErrDeleted)
	return proposalRefused || inputGone || errors.Is(err, errChanged)
}

// unusedBases follows the bases that no log uses. Only a new base is one: a command that takes a base's last user deletes it.
type unusedBases struct {
	mark fsm.Mark
	// since says from when on this node was to sweep a base; zero: another node is.
	since map[fragment.LogID]time.Time
}

// follow brings the set up to date. With all it looks at every base.
func (u *unusedBases) follow(m *fsm.State, all bool) {
	next := make(map[fragment.LogID]time.Time)
	add := func(l *fsm.Log) {
		if l != nil && fsm.IsBase(l.Name) && !m.InUse(l.ID) {
			next[l.ID] = u.since[l.ID]
		}
	}
	changed, unknown, mark := fsm.ChangedLogs(m, u.mark)
	if all || unknown {
		for l := range m.Logs(fsm.BasePrefix) {
			add(l)
		}
	} else {
		for id := range u.since {
			l, _ := m.Log(id)
			add(l)
		}
		for _, l := range changed {
			add(l)
		}
	}
	*u = unusedBases{mark: mark, since: next}
}

// sweep deletes the bases that cleaners have left unfinished. A mistake only fails the run that writes one.
func (c *Cleaner) sweep(ctx context.Context, m *fsm.State, eager bool) (err error) {
	leads, me := c.cfg.Meta.Leads(), c.cfg.Meta.Identity()
	c.unused.follow(m, eager)
	var abandoned []fragment.LogID
	for id, since := range c.unused.since {
		ours := leads || eager // if it has no writer
		if chain, written := m.Owner(id); written {
			ours = chain.Node == me
		}
		if !ours {
			c.unused.since[id] = time.Time{}
			continue
		}
		l, _ := m.Log(id)
		since = cmp.Or(since, time.Now())
		if created := time.UnixMicro(int64(l.Created)); c.cfg.Alone && created.Before(c.started) {
			since = created // this process may not last for abandonedAge
		}
		c.unused.since[id] = since
		if eager || time.Since(since) >= abandonedAge {
			abandoned = append(abandoned, id)
		}
	}
	slices.Sort(abandoned)
	for _, id := range abandoned {
		_, failed := c.discard(ctx, id)
		err = cmp.Or(err, failed)
	}
	return err
}

// discard deletes a base, unless a log uses it. gone says that it was deleted before.
func (c *Cleaner) discard(ctx context.Context, id fragment.LogID) (gone bool, _ error) {
	_, err := c.cfg.Meta.Propose(ctx, fsm.NewDeleteLog(id))
	switch {
	case errs.Has[*fsm.NotFoundError](err):
		return true, nil
	case err == nil, errs.Has[*fsm.InvalidError](err): // deleted, or in use
		return false, nil
	}
	return false, fmt.Errorf("delete the unfinished base, log %d: %w", id, err)
}
