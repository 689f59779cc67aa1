package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// warningsMax bounds the warnings that a stream collects from all its calls.
const warningsMax = 16

// pageBytesMax bounds a response. It has room for the largest Kafka record, with the most headers.
const pageBytesMax = fragment.KafkaRawBytesMax + 8<<20

// filterStream reads the matches of a log, from one connection to the next. A response carries
// its matches, position and counts together, so a new call repeats none of them.
type filterStream struct {
	pool   *pool
	r      api.FilterRequest // the remaining request: From is where to resume, Limit is what is left
	call   *filterCall       // nil: it has ended
	counts api.FilterCounts
	outage outage
	end    error // what Next returns after the last page; nil: more may come
	closed bool

	warnings []string // of the last page
	oldNode  bool     // that of the last call
}

// filterCall is one FilterEntries call.
type filterCall struct {
	*pagedCall[logv1.FilterEntriesResponse]
	before   api.FilterCounts // of the stream's earlier calls
	warnings []string         // likewise; this call has not seen the entries that caused them
}

// Filter implements logservice.Reads.
func (s *Service) Filter(ctx context.Context, r api.FilterRequest) (api.FilterStream, error) {
	switch {
	case r.From < api.FromEarliest || r.From > api.FromTime:
		return nil, fmt.Errorf("%w: position %d", api.ErrInvalid, r.From)
	case !utf8.ValidString(r.Where) || len(r.Where) > rpc.MessageBytesMax/2: // it could not be sent
		return nil, fmt.Errorf("%w: the filter has %d bytes; want at most 4 KiB of UTF-8", api.ErrInvalid, len(r.Where))
	}
	if r.Time = max(r.Time, 0); r.Until < 0 { // as in Read
		r.Until = 1
	}
	st := &filterStream{pool: s.pool, r: r}
	if err := s.pool.attempt(ctx, anyNode, callTries, func(n *node) error { return st.open(ctx, n) }); err != nil {
		return nil, err
	}
	return st, nil
}

// open makes a call at a node, and waits for its first response as long as ctx allows.
func (st *filterStream) open(ctx context.Context, n *node) error {
	call, first, err := openPaged(ctx, st.pool, n, st.begin)
	if err != nil {
		return err
	}
	if st.r.Backward && !first.GetBackward() {
		call.cancel()
		return errNoBackward
	}
	st.call = &filterCall{pagedCall: call, before: st.counts, warnings: st.warnings}
	st.oldNode = first.Backward == nil
	st.moved(fragment.LSN(first.GetNextLsn()))
	st.r.Level.Incarnation = first.GetIncarnation()
	noteHistory(&st.r.ReadRequest, first.GetHistory())
	return nil
}

func (st *filterStream) begin(ctx context.Context, c *conn) (logv1.FilterService_FilterEntriesClient, *logv1.FilterEntriesResponse, error) {
	r := rpc.ReadTo(st.r.ReadRequest)
	in, err := logv1.NewFilterServiceClient(c.ClientConn).FilterEntries(ctx, &logv1.FilterEntriesRequest{
		LogId: r.GetLogId(), From: r.GetFrom(), Value: r.GetValue(), TimeMicros: r.GetTimeMicros(), ToLsn: r.GetToLsn(), UntilMicros: r.GetUntilMicros(),
		Limit: r.GetLimit(), Follow: r.GetFollow(), Level: r.GetLevel(), Where: st.r.Where, CountOnly: st.r.CountOnly,
		WholeLog: r.GetWholeLog(), WholeTopic: r.GetWholeTopic(), Backward: r.GetBackward(),
		Strict: new(false), // package wpd checks the pages, as it does those of an embedded node
	}, grpc.MaxCallRecvMsgSize(pageBytesMax))
	if err != nil {
		return nil, nil, err
	}
	first, err := in.Recv()
	switch start := first.GetNextLsn(); {
	case errors.Is(err, io.EOF):
		err = protocolErrorf("a read ends before it starts")
	case err == nil && (start == 0 || st.r.From == api.FromLSN && start != st.r.Value):
		err = protocolErrorf("a read starts at LSN %d", start)
	}
	return in, first, err
}

// moved records the stream's position. Time is kept, so that earlier entries are still skipped.
func (st *filterStream) moved(to fragment.LSN) { st.r.From, st.r.Value = api.FromLSN, uint64(to) }

// Position implements api.FilterStream.
func (st *filterStream) Position() fragment.LSN { return fragment.LSN(st.r.Value) }

// Incarnation is that of stream.
func (st *filterStream) Incarnation() uint64 { return st.r.Level.Incarnation }

// History implements logservice.Remote.
func (st *filterStream) History() api.HistoryMark { return st.r.History }

// LastCountsChunks implements logservice.Remote.
func (st *filterStream) LastCountsChunks() bool { return st.oldNode }

// Next implements api.FilterStream.
func (st *filterStream) Next(ctx context.Context) (api.FilterPage, error) {
	st.outage.renewDeadline()
	for {
		switch {
		case st.closed:
			return api.FilterPage{}, api.ErrClosed
		case st.end != nil:
			return api.FilterPage{}, st.end
		case st.call == nil:
			if err := st.outage.resume(ctx, st.pool, st.open); err != nil {
				return api.FilterPage{}, err
			}
		}
		select {
		case m, ok := <-st.call.responses:
			if ok {
				return st.take(m)
			}
			end := api.FilterPage{OpenTransaction: st.call.end.OpenTransaction, TailUnconfirmed: st.call.end.TailUnconfirmed}
			if again, err := st.callEnded(); !again {
				return end, err
			}
		case <-st.call.back:
			st.cancelCall()
		case <-ctx.Done():
			return api.FilterPage{}, ctx.Err()
		}
	}
}

// take checks that a response continues the stream, and advances the position.
func (st *filterStream) take(m *logv1.FilterEntriesResponse) (api.FilterPage, error) {
	before, c := st.call.before, m.GetCounts()
	page := api.FilterPage{
		Next: fragment.LSN(m.GetNextLsn()), Tail: fragment.LSN(m.GetTailLsn()), Cleaned: rpc.CleanedFrom(m.GetCleaned()),
		Age: time.Duration(min(m.GetAgeMicros(), math.MaxInt64/1000)) * time.Microsecond,
		Counts: api.FilterCounts{
			Scanned: before.Scanned + c.GetScanned(), ScannedBytes: before.ScannedBytes + c.GetScannedBytes(), Matched: before.Matched + c.GetMatched(),
			MissingField: before.MissingField + c.GetMissingField(), NotJSON: before.NotJSON + c.GetNotJson(), Failed: before.Failed + c.GetFailed(),
		},
	}
	page.Warnings = slices.Clone(st.call.warnings)
	for _, warning := range m.GetWarnings() {
		if len(page.Warnings) < warningsMax && !slices.Contains(page.Warnings, warning) {
			page.Warnings = append(page.Warnings, warning)
		}
	}
	for _, e := range m.GetEntries() {
		page.Matches = append(page.Matches, matchFrom(e))
	}
	matched := page.Counts.Matched - st.counts.Matched
	if !st.continuesWith(page) || st.r.Limit != 0 && matched > st.r.Limit {
		st.cancelCall()
		return api.FilterPage{}, protocolErrorf("%d matches up to LSN %d do not continue a read at LSN %d", matched, page.Next, st.Position())
	}
	st.outage = outage{}
	st.counts, st.warnings = page.Counts, page.Warnings
	st.moved(page.Next)
	noteHistory(&st.r.ReadRequest, m.GetHistory())
	if countAgainstLimit(&st.r.ReadRequest, matched) {
		st.end = io.EOF
	}
	if m.GetClosed() {
		st.end = fmt.Errorf("%w: it ends before LSN %d", api.ErrLogClosed, page.Next)
	}
	return page, nil
}

// continuesWith reports whether the matches and the position of a page are in the read's order.
func (st *filterStream) continuesWith(page api.FilterPage) bool {
	at := st.Position()
	for _, m := range page.Matches {
		if st.isBehind(m.LSN, at) || st.r.Backward && m.LSN == at {
			return false
		}
		at = st.r.Past(m.LSN, m.LSN+1)
	}
	return page.Next != 0 && !st.isBehind(page.Next, at)
}

// isBehind reports whether the read passes position a before b.
func (st *filterStream) isBehind(a, b fragment.LSN) bool {
	if st.r.Backward {
		return a > b
	}
	return a < b
}

func matchFrom(e *logv1.Entry) api.Match {
	match := api.Match{Entry: fragment.Entry{Data: e.GetData()}, LSN: fragment.LSN(e.GetLsn()), Time: fragment.Micros(e.GetTimeMicros())}
	for _, h := range e.GetHeaders() {
		match.Headers = append(match.Headers, fragment.Header{Key: h.GetKey() + string(h.GetBinaryKey()), Value: h.GetValue()})
	}
	return match
}

// callEnded reports whether the stream should resume with a new call. If not, err is the result for Next.
func (st *filterStream) callEnded() (again bool, err error) {
	call := st.call
	st.call = nil
	if errors.Is(call.err, io.EOF) {
		st.end = io.EOF
		return false, io.EOF
	}
	again, err = st.pool.streamEnded(call.used, call.err)
	loss, lost := errors.AsType[*api.DataLossError](err)
	if !lost {
		return again, err
	}
	if past := st.r.Past(loss.From, loss.To); st.isBehind(st.Position(), past) {
		st.moved(past)
		st.outage = outage{}
		if st.r.To != 0 && !st.isBehind(past, st.r.To) {
			st.end = io.EOF
		}
	}
	return again, err
}

func (st *filterStream) cancelCall() {
	if st.call != nil {
		st.call.cancel()
		st.call = nil
	}
}

// Close implements api.FilterStream.
func (st *filterStream) Close() error {
	st.closed = true
	st.cancelCall()
	return nil
}
