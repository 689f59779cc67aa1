package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// prefixStream reads the logs under a prefix, from one call to the next. It implements api.PrefixStream.
type prefixStream struct {
	pool     *pool
	r        api.PrefixRequest           // From is a position once a node has answered, so a resumption never takes a new tail
	call     *pagedCall[rpc.PrefixFrame] // nil: it has ended
	last     *rpc.PrefixFrame            // that of the page which the caller has
	outage   outage
	caughtUp bool // a page has said so; each call says it again
	closed   bool
}

// ReadPrefix implements api.PrefixReader.
func (s *Service) ReadPrefix(ctx context.Context, r api.PrefixRequest) (api.PrefixStream, error) {
	if err := api.CheckPrefix(r.Prefix); err != nil {
		return nil, err
	}
	if !utf8.ValidString(r.From) || len(r.From) > rpc.MessageBytesMax/2 { // it could not be sent
		return nil, fmt.Errorf("%w: the position %.40q is malformed; want %s, %s or the position of a page",
			api.ErrInvalid, r.From, api.PrefixEarliest, api.PrefixTail)
	}
	st := &prefixStream{pool: s.pool, r: r}
	if err := s.pool.attempt(ctx, anyNode, callTries, func(n *node) error { return st.open(ctx, n) }); err != nil {
		return nil, err
	}
	return st, nil
}

// open makes a call at a node, and waits for its first response as long as ctx allows.
func (st *prefixStream) open(ctx context.Context, n *node) error {
	call, first, err := openPaged(ctx, st.pool, n, st.begin)
	if err != nil {
		return err
	}
	st.call = call
	st.r.From = first.Page.Position
	return nil
}

// begin sends the request, and returns the first response, which has the position at which the call starts.
func (st *prefixStream) begin(ctx context.Context, c *conn) (grpc.ServerStreamingClient[rpc.PrefixFrame], *rpc.PrefixFrame, error) {
	ctx = metadata.AppendToOutgoingContext(ctx, api.MetadataValueHeaders, "1")
	request := &logv1.ReadPrefixRequest{Prefix: st.r.Prefix, From: st.r.From, Follow: st.r.Follow, AllowStale: st.r.AllowStale, Strict: new(!st.r.AllowIncomplete)}
	request.PageEndAfter = st.r.PageEndAfter
	call, err := logv1.NewPrefixServiceClient(c.ClientConn).ReadPrefix(ctx, request, grpc.MaxCallRecvMsgSize(pageBytesMax))
	if err != nil {
		return nil, nil, err
	}
	in := &grpc.GenericClientStream[logv1.ReadPrefixRequest, rpc.PrefixFrame]{ClientStream: call}
	first, err := in.Recv()
	switch {
	case errors.Is(err, io.EOF):
		err = protocolErrorf("a read of a prefix ends before it starts")
	case err == nil && !hasOnlyPosition(first.Page):
		err = protocolErrorf("a read of a prefix does not begin with its position")
	}
	return in, first, err
}

func hasOnlyPosition(page api.PrefixPage) bool {
	return page.Position != "" && len(page.Runs) == 0 && !page.CaughtUp
}

// Position implements api.PrefixStream.
func (st *prefixStream) Position() string { return st.r.From }

// Next implements api.PrefixStream.
func (st *prefixStream) Next(ctx context.Context) (api.PrefixPage, error) {
	st.last.Free()
	st.outage.renewDeadline()
	for {
		switch {
		case st.closed:
			return api.PrefixPage{}, api.ErrClosed
		case st.caughtUp && !st.r.Follow:
			return api.PrefixPage{}, io.EOF
		case st.call == nil:
			if err := st.outage.resume(ctx, st.pool, st.open); err != nil {
				return api.PrefixPage{}, err
			}
		}
		select {
		case m, ok := <-st.call.responses:
			if ok {
				st.last = m
				return st.take(m.Page)
			}
			if again, err := st.callEnded(); !again {
				return api.PrefixPage{}, err
			}
		case <-st.call.back:
			st.Release()
		case <-ctx.Done():
			return api.PrefixPage{}, ctx.Err()
		}
	}
}

// take checks a page, and advances the position.
func (st *prefixStream) take(page api.PrefixPage) (api.PrefixPage, error) {
	if page.Position == "" { // it would mean the earliest entries
		st.Release()
		return api.PrefixPage{}, protocolErrorf("a page of a prefix has no position")
	}
	if missed := page.MissedDeletions; len(missed) > 0 && !st.r.AllowIncomplete { // a node of 0.8.0 is never strict
		st.Release()
		return api.PrefixPage{}, &api.MissedDeletionsError{Log: missed[0]}
	}
	page.CaughtUp = page.CaughtUp && !st.caughtUp
	st.outage = outage{}
	st.r.From = page.Position
	for _, run := range page.Runs {
		st.r.PageEndAfter -= min(st.r.PageEndAfter, uint64(len(run.Entries)))
	}
	st.caughtUp = st.caughtUp || page.CaughtUp
	return page, nil
}

// callEnded reports whether the stream should resume with a new call. If not, err is the result for Next.
func (st *prefixStream) callEnded() (again bool, err error) {
	call := st.call
	st.call = nil
	if errors.Is(call.err, io.EOF) {
		return false, protocolErrorf("a read of a prefix ends early")
	}
	again, err = st.pool.streamEnded(call.used, call.err)
	details := detailsOf(call.err)
	if details.GetWhat() == api.PrefixLossIsNext {
		return true, nil
	}
	gap := prefixGapFrom(err, details)
	if gap == nil {
		return again, err
	}
	st.r.From = details.GetResume()
	st.outage = outage{}
	return false, gap
}

// prefixGapFrom returns the *api.PrefixLossError or *api.PrefixTrimError that a call has ended with, or nil.
func prefixGapFrom(err error, details *logv1.Error) error {
	name, position := details.GetWhat(), details.GetResume()
	if position == "" {
		return nil
	}
	if loss, ok := errors.AsType[*api.DataLossError](err); ok {
		return &api.PrefixLossError{Name: name, Position: position, Loss: loss}
	}
	if details.GetReason() == logv1.ErrorReason_ERROR_REASON_TRIMMED {
		trim := api.PrefixTrim{Name: name, Log: fragment.LogID(details.GetLogId()), From: fragment.LSN(details.GetFrom()), To: fragment.LSN(details.GetTo())}
		return &api.PrefixTrimError{Trim: trim, Position: position}
	}
	return nil
}

// Release implements api.PrefixStream. It ends the call, and Next makes another.
func (st *prefixStream) Release() {
	if st.call != nil {
		st.call.cancel()
		st.call = nil
	}
}

// Close implements api.PrefixStream.
func (st *prefixStream) Close() error {
	st.closed = true
	st.Release()
	return nil
}
