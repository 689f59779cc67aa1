package subscriptions

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
)

// source is a read of a subscription's log or prefix, from its position on.
type source interface {
	// next waits for a page. The page's lists are valid until the next call.
	next(ctx context.Context) (page, error)
	close()
}

// page is what comes before a new position.
type page struct {
	api.PrefixPage
	gaps   []gap
	next   fragment.LSN // the position in a single log
	closed bool         // that log ends there
}

// gap is entries that were trimmed or lost before they were read.
type gap struct {
	log      fragment.LogID
	from, to fragment.LSN
	text     string
}

func trimmedGap(log fragment.LogID, from, to fragment.LSN) gap {
	return gap{log, from, to, fmt.Sprintf("the entries before LSN %d were trimmed before they were done", to)}
}

// gapOf reports whether a read of a log at an LSN has failed with a gap.
func gapOf(log fragment.LogID, at fragment.LSN, err error) (gap, bool) {
	if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok {
		return trimmedGap(log, at, trimmed.First), true
	}
	if loss, ok := errors.AsType[*api.DataLossError](err); ok {
		return gap{log, max(at, loss.From), loss.To, loss.Error()}, true
	}
	return gap{}, false
}

func (s *Service) openSource(ctx context.Context, h header) (source, error) {
	if h.log != 0 {
		tail, _, err := s.cfg.Logs.Tail(ctx, h.log, api.Level{Linearizable: true, Stable: true})
		return &logSource{logs: s.cfg.Sources, log: h.log, name: h.source, at: h.next, tail: tail}, err
	}
	from, err := s.cfg.Sources.AfterRecovery(ctx, h.source, h.position, h.incarnation)
	if err != nil {
		return nil, err
	}
	stream, err := s.cfg.Sources.ReadPrefix(ctx, api.PrefixRequest{Prefix: h.source, From: from, Follow: true, AllowIncomplete: true})
	return prefixSource{stream}, err
}

// logSource reads a log up to the tail that it had at first, and then follows it.
type logSource struct {
	logs     filter.Logs
	log      fragment.LogID
	name     string
	at, tail fragment.LSN
	follows  bool
	scan     *filter.Scan
}

func (l *logSource) next(ctx context.Context) (page, error) {
	found, err := l.read(ctx)
	var p page
	switch g, isGap := gapOf(l.log, l.at, err); {
	case err == nil:
		l.at = found.Next
		if len(found.Matches) > 0 {
			p.Runs = []api.PrefixRun{{Log: l.log, Entries: found.Matches}}
		}
	case isGap:
		l.close()
		l.at = g.to
		p.gaps = []gap{g}
	case err == io.EOF && !l.follows:
		l.close()
		l.at = max(l.at, l.tail)
		l.follows = true
		p.CaughtUp = true
	case errors.Is(err, api.ErrLogClosed):
		p.closed = true
	default:
		return page{}, err
	}
	p.next = l.at
	return p, nil
}

func (l *logSource) read(ctx context.Context) (_ api.FilterPage, err error) {
	if !l.follows && l.at >= l.tail {
		return api.FilterPage{}, io.EOF
	}
	if l.scan == nil {
		r := api.ReadRequest{Log: l.log, From: api.FromLSN, Value: uint64(l.at), Follow: l.follows, WholeTopic: !namesPartition(l.name)}
		r.Level.AtLeast = l.tail - 1
		if !l.follows {
			r.To = l.tail
		}
		if l.scan, err = filter.OpenValues(ctx, l.logs, api.FilterRequest{ReadRequest: r}); err != nil {
			return api.FilterPage{}, err
		}
	}
	return l.scan.Next(ctx)
}

func (l *logSource) close() {
	if l.scan != nil {
		l.scan.Release()
		l.scan = nil
	}
}

type prefixSource struct{ stream api.PrefixStream }

func (p prefixSource) next(ctx context.Context) (page, error) {
	found, err := p.stream.Next(ctx)
	result := page{PrefixPage: found}
	if loss, ok := errors.AsType[*api.PrefixLossError](err); ok {
		result.Position = loss.Position
		result.gaps = []gap{{loss.Loss.Log, loss.Loss.From, loss.Loss.To, loss.Loss.Error()}}
		return result, nil
	}
	for _, t := range found.Trimmed {
		from := t.From
		if from == 0 { // at least that entry is unread
			from = t.To - 1
		}
		result.gaps = append(result.gaps, trimmedGap(t.Log, from, t.To))
	}
	return result, err
}

func (p prefixSource) close() { _ = p.stream.Close() } // it only frees
