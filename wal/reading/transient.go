package reading

import (
	"context"
	"math"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

// A transient Log serves one read of a range that is known to be in the bucket. It is not in the node's table, and its
// tail and transactions never change. So its streams never wait: they end at an open transaction.

// transientLog implements filter.Logs for one such log.
type transientLog struct {
	s *Service
	l *Log
}

func (t transientLog) Read(_ context.Context, r api.ReadRequest) (api.Stream, error) {
	return t.s.transientStream(t.l, r), nil
}

// transientStream reads the LSNs [r.Value, r.To), and to the end of a base that it enters.
func (s *Service) transientStream(l *Log, r api.ReadRequest) *stream {
	ahead := newPrefetcher(s, l, nil)
	return &stream{s: s, l: l, r: r, next: fragment.LSN(r.Value), left: math.MaxUint64, askedTo: fsm.NoEnd, ahead: ahead, close: ahead.close}
}

// fetchedAt returns the slice with an LSN if the log was made with it, and otherwise nil.
func (l *Log) fetchedAt(lsn fragment.LSN) *fetch {
	i := sort.Search(len(l.fetched), func(i int) bool { return l.fetched[i].row.End() > lsn })
	if i == len(l.fetched) || l.fetched[i].row.First > lsn {
		return nil
	}
	return &l.fetched[i]
}

// noWriter is the Writer of a transient log.
type noWriter struct{}

func (noWriter) Load(context.Context, chains.Location) (bool, error) { return true, nil }
func (noWriter) Knows(fragment.Attachment) bool                      { return false }
func (noWriter) Current(context.Context) error                       { return nil }
func (noWriter) Assigned() fragment.LSN                              { return 0 }
func (noWriter) Upload(fragment.LSN)                                 {}
func (noWriter) Forget()                                             {}
