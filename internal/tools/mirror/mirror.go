// Package mirror copies topics from a Kafka cluster, or from another wpd cluster, into importing topics. Records keep
// their offsets, and so the offsets of groups are copied as they are.
//
// All state of a mirror is in the copy. Its import source names the source's cluster and topic, the tail of each
// partition is its position, and its mirror state has the overrides and the stop. Before a partition goes on, its end is
// compared with the source, which reveals a source that was truncated and has grown again.
//
// One goroutine reads the metadata of both sides, and publishes them as a view. Each topic has a goroutine that follows
// the views, and each partition one that waits while package fetch hands it the source's batches.
package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	// IntervalDefault is the default of Config.Interval.
	IntervalDefault = 5 * time.Second
	// patience is how long a mirror that is to end waits for a source that makes no progress.
	patience = 2 * time.Minute
	// callsAtOnce bounds the calls to wpd. Most wait for a fragment or a Raft entry, which they can share.
	callsAtOnce = 256
	// readsAtOnce bounds the readers of wpd's logs, each of which holds a batch.
	readsAtOnce = 64
)

var backoff = retry.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}

// Config says what to copy, and where to.
type Config struct {
	Source []kgo.Opt
	Topics source.Patterns
	Client *wpd.Client
	Admin  *client.Admin

	// Follow makes Run go on after it has caught up.
	Follow bool
	// Interval is how often a follower looks for new topics, settings and offsets of groups.
	Interval time.Duration
	// Settings take precedence over the source's. Run stores them in the copies, where they hold until a run names them
	// in DeleteSettings.
	Settings       topics.Values
	DeleteSettings []string
	// DryRun makes Promote fail as it would, and change nothing.
	DryRun   bool
	NoGroups bool
	// AcceptMissedDeletions turns that cause of a stop into a warning.
	AcceptMissedDeletions bool
	// AcceptGroupsBehind lets Promote go on in spite of ErrGroupBehind.
	AcceptGroupsBehind bool
	// AcceptExpired turns ErrExpiring, ErrExpired and ErrMayExpire into warnings.
	AcceptExpired bool
	Logger        *slog.Logger // nil: silent
}

// Mirror is one run of Run or Promote. Status is safe for concurrent use.
type Mirror struct {
	cfg       Config
	source    *kgo.Client
	imports   importing.Service
	sender    *importing.Sender
	fetcher   *fetch.Fetcher
	converter *fetch.Converter
	calls     *semaphore.Weighted
	reads     *semaphore.Weighted
	searches  *semaphore.Weighted

	ownCluster string
	view       atomic.Pointer[view]
	outdated   chan struct{} // asks for a new view
	progressed atomic.Int64  // when a partition last got batches, in Unix nanoseconds
	groups     groupCopier

	mu     sync.Mutex
	topics map[string]*topic
}

// New connects to nothing yet. The caller must close the Mirror.
func New(c Config) (*Mirror, error) {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Interval = cmp.Or(c.Interval, IntervalDefault)
	imports := c.Client.Service().Imports()
	opts := []kgo.Opt{kgo.ClientID("wpd-mirror"), kgo.RequestTimeoutOverhead(30 * time.Second)}
	opts = append(opts, WithValueParts(c.Source)...)
	opts = append(opts, kgo.ConnIdleTimeout(fetch.ConnectionIdle), kgo.MaxDecompressBatchBytes(fragment.KafkaRawBytesMax))
	kafka, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, fmt.Errorf("configure the source's client: %w", err)
	}
	m := &Mirror{
		cfg: c, source: kafka, imports: imports,
		sender:    importing.NewSender(imports, importing.BytesDefault),
		fetcher:   fetch.New(kafka),
		converter: fetch.NewConverter(kafka.OptValue(kgo.WithDecompressor).(kgo.Decompressor)),
		calls:     semaphore.NewWeighted(callsAtOnce),
		reads:     semaphore.NewWeighted(readsAtOnce),
		searches:  semaphore.NewWeighted(largeSearchesAtOnce),
		outdated:  make(chan struct{}, 1),
		topics:    make(map[string]*topic),
	}
	m.groups.m = m
	m.noteProgress()
	return m, nil
}

// Close must follow the return of Run or Promote.
func (m *Mirror) Close() {
	m.fetcher.Close()
	m.sender.Close()
	m.source.Close()
}

// Run copies the selected topics and the offsets of their groups. It ends when each topic has what the source had
// committed at the start. With Config.Follow it ends with ctx, or once every topic is promoted or stopped. One topic's
// failure does not end the others, and is in Status. The result is any other error.
func (m *Mirror) Run(ctx context.Context) error {
	ctx, stop, err := m.begin(ctx)
	if err != nil {
		return err
	}
	defer stop()
	if m.cfg.Follow {
		m.follow(ctx)
		return context.Cause(ctx)
	}
	var running sync.WaitGroup
	for _, t := range m.addTopics(m.view.Load()) {
		running.Go(func() { t.settle(ctx, t.copy(ctx)) })
	}
	running.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := m.groups.copy(ctx, m.topicsIn(CaughtUp), copyWhileImporting); err != nil {
		return err
	}
	return m.warnOfExpiries(ctx, m.topicsIn(CaughtUp))
}

// begin reads the first view, and keeps the views fresh until stop is called.
func (m *Mirror) begin(ctx context.Context) (_ context.Context, stop func(), _ error) {
	if err := m.awaitFirstView(ctx); err != nil {
		return nil, nil, err
	}
	for _, pattern := range m.view.Load().selection.Unmatched {
		err := fmt.Errorf("%w: topic %s: %s", wpd.ErrNotFound, pattern, source.UnmatchedReason)
		if !m.cfg.Follow {
			return nil, nil, err
		}
		m.cfg.Logger.Warn("waiting for a topic", "err", err)
	}
	m.warnOfHiddenGroups(ctx)
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { m.keepRefreshing(ctx) })
	return ctx, func() {
		cancel()
		running.Wait()
	}, nil
}

func (m *Mirror) warnOfHiddenGroups(ctx context.Context) {
	if m.cfg.NoGroups {
		return
	}
	if warning := source.HiddenGroups(ctx, m.source); warning != "" && ctx.Err() == nil {
		m.cfg.Logger.Warn(warning)
	}
}

func (m *Mirror) follow(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { m.groups.keepCopying(ctx) })
	running.Go(func() { m.keepPausing(ctx) })
	for v := m.view.Load(); v != nil && !m.finished(); v = v.next(ctx) {
		for _, t := range m.addTopics(v) {
			running.Go(func() { t.follow(ctx) })
		}
	}
}

// finished reports whether a follower has topics, and nothing more to do for any.
func (m *Mirror) finished() bool {
	v := m.view.Load()
	m.mu.Lock()
	defer m.mu.Unlock()
	for name := range v.topics {
		if t := m.topics[name]; t == nil || !t.ended(v) {
			return false
		}
	}
	return len(v.topics) > 0
}

// addTopics returns the topics of a view that are new.
func (m *Mirror) addTopics(v *view) (added []*topic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name := range v.topics {
		if m.topics[name] == nil {
			m.topics[name] = &topic{m: m, name: name, state: Starting, found: time.Now()}
			added = append(added, m.topics[name])
		}
	}
	return added
}

func (m *Mirror) forget(t *topic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.topics, t.name)
}

func (m *Mirror) noteProgress() { m.progressed.Store(time.Now().UnixNano()) }

// outOfPatience reports whether a mirror that is to end should give up on the source.
func (m *Mirror) outOfPatience() bool {
	return !m.cfg.Follow && time.Since(time.Unix(0, m.progressed.Load())) > patience
}

// call runs f within a bound on concurrent calls, and repeats it through errors of wpd that can pass.
func call(ctx context.Context, bound *semaphore.Weighted, f func() error) error {
	if bound.Acquire(ctx, 1) != nil {
		return context.Cause(ctx)
	}
	defer bound.Release(1)
	return retries.Import.Call(ctx, f)
}

// The kinds of errors that this package adds to those of wpd.
var (
	// ErrDiverged says that the source's topic is no longer the one that the copy was made from.
	ErrDiverged = errors.New("the source no longer matches the copy")
	// ErrMissed says that the source has dropped something before the mirror has copied it.
	ErrMissed = errors.New("the copy cannot be completed")
	// ErrCopyLost says that the copy has lost records for good, without which it cannot go on.
	ErrCopyLost = errors.New("the copy cannot go on after its accepted loss")
	// ErrGroups says that the offsets of some groups could not be copied.
	ErrGroups = errors.New("a group did not get its offsets")
	// ErrGroupBehind refuses a promotion after which a group would read records again, or have no offset.
	ErrGroupBehind = errors.New("a group that has run in wpd keeps its own offsets, and those are behind the source's")
	// ErrTrashed says that wpd refuses a new copy, because its trash has a promoted one.
	ErrTrashed = errors.New("the topic is not copied again")
	// ErrOverride says that a copy cannot get one of Config.Settings. None of them is stored then.
	ErrOverride = errors.New("the copy cannot get the override")
	// ErrInUse refuses a promotion.
	ErrInUse = errors.New("the source is still in use")
)

// SourceError is a failure of a request to the source.
type SourceError struct{ Err error }

func (e *SourceError) Error() string { return e.Err.Error() }
func (e *SourceError) Unwrap() error { return e.Err }
