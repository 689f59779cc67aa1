package httpapi

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// cursorJSON is a cursor in a response. docs/use/http.md describes the routes.
type cursorJSON struct {
	Name    string    `json:"name"`
	Offset  string    `json:"offset"`
	Epoch   uint64    `json:"epoch"`
	Hold    bool      `json:"hold"`
	Updated time.Time `json:"updated"`
	Lag     *uint64   `json:"lag,omitempty"`
	Trimmed bool      `json:"trimmed,omitempty"`
}

func (r cursorRequest) cursorTo(c api.Cursor) cursorJSON {
	// An offset cannot say that its reader holds nothing, but that reader gets this cleaned part or a later one.
	reader := warner{deletions: api.Deletions{NeededFrom: min(c.TombstonesFrom, r.stream.CleanedTo)}}
	return cursorJSON{Name: c.Name, Offset: reader.offset(r.stream, c.Next), Epoch: c.Epoch, Hold: c.Hold, Updated: c.Updated.UTC()}
}

func (r cursorRequest) cursorWithLag(c api.Cursor) cursorJSON {
	j := r.cursorTo(c)
	j.Lag, j.Trimmed = &c.Lag, c.Trimmed
	return j
}

// cursorRequest is a request about the cursors of a log.
type cursorRequest struct {
	server  *Server
	cursors logservice.Cursors
	stream  stream
	name    string
	query   url.Values
}

// HandleCursors adds the routes of the cursors. cursors is called once the node is open.
func (s *Server) HandleCursors(cursors func() logservice.Cursors) {
	route := func(pattern string, h func(cursorRequest, context.Context) (any, error), parameters ...string) {
		s.Handle(pattern, func(w http.ResponseWriter, r *http.Request) error {
			query, err := url.ParseQuery(r.URL.RawQuery)
			if err != nil {
				return badRequest("the query is malformed: %v", err)
			}
			// A misspelt epoch must not turn a commit into a move that nothing fences.
			for key, values := range query {
				if len(values) > 1 || !slices.Contains(parameters, key) {
					return badRequest("the parameter %.40q is repeated or unknown; this call takes %q", key, parameters)
				}
			}
			if r.ContentLength != 0 {
				return badRequest("this call takes no body, and the parameters %q in its query", parameters)
			}
			var result any
			err = s.on(r.Context(), r.PathValue("name"), func(ctx context.Context, st stream) (err error) {
				result, err = h(cursorRequest{s, cursors(), st, r.PathValue("cursor"), query}, ctx)
				return err
			})
			if err != nil {
				return err
			}
			w.Header().Set("Cache-Control", "no-store")
			if result == nil {
				w.WriteHeader(http.StatusNoContent)
				return nil
			}
			w.Header().Set("Content-Type", jsonType)
			_ = json.NewEncoder(w).Encode(result) // fails only if the client has left
			return nil
		})
	}
	route("GET /v1/cursors/{name...}", cursorRequest.list, "after")
	route("GET /v1/cursor/{cursor}/{name...}", cursorRequest.get)
	route("POST /v1/cursor/{cursor}/{name...}", cursorRequest.open, "offset")
	route("PUT /v1/cursor/{cursor}/{name...}", cursorRequest.put, "offset", "epoch", "hold")
	route("DELETE /v1/cursor/{cursor}/{name...}", cursorRequest.delete)
}

func (r cursorRequest) list(ctx context.Context) (any, error) {
	page, err := r.cursors.Cursors(ctx, r.stream.ID, r.query.Get("after"), 0)
	all := []cursorJSON{}
	for _, c := range page {
		all = append(all, r.cursorWithLag(c))
	}
	return all, err
}

func (r cursorRequest) get(ctx context.Context) (any, error) {
	c, err := r.cursors.Cursor(ctx, r.stream.ID, r.name)
	return r.cursorWithLag(c), err
}

func (r cursorRequest) delete(ctx context.Context) (any, error) {
	return nil, r.cursors.DeleteCursor(ctx, r.stream.ID, r.name)
}

func (r cursorRequest) locate(ctx context.Context, offset string) (fragment.LSN, error) {
	p, err := parsePosition(offset)
	if err != nil {
		return 0, err
	}
	return r.server.locate(ctx, r.stream, p)
}

// position returns the offset of the request, or absent.
func (r cursorRequest) position(ctx context.Context, absent api.CursorStart) (api.CursorStart, error) {
	switch offset := r.query.Get("offset"); {
	case !r.query.Has("offset"):
		return absent, nil
	case offset == "-1":
		return api.CursorStart{From: api.FromEarliest}, nil
	case offset == "now":
		return api.CursorStart{From: api.FromTail}, nil
	default:
		lsn, err := r.locate(ctx, offset)
		return api.CursorStart{From: api.FromLSN, Value: uint64(lsn)}, err
	}
}

func (r cursorRequest) open(ctx context.Context) (any, error) {
	start, err := r.position(ctx, api.CursorStart{From: api.FromEarliest})
	if err != nil {
		return nil, err
	}
	c, err := r.cursors.OpenCursor(ctx, r.stream.ID, r.name, start)
	return r.cursorTo(c), err
}

func (r cursorRequest) put(ctx context.Context) (any, error) {
	if r.query.Has("epoch") {
		return r.commit(ctx)
	}
	to, err := r.position(ctx, api.CursorStays)
	if err != nil {
		return nil, err
	}
	var hold *bool
	switch text := r.query.Get("hold"); {
	case text == "true":
		hold = new(true)
	case text == "false":
		hold = new(false)
	case r.query.Has("hold"):
		err = badRequest("hold is %.40q; want true or false", text)
	case to == api.CursorStays:
		err = badRequest("want offset and epoch to commit, offset alone to move the cursor, or hold")
	}
	if err != nil {
		return nil, err
	}
	c, err := r.cursors.SetCursor(ctx, r.stream.ID, r.name, to, hold)
	return r.cursorTo(c), err
}

func (r cursorRequest) commit(ctx context.Context) (any, error) {
	epoch, err := strconv.ParseUint(r.query.Get("epoch"), 10, 64)
	if err != nil || r.query.Has("hold") {
		return nil, badRequest("a commit takes the epoch that POST gave and an offset, and nothing else")
	}
	next, err := r.locate(ctx, r.query.Get("offset"))
	if err != nil {
		return nil, err
	}
	c, err := r.cursors.CommitCursor(ctx, logservice.Commit{Log: r.stream.ID, Name: r.name, Epoch: epoch, Next: next})
	return r.cursorTo(c), err
}
