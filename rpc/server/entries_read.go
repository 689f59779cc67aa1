package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
)

func (x *entryService) ReadEntries(m *logv1.ReadEntriesRequest, stream logv1.EntryService_ReadEntriesServer) error {
	r, err := x.s.readOf(stream.Context(), m, m.Strict)
	if err != nil {
		return err
	}
	open, convert := filter.OpenEntries, entriesTo
	if m.GetLargeValues() {
		open, convert = filter.OpenValues, valuesTo
	}
	signals, err := x.s.newReadSignals(stream.Context(), r.Log, m)
	if err != nil {
		return err
	}
	check := newTableCheck(stream.Context(), r, m.Strict, m.GetTombstonesFrom())
	return x.s.scan(stream, open, api.FilterRequest{ReadRequest: r}, check, signals, func(p api.FilterPage) proto.Message {
		return &logv1.ReadEntriesResponse{
			Entries: convert(p.Matches), NextLsn: uint64(p.Next), TailLsn: uint64(p.Tail), Incarnation: x.s.logs.Incarnation(),
			Cleaned: rpc.CleanedTo(p.Cleaned), LargeValues: m.GetLargeValues(), LogId: uint64(r.Log), TombstonesFrom: check.tombstonesFrom(),
			History: x.s.logs.HistoryAt(r.Log, p.Next).String(), CaughtUp: signals.caughtUp(p.Next), Closed: signals.closed, Backward: new(r.Backward),
		}
	})
}

// filterService is wpd.log.v1.FilterService.
type filterService struct {
	logv1.UnimplementedFilterServiceServer
	s *Server
}

func (x *filterService) FilterEntries(m *logv1.FilterEntriesRequest, stream logv1.FilterService_FilterEntriesServer) error {
	r, err := x.s.readOf(stream.Context(), m, m.Strict)
	if err != nil {
		return err
	}
	r.WholeLog = r.WholeLog || m.GetWholeLog()
	request := api.FilterRequest{ReadRequest: r, Where: m.GetWhere(), CountOnly: m.GetCountOnly()}
	open, convert := filter.Open, entriesTo
	switch {
	case m.GetLargeValues():
		open, convert = filter.OpenValues, valuesTo
	case request.Where == "" && !request.CountOnly: // no filter leaves the chunks out
		open = filter.OpenEntries
	}
	signals, err := x.s.newReadSignals(stream.Context(), r.Log, m)
	if err != nil {
		return err
	}
	check := newTableCheck(stream.Context(), r, m.Strict, m.GetTombstonesFrom())
	return x.s.scan(stream, open, request, check, signals, func(p api.FilterPage) proto.Message {
		return &logv1.FilterEntriesResponse{
			Entries: convert(p.Matches), NextLsn: uint64(p.Next), TailLsn: uint64(p.Tail), AgeMicros: uint64(max(p.Age, 0).Microseconds()),
			Counts: &logv1.FilterCounts{
				Scanned: p.Counts.Scanned, ScannedBytes: p.Counts.ScannedBytes, Matched: p.Counts.Matched,
				MissingField: p.Counts.MissingField, NotJson: p.Counts.NotJSON, Failed: p.Counts.Failed,
			},
			Warnings: p.Warnings, Incarnation: x.s.logs.Incarnation(), Cleaned: rpc.CleanedTo(p.Cleaned), LogId: uint64(r.Log),
			Backward:       new(r.Backward),
			TombstonesFrom: check.tombstonesFrom(),
			History:        x.s.logs.HistoryAt(r.Log, p.Next).String(),
			CaughtUp:       signals.caughtUp(p.Next), Closed: signals.closed, LargeValues: m.GetLargeValues(),
		}
	})
}

// entriesRequest is what the requests of ReadEntries and FilterEntries have in common.
type entriesRequest interface {
	logRequest
	GetFrom() logv1.ReadFrom
	GetValue() uint64
	GetTimeMicros() int64
	GetToLsn() uint64
	GetUntilMicros() int64
	GetLimit() uint64
	GetFollow() bool
	GetLevel() *logv1.Level
	GetWholeTopic() bool
	GetReportCaughtUp() bool
	GetBackward() bool
}

// readOf checks a request, and finds its log.
func (s *Server) readOf(ctx context.Context, m entriesRequest, strict *bool) (api.ReadRequest, error) {
	r, err := rpc.ReadFrom(&logv1.ReadRequest{
		From: m.GetFrom(), Value: m.GetValue(), TimeMicros: m.GetTimeMicros(), ToLsn: m.GetToLsn(), UntilMicros: m.GetUntilMicros(),
		Limit: m.GetLimit(), Follow: m.GetFollow(), Level: levelOf(ctx, m.GetLevel()), WholeTopic: m.GetWholeTopic(), Backward: m.GetBackward(),
	})
	if err != nil {
		return r, err
	}
	takesValue := r.From == api.FromLSN || r.From == api.FromLast
	takesTime := r.From == api.FromLSN || r.From == api.FromTime
	if r.Value != 0 && !takesValue || r.Time != 0 && !takesTime {
		return r, fmt.Errorf("%w: value needs from READ_FROM_LSN or READ_FROM_LAST, and time_micros needs READ_FROM_TIME or READ_FROM_LSN", api.ErrInvalid)
	}
	if isStrict(ctx, strict) {
		r = api.WholeRead(r, m.GetLog())
	}
	r.Log, err = logcall.Resolve(ctx, s.logs, targetOf(m))
	return r, err
}

type openScan func(context.Context, filter.Logs, api.FilterRequest) (*filter.Scan, error)

// scan sends one response per page of a scan. The first page has only the position. A later page without matches is
// sent too, because it moves the client's position past markers and aborted entries. Like a Read stream, scan sends
// copies, and frees what it has fetched if the client stalls.
func (s *Server) scan(stream grpc.ServerStream, open openScan, r api.FilterRequest, check *tableCheck, signals *readSignals, response func(api.FilterPage) proto.Message) error {
	return s.serveRead(stream.Context(), func(ctx context.Context) error {
		scan, err := open(ctx, s.logs, r)
		if err != nil {
			return err
		}
		defer scan.Release()
		check.start(r.ReadRequest, scan.Position())
		if r.Where != "" || r.CountOnly {
			scan.SetQuota(auth.From(ctx).ReadQuota())
		}
		send := func(page api.FilterPage) error {
			m := response(page)
			return s.sendPage(stream, m, proto.Size(m), scan.Release)
		}
		for page := (api.FilterPage{Next: scan.Position()}); err == nil; {
			if err := send(page); err != nil {
				return err
			}
			sent := page
			page, err = scan.Next(ctx)
			if errors.Is(err, api.ErrLogClosed) {
				signals.closed = true
				sent.Matches = nil
				return send(sent)
			}
			if err == nil {
				err = check.checkPage(sent.Next, page)
			} else if err == io.EOF && (r.Backward || !page.OpenTransaction) { // no cleaning passes an open transaction
				err = check.checkEnd(ctx, s.logs, r.ReadRequest, sent)
			}
			if page.OpenTransaction {
				reportEarlyEnd(stream, rpc.MetadataOpenTransaction)
			}
			if page.TailUnconfirmed {
				reportEarlyEnd(stream, logservice.TrailerTailUnconfirmed)
			}
		}
		return err
	})
}

// serveRead counts a read while send runs, and cancels its context when the node drains or withdraws. send returns
// io.EOF at the read's end.
func (s *Server) serveRead(ctx context.Context, send func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.drained, func() { cancel(fmt.Errorf("this node is about to stop: %w", api.ErrClosed)) })()
	defer s.logs.Withdrawal().LimitRead(ctx, health.ReadGrace, cancel)()
	s.reads.Add(1)
	s.metrics.reads.Inc()
	defer s.reads.Add(-1)
	defer s.metrics.reads.Dec()
	err := send(ctx)
	if err == io.EOF {
		return nil
	}
	if cause := context.Cause(ctx); errors.Is(cause, api.ErrClosed) {
		return cause
	}
	return s.sendAway(err)
}

func entriesTo(matches []api.Match) []*logv1.Entry {
	entries := make([]*logv1.Entry, len(matches))
	for i, e := range matches {
		m := &logv1.Entry{Data: bytes.Clone(e.Data), Lsn: uint64(e.LSN), TimeMicros: int64(e.Time)}
		for _, h := range e.Headers {
			header := &logv1.Header{Key: h.Key, Value: bytes.Clone(h.Value)}
			if !utf8.ValidString(h.Key) {
				header.Key, header.BinaryKey = "", []byte(h.Key)
			}
			m.Headers = append(m.Headers, header)
		}
		if value, large := largevalue.Of(e.Headers); large {
			m.ValueBytes = uint64(value.Bytes)
		}
		entries[i] = m
	}
	return entries
}

// valuesTo is entriesTo, but the final entry of a large value has its size in the place of the header that describes it.
func valuesTo(matches []api.Match) []*logv1.Entry {
	entries := entriesTo(matches)
	for i, m := range matches {
		if value, large := largevalue.Of(m.Headers); large {
			m.Entry = fragment.Entry{Headers: largevalue.OwnHeaders(m.Headers)}
			entries[i] = entriesTo([]api.Match{m})[0]
			entries[i].ValueBytes = uint64(value.Bytes)
		}
	}
	return entries
}

var errSlowReader = &api.BusyError{What: "too many large entries wait for readers that do not read", RetryAfter: time.Second}

// sendPage sends one message of a size. If that stalls, release frees what the read has fetched. A large
// message then counts against Limits.SlowBytes, and the call ends if that is used up.
func (s *Server) sendPage(stream grpc.ServerStream, m any, size int, release func()) error {
	var held int64
	stalled := make(chan struct{})
	timer := time.AfterFunc(readStall, func() {
		defer close(stalled)
		s.metrics.stalledReads.Inc()
		release()
		switch cost := 2 * int64(size); { // the message and its encoding
		case size <= 2*rpc.ReadFrameBytes:
		case s.slow.TryAcquire(cost):
			held = cost
		default:
			callOf(stream.Context()).cancel(errSlowReader)
		}
	})
	err := stream.SendMsg(m)
	if !timer.Stop() {
		<-stalled
		s.slow.Release(held)
	}
	return err
}
