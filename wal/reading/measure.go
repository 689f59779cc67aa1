package reading

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/chains"
)

// Describe completes the description that infoOf makes of a log's metadata: its writer, tail, extents
// and sizes. The tail's age is counted from called. Errors: metadata.ErrStale, among others.
func (s *Service) Describe(ctx context.Context, l *Log, called time.Time, detail api.Detail, infoOf func(*fsm.Log) api.LogInfo) (api.LogInfo, error) {
	if err := s.Load(ctx, l); err != nil {
		return api.LogInfo{}, err
	}
	if err := s.freshByDefault(ctx, l, time.Since(called)); err != nil {
		return api.LogInfo{}, err
	}
	st, err := s.chains.Locate(l.id)
	if err != nil {
		return api.LogInfo{}, err
	}
	if l.following() != nil { // st may show a seal that came after the first Load
		if err := s.Load(ctx, l); err != nil {
			return api.LogInfo{}, err
		}
	}
	return s.describeAt(ctx, l, st, detail, infoOf)
}

// describeAt is Describe for a log whose tail is loaded.
func (s *Service) describeAt(ctx context.Context, l *Log, st chains.Location, detail api.Detail, infoOf func(*fsm.Log) api.LogInfo) (_ api.LogInfo, err error) {
	m, info := st.Log.Unpacked(), infoOf(st.Log)
	if st.Chain != nil && st.Chain.State == fsm.ChainOpen && st.Node != nil {
		info.Writer, info.Epoch = st.Node.Name, st.Chain.Epoch
		info.Fallback = m.Journaled() && st.Chain.Kind != fsm.KindJournal
	}
	if !s.meta.ReadOnly { // a read-only instance has compared the bucket with the journals
		info.TailUnconfirmed = l.home() == nil && s.lacksWriter(st)
	}
	info.Tail = l.tailBy(m)
	info.Closed, info.LastAppend = l.endsBy(info.Tail), l.recentTime()
	uploaded, recentBytes := l.backlog()
	info.NotUploaded, info.Bytes = uint64(info.Tail-min(info.Tail, max(uploaded, m.First))), recentBytes
	for i, x := range m.Extents {
		to := info.Tail
		if i+1 < len(m.Extents) {
			to = m.Extents[i+1].First
		}
		if to > x.First {
			info.Extents = append(info.Extents, api.Extent{Chain: x.Epoch, Attachment: x.Attachment, From: x.First, To: to})
		}
	}
	var size size
	if detail == api.WithSizes {
		if size, err = s.sizeOf(ctx, l, m, &info); err != nil {
			return api.LogInfo{}, err
		}
	}
	info.Bytes += size.own
	info.TrimmedBytes += size.trimmed
	info.Fork.SharedBytes = size.shared
	info.Cleaning.UncleanedBytes = recentBytes + size.shared + size.uncleaned
	if t := time.UnixMicro(int64(size.appended)); size.appended != 0 && t.After(info.LastAppend) {
		info.LastAppend = t
	}
	switch b := m.Base; {
	case b != nil && b.Log < m.ID: // older than the log, so it is its source's
		info.Fork.SharedBytes += b.Bytes
	case b != nil:
		info.Bytes += b.Bytes
		if info.LastAppend.IsZero() {
			info.LastAppend = time.UnixMicro(int64(b.Appended))
		}
	case !m.Config.Compaction.Enabled:
		info.Cleaning = api.CleaningInfo{}
	}
	base.DescribeImported(m.Import, m.Base, &info) // last, because its bytes count as uncleaned
	return info, nil
}

// recentTime is the time of the newest batch that is not uploaded; zero if there is none.
func (l *Log) recentTime() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent) == 0 {
		return time.Time{}
	}
	return time.UnixMicro(int64(l.recent[len(l.recent)-1].Time()))
}

// headReadBytes is more than the head of any object.
const headReadBytes = 512

// StoredAt is wal.Service.StoredAt.
func (s *Service) StoredAt(ctx context.Context, l *Log, lsn fragment.LSN) (t fragment.Micros, err error) {
	err = s.meta.RetryStale(ctx, func() error {
		at, rows, err := s.rows(ctx, l, lsn, 1)
		if err != nil || len(rows) == 0 || rows[0].Lost || !rows[0].Job.IsZero() {
			return err
		}
		chain, n := at.view.Chain, rows[0].N
		name := checked.At(chain.Cluster, chain.Epoch, fragment.ObjectID{N: n})
		b, _, err := s.meta.Store.ReadRange(ctx, name.Key, 0, headReadBytes)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return chains.StoreError(err, "read the time of LSN %d of log %q", lsn, l.name)
		}
		if h, err := fragment.DecodeHead(b); err == nil && h.Kind == fragment.KindFragment && name.CheckHead(h) == nil {
			t = h.Time
		}
		return nil
	})
	return t, err
}
