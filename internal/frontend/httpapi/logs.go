package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
)

const logsPageMax = 1000

// HandleLogs adds the routes that serve any log as JSON Lines, and the list of logs.
func (s *Server) HandleLogs(logs logservice.Logs) {
	s.Handle("GET /v1/entries/{name...}", s.getEntries)
	s.Handle("POST /v1/entries/{name...}", s.traced(s.postEntries), appendConditions...)
	s.Handle("GET /v1/logs", func(w http.ResponseWriter, r *http.Request) error { return s.listLogs(w, r, logs) })
}

func (s *Server) listLogs(w http.ResponseWriter, r *http.Request, logs logservice.Logs) error {
	query, err := parseParameters(r.URL.RawQuery, "prefix", "after", "limit", "strict")
	if err != nil {
		return err
	}
	for _, key := range []string{"prefix", "after"} {
		if strings.Contains(query.Get(key), " ") {
			return badRequest("%s is %.300q, but no log's name has a space; in the query of a URL, write + as %%2B", key, query.Get(key))
		}
	}
	strict, err := parseStrict(query)
	if err != nil {
		return err
	}
	asked, err := parseCount(query, "limit", 1)
	if err != nil {
		return err
	} else if asked > logsPageMax {
		return badRequest("limit is %d, and a page has at most %d logs; the header Link leads to the next", asked, logsPageMax)
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	limit, call := int(cmp.Or(asked, logsPageMax)), auth.From(ctx)
	// A page is short if a log is deleted meanwhile, so only an empty one proves the end.
	var found []api.LogInfo
	for after := query.Get("after"); len(found) <= limit; after = found[len(found)-1].Name {
		page, err := logcall.List(ctx, call, logs, logservice.Listing{Prefix: query.Get("prefix"), After: after, Limit: limit + 1 - len(found), AllowStale: !strict})
		if err != nil {
			return err
		} else if len(page) == 0 {
			break
		}
		found = append(found, page...)
	}
	if err := logservice.CheckConfirmed(found[:min(len(found), limit)]...); err != nil && strict {
		return err
	}
	var body bytes.Buffer
	lines := jsonlines.NewEncoder(&body)
	for _, info := range found[:min(len(found), limit)] {
		if info.Fork.Source != "" && !call.Sees(info.Fork.Source) {
			info.Fork.Source = ""
		}
		if err := lines.Encode(jsonlines.LogOf(info)); err != nil {
			return err
		}
	}
	hold := s.holdResponse(r.Context())
	defer hold.Release()
	if !hold.TryTake(body.Cap()) {
		return errResponsesFull
	}
	if len(found) > limit {
		query.Set("after", found[limit-1].Name)
		setNextPage(w.Header(), "logs", query)
	}
	_ = newLinesWriter(w, r).write(body.Bytes(), true) // fails only if the client has left
	return nil
}
