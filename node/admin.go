package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/rpc/server"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

var _ server.Admin = (*Node)(nil)

// logsAheadMax keeps the status small after a wrong clock has reached many logs.
const logsAheadMax = 1000

// Status returns the node's identity and state. While the node is opening, it covers only the
// components that are open.
func (n *Node) Status(context.Context) (*adminv1.GetStatusResponse, error) {
	s := &adminv1.GetStatusResponse{
		NodeId: n.member.Name(), Identity: n.member.Identity(), ClusterId: n.member.ClusterID().String(),
		Version: n.cfg.Version, Commit: n.cfg.Commit,
		StartedMicros: n.started.UnixMicro(), NowMicros: time.Now().UnixMicro(),
		Bucket: n.store.URL(), DataDir: n.cfg.DataDir,
		Boot: n.member.Boot(), Incarnation: n.member.Incarnation(), RaftIndex: n.member.Applied(),
		Draining: n.isDraining(), Stats: n.Stats(), History: n.requests.activity.Intervals(),
		RequestBudgetDollars: uint32(n.cfg.RequestBudget), Keys: n.keyStore.status(), RetentionPausedLogs: n.retentionPaused(),
		ReadOnly: n.readOnlyStatus(), LastBackup: n.lastBackup(), SickNodes: sickNodes(n.member),
		BackupTargets: recordedTargets(n.member, fsm.BackupTargets), KeyCopies: recordedTargets(n.member, fsm.KeyCopies),
	}
	if err := cmp.Or(spaceRefusal(n), cluster.Stalled(n.member), drainRefusal(n)); err != nil {
		s.Refusal = err.Error()
	}
	s.MemoryShortage = memlimit.Shortage()
	s.LogsUsedRatio = logsUsed(n.member)
	createErr := n.store.CreateFailure()
	if createErr != nil {
		s.CreateFailure = createErr.Error()
	}
	if since, cause := n.outages.Current(createErr); cause != nil {
		s.Outage = &adminv1.Outage{SinceMicros: since.UnixMicro(), Cause: cause.Error()}
	}
	n.member.View(func(m *fsm.State) { s.Logs = uint64(m.UserLogCount()) })
	if logs := n.router.Local(); logs == nil {
		s.Refusal = n.router.Starting()
	} else {
		s.ChainEpoch, s.Scrub = uint64(logs.Epoch()), scrubOf(logs)
		s.Journals = n.journals.status(logs, &n.requests)
		s.EarlierRequests = n.requests.earlier()
		s.CutFailure = logs.Stats().CutFailure
		ahead := logs.LogsAhead()
		for _, l := range ahead[:min(len(ahead), logsAheadMax)] {
			s.LogsAhead = append(s.LogsAhead, &adminv1.LogAhead{Log: l.Name, TimeMicros: l.Time.UnixMicro()})
		}
		if err := logs.Err(); err != nil {
			s.Failure = err.Error()
		}
	}
	for _, l := range []*adminv1.Listener{{Name: grpcListener}, {Name: httpListener}} {
		addr := n.Addr()
		if l.Name == httpListener {
			addr = n.HTTPAddr()
		}
		if addr != nil {
			l.Addr = addr.String()
			s.Listeners = append(s.Listeners, l)
		}
	}
	s.Listeners = append(s.Listeners, n.kafkaStatus()...)
	return s, nil
}

// isDraining says whether Close has begun.
func (n *Node) isDraining() bool { return n.stopping.Err() != nil }

// Stats returns the node's counters. The acknowledgement latencies cover the last second,
// however often Stats is called. The counters of the logs are 0 until the node is open.
func (n *Node) Stats() *adminv1.Stats {
	s := n.counters()
	rss, peak := telemetry.ProcessRSS()
	s.RssBytes, s.RssPeakBytes, s.CpuMicros = uint64(rss), uint64(peak), uint64(telemetry.ProcessCPU().Microseconds())
	if n.server != nil {
		appends, reads := n.server.Stats()
		s.AppendStreams, s.ReadStreams = uint64(appends), uint64(reads)
	}
	return s
}

// counters are the Stats of the logs and the bucket, which cost no system call.
func (n *Node) counters() *adminv1.Stats {
	var w wal.Stats
	if logs := n.router.Local(); logs != nil {
		w = logs.Stats()
	}
	r := n.store.Requests()
	directions := link.Of(n.store)
	return &adminv1.Stats{
		NowMicros:       time.Now().UnixMicro(),
		AppendedBatches: w.AppendedBatches, AppendedEntries: w.AppendedEntries, AppendedBytes: w.AppendedBytes,
		ReadBatches: w.ReadBatches, ReadBytes: w.ReadBytes,
		Creates: w.Creates, CreatedBytes: w.CreatedBytes,
		CacheHits: w.CacheHits, CacheMisses: w.CacheMisses, CacheBytes: uint64(w.CacheBytes),
		InFlightBytes: uint64(w.InFlightBytes),
		AckP50Micros:  uint64(w.AckP50.Microseconds()), AckP99Micros: uint64(w.AckP99.Microseconds()),
		AckMaxMicros: uint64(w.AckMax.Microseconds()),
		Requests:     &adminv1.RequestCounts{Create: r.Create, Read: r.Read, List: r.List, Delete: r.Delete},

		JournalBuckets: n.journals.buckets.counts(),

		FullUplinkBytesPerSecond:   directions.Up.State().FullRate(),
		FullDownlinkBytesPerSecond: directions.Down.State().FullRate(),
	}
}

// Settings returns the settings of Config.Settings.
func (n *Node) Settings() []*adminv1.Setting {
	all := make([]*adminv1.Setting, len(n.cfg.Settings))
	for i, s := range n.cfg.Settings {
		all[i] = &adminv1.Setting{Key: s.Key, Value: s.Value, Source: s.Source}
	}
	return all
}

// ParseLevel is the inverse of LevelText. Errors: api.ErrInvalid.
func ParseLevel(s string) (slog.Level, error) {
	for _, l := range []slog.Level{slog.LevelDebug, slog.LevelInfo, slog.LevelWarn, slog.LevelError} {
		if strings.EqualFold(s, LevelText(l)) {
			return l, nil
		}
	}
	return 0, fmt.Errorf("%w: log level %.32q: want debug, info, warn or error", api.ErrInvalid, s)
}

// LevelText returns the name of a log level: debug, info, warn or error.
func LevelText(l slog.Level) string { return strings.ToLower(l.String()) }

// SetLogLevel changes the node's log level until the node stops, and returns the previous level.
// Errors: api.ErrInvalid, api.ErrForbidden.
func (n *Node) SetLogLevel(level string) (previous string, err error) {
	l, err := ParseLevel(level)
	if err != nil {
		return "", err
	}
	if n.cfg.Level == nil {
		return "", fmt.Errorf("%w: the program that this node is part of has fixed its log level", api.ErrForbidden)
	}
	was := n.cfg.Level.Level()
	n.cfg.Level.Set(l)
	n.cfg.Logger.Log(context.Background(), max(l, slog.LevelInfo), "log level changed", "from", LevelText(was), "to", LevelText(l))
	return LevelText(was), nil
}

// ReadObject returns any object in the bucket, unless it exceeds the maximum size of wpd's objects.
// Errors: api.ErrNotFound, api.ErrInvalid, *api.LimitError, api.ErrArchived, api.ErrUnavailable.
func (n *Node) ReadObject(ctx context.Context, key string) ([]byte, error) {
	data, size, err := n.store.ReadRange(ctx, key, 0, fragment.ObjectBytesMax)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("object %q: %w", key, api.ErrNotFound)
	case errors.Is(err, blobstore.ErrArchived):
		return nil, fmt.Errorf("%w: %w", api.ErrArchived, err)
	case errors.Is(err, blobstore.ErrKey):
		return nil, fmt.Errorf("%w: %w", api.ErrInvalid, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", api.ErrUnavailable, err)
	case size > fragment.ObjectBytesMax:
		return nil, &api.LimitError{What: fmt.Sprintf("bytes of object %q", key), Limit: fragment.ObjectBytesMax, Value: uint64(size)}
	}
	return data, nil
}
