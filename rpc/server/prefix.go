package server

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// prefixService is wpd.log.v1.PrefixService.
type prefixService struct {
	logv1.UnimplementedPrefixServiceServer
	s *Server
}

// ReadPrefix sends one response per page, after a first one that has only the position. Like scan, it sends copies, and
// frees what it has fetched if the client stalls.
func (x *prefixService) ReadPrefix(m *logv1.ReadPrefixRequest, stream logv1.PrefixService_ReadPrefixServer) error {
	valueHeaders := wantsValueHeaders(stream.Context())
	return x.s.serveRead(stream.Context(), func(ctx context.Context) error {
		request := api.PrefixRequest{Prefix: m.GetPrefix(), From: m.GetFrom(), Follow: m.GetFollow(), AllowIncomplete: !isStrict(ctx, m.Strict)}
		request.AllowStale = m.GetAllowStale()
		request.PageEndAfter = m.GetPageEndAfter()
		source, err := x.s.logs.ReadPrefix(ctx, request)
		if err != nil {
			return err
		}
		defer source.Close() //nolint:errcheck // it only frees memory
		page := api.PrefixPage{Position: source.Position()}
		sentNews := false
		for {
			sentNews = sentNews || page.HasNews()
			frame, err := rpc.NewPrefixFrame(page, valueHeaders)
			if err != nil {
				return err
			}
			if err := x.s.sendPage(stream, frame, frame.Size(), source.Release); err != nil {
				return err
			}
			// A source that has pages at hand need not look at the context, and a drain must not wait for all of them.
			if err := context.Cause(ctx); err != nil {
				return err
			}
			page, err = source.Next(ctx)
			if _, _, isGap := api.PrefixGap(err); isGap && sentNews {
				return errGapIsNext
			}
			if err != nil {
				return err
			}
		}
	})
}

func wantsValueHeaders(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, api.MetadataValueHeaders)) > 0
}

// entryConverter returns entriesTo for a caller that asks for the headers of large values, and otherwise valuesTo.
func entryConverter(ctx context.Context) func([]api.Match) []*logv1.Entry {
	if wantsValueHeaders(ctx) {
		return entriesTo
	}
	return valuesTo
}

// errGapIsNext takes the place of a loss or a trim in a call that has sent entries or notices. Some gRPC libraries drop
// unread responses when an error arrives, and a client that went on from the error's position would skip them.
var errGapIsNext = &api.BusyError{What: api.PrefixLossIsNext}
