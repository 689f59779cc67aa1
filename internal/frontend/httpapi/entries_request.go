package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/streams"
)

// entriesRequest is the query of GET /v1/entries.
type entriesRequest struct {
	start  syntax.Start
	life   life // that start is meant for
	to     fragment.LSN
	limit  uint64
	where  string
	follow bool
	warner warner

	largeValues bool // a large value is a line, and no error
	backward    bool
	events      bool // the response is server-sent events
}

// selects reports whether the read may leave out entries, so that its limit says nothing about its end.
func (q entriesRequest) selects() bool { return q.where != "" || q.largeValues }

func parseEntriesRequest(rawQuery string, header http.Header, now time.Time) (q entriesRequest, err error) {
	query, err := parseParameters(rawQuery, "from", "life", "to", "limit", "where", "follow", "live", "backward", "strict", "large_values")
	if err != nil {
		return q, err
	}
	q.where = query.Get("where")
	if query.Has("where") && q.where == "" {
		return q, badRequest("where is empty; want an expression such as json.status >= 500")
	}
	if err := q.parseSwitches(query); err != nil {
		return q, err
	}
	if id := header.Get("Last-Event-ID"); id != "" && q.events {
		from, err := fromOfEventID(id)
		if err != nil {
			return q, err
		}
		query.Set("from", from)
	}
	if err := q.parseStart(query, now); err != nil {
		return q, err
	}
	to, err := parseCount(query, "to", 1)
	if err != nil {
		return q, err
	}
	q.to = fragment.LSN(to)
	if q.limit, err = parseCount(query, "limit", 0); err != nil {
		return q, err
	}
	if q.backward {
		return q, q.checkBackward()
	}
	return q, q.checkForward()
}

func (q *entriesRequest) parseSwitches(query url.Values) (err error) {
	if q.follow, q.events, err = parseFollow(query); err != nil {
		return err
	}
	if q.backward, err = parseSwitch(query, "backward"); err != nil {
		return err
	}
	if q.warner.strict, err = parseStrict(query); err != nil {
		return err
	}
	q.largeValues, err = parseSwitch(query, "large_values")
	return err
}

// parseFollow reads the parameters follow and live.
func parseFollow(query url.Values) (follow, events bool, err error) {
	follow, err = parseSwitch(query, "follow")
	events = query.Has("live")
	switch {
	case err != nil:
	case events && query.Get("live") != liveEvents:
		err = badRequest("live is %.40q; want %s, or the parameter follow for JSON Lines", query.Get("live"), liveEvents)
	case events && query.Has("follow") && !follow:
		err = badRequest("live=%s always follows; leave out one of live and follow", liveEvents)
	}
	return follow || events, events, err
}

func (q *entriesRequest) parseStart(query url.Values, now time.Time) (err error) {
	if q.life, err = lifeIn(query); err != nil {
		return err
	}
	from := query.Get("from")
	if p, err := parsePosition(from); err == nil {
		q.start, q.life = syntax.Start{From: api.FromLSN, N: uint64(p.next)}, cmp.Or(p.life, q.life)
		q.warner.deletions.NeededFrom = p.neededFrom
	} else if query.Has("from") {
		if q.start, err = syntax.ParseStart(from, now.UTC()); err != nil {
			return badRequest("from is %.80q; %s; or a Stream-Next-Offset. In a URL, + is written %%2B", from, strings.Replace(err.Error(), "local time", "UTC", 1))
		}
		if q.start.From == api.FromLSN {
			_, q.warner.deletions.NeededFrom = cutNeededFrom(query.Get("life"))
		}
	} else if q.backward {
		q.start.From = api.FromTail
	}
	q.warner.deletions.Start(q.start.From)
	return nil
}

// checkForward refuses parameters that do not fit together.
func (q entriesRequest) checkForward() error {
	switch {
	case q.to != 0 && q.start.From == api.FromLSN && uint64(q.to) < q.start.N:
		return badRequest("to is %d, which lies before from, %d", q.to, q.start.N)
	case q.events && q.limit != 0:
		return badRequest("live=%s takes no limit, which each reconnection would begin anew; from=-50 starts with the last 50 entries", liveEvents)
	}
	return nil
}

func (q entriesRequest) startTime() fragment.Micros {
	return fragment.Micros(max(q.start.Time.Add(time.Microsecond-1).UnixMicro(), 0))
}

// read returns the forward read of a log whose tail is known. It always follows, so that it waits for this
// node to learn of that tail. Its caller asks only for entries that exist, and resolves api.FromLast.
func (q entriesRequest) read(st stream, state streams.Result) api.ReadRequest {
	tail := state.Tail
	r := api.ReadRequest{Log: st.ID, From: q.start.From, Value: q.start.N, To: q.to, Limit: q.limit, Follow: true, Level: api.Level{AtLeast: tail - 1}}
	switch r.From {
	case api.FromTail:
		r.From, r.Value = api.FromLSN, uint64(tail)
	case api.FromLast:
		r.From, r.Value = api.FromEarliest, 0
	case api.FromTime:
		r.Time = q.startTime()
	}
	if !q.follow {
		r.To = min(cmp.Or(q.to, tail), tail)
	}
	return r
}

// openScan opens a read with the request's filter, and its rule for large values.
func (q entriesRequest) openScan(ctx context.Context, logs filter.Logs, r api.ReadRequest) (*filter.Scan, error) {
	open := filter.OpenEntries
	if q.largeValues {
		open = filter.OpenValues
	}
	return open(ctx, logs, api.FilterRequest{ReadRequest: r, Where: q.where})
}
