package server

import (
	"context"
	"errors"

	"google.golang.org/grpc/metadata"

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
	convert := valuesTo
	if len(metadata.ValueFromIncomingContext(stream.Context(), api.MetadataValueHeaders)) > 0 {
		convert = entriesTo
	}
	return x.s.serveRead(stream.Context(), func(ctx context.Context) error {
		request := api.PrefixRequest{Prefix: m.GetPrefix(), From: m.GetFrom(), Follow: m.GetFollow(), AllowIncomplete: !isStrict(ctx, m.Strict)}
		request.AllowStale = m.GetAllowStale()
		source, err := x.s.logs.ReadPrefix(ctx, request)
		if err != nil {
			return err
		}
		defer source.Close() //nolint:errcheck // it only frees memory
		page := api.PrefixPage{Position: source.Position()}
		sentEntries := false
		for {
			sentEntries = sentEntries || len(page.Runs) > 0 || len(page.MissedDeletions) > 0
			if err := x.s.sendPage(stream, prefixPageTo(page, convert), source.Release); err != nil {
				return err
			}
			// A source that has pages at hand need not look at the context, and a drain must not wait for all of them.
			if err := context.Cause(ctx); err != nil {
				return err
			}
			page, err = source.Next(ctx)
			switch loss, lost := errors.AsType[*api.PrefixLossError](err); {
			case lost && sentEntries:
				return errLossIsNext
			case lost:
				return prefixLoss{loss}
			case err != nil:
				return err
			}
		}
	})
}

// errLossIsNext takes the place of a loss in a call that has sent entries. Some gRPC libraries drop unread responses when
// an error arrives, and a client that went on behind the loss would skip their entries.
var errLossIsNext = &api.BusyError{What: api.PrefixLossIsNext}

// prefixLoss gives rpc.ToError the details of a loss.
type prefixLoss struct{ *api.PrefixLossError }

func (e prefixLoss) LogName() string { return e.Name }
func (e prefixLoss) Resume() string  { return e.Position }

func prefixPageTo(page api.PrefixPage, convert func([]api.Match) []*logv1.Entry) *logv1.ReadPrefixResponse {
	response := &logv1.ReadPrefixResponse{Position: page.Position, CaughtUp: page.CaughtUp, MissedDeletions: page.MissedDeletions}
	for _, run := range page.Runs {
		response.Logs = append(response.Logs, &logv1.PrefixEntries{Log: run.Name, LogId: uint64(run.Log), Entries: convert(run.Entries)})
	}
	return response
}
