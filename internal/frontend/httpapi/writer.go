package httpapi

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/streams"
)

// An exclusive writer takes a stream, and names itself in each later request. The node keeps nothing of it. Its
// name is a generation, because that also fences a rival of the same term, and the life of the log, because a later
// log of the same name, or another recovery of the same backup, gives out the same generations.

const (
	writerHeader = "Wpd-Writer"
	fencedHeader = "Wpd-Fenced"
)

// ifWriter is the condition that an exclusive writer is not fenced.
var ifWriter = Condition{Header: writerHeader}

// errOtherWriter makes Server.on look for a newer log, like errOtherLife.
var errOtherWriter = Errorf(http.StatusGone, "%s belongs to another stream, for example one of this name that was deleted, so this request changed nothing", writerHeader)

// Writers is the node as the routes of exclusive writers need it.
type Writers interface {
	OpenProducer(ctx context.Context, r api.OpenRequest) (api.Opened, error)
	TrimFenced(ctx context.Context, log fragment.LogID, g fragment.Generation, before fragment.LSN) error
	logservice.FenceChecker
}

type writerRoutes struct {
	server  *Server
	writers Writers
}

// HandleWriters adds the routes by which an exclusive writer takes a stream, checks that it still has it, and trims it.
func (s *Server) HandleWriters(writers Writers) {
	routes := writerRoutes{s, writers}
	s.Handle("POST /v1/writer/{name...}", routes.take)
	s.Handle("GET /v1/writer/{name...}", routes.check, ifWriter)
	s.Handle("POST /v1/trim/{name...}", routes.trim, ifWriter)
}

func (x writerRoutes) take(w http.ResponseWriter, r *http.Request) error {
	query, err := parseParameters(r.URL.RawQuery, "term")
	if err != nil {
		return err
	}
	var term uint64
	if query.Has("term") {
		if term, err = strconv.ParseUint(query.Get("term"), 10, 64); err != nil {
			return badRequest("term is %.40q; want a decimal number from 0 to %d", query.Get("term"), uint64(math.MaxUint64))
		}
	}
	return x.serve(w, r, func(ctx context.Context, st stream) error {
		opened, err := x.writers.OpenProducer(ctx, api.OpenRequest{Log: st.ID, Exclusive: true, Term: term})
		if err != nil {
			return err
		}
		if _, err := x.server.cfg.Logs.Do(ctx, streams.Request{Log: st.ID, Post: streams.Taken(opened.Generation)}); err != nil {
			return err
		}
		w.Header().Set(writerHeader, fmt.Sprintf("%d_%s", opened.Generation, st.life()))
		st.setPosition(w.Header(), opened.Tail, false)
		return nil
	})
}

func (x writerRoutes) check(w http.ResponseWriter, r *http.Request) error {
	if _, err := parseParameters(r.URL.RawQuery); err != nil {
		return err
	}
	return x.serve(w, r, func(ctx context.Context, st stream) error {
		generation, err := st.requiredGeneration(r.Header)
		if err != nil {
			return err
		}
		result, err := x.writers.CheckFences(ctx, []logservice.Claim{{Log: st.ID, Generation: generation}}, true)
		if err != nil {
			return err
		}
		return result.Errors[0]
	})
}

func (x writerRoutes) trim(w http.ResponseWriter, r *http.Request) error {
	query, err := parseParameters(r.URL.RawQuery, "offset")
	if err != nil {
		return err
	}
	position, err := parsePosition(query.Get("offset"))
	if err != nil {
		return fmt.Errorf("the parameter offset: %w", err)
	}
	return x.serve(w, r, func(ctx context.Context, st stream) error {
		generation, err := st.requiredGeneration(r.Header)
		if err != nil {
			return err
		}
		before, err := x.server.locate(ctx, st, position)
		if err != nil {
			return err
		}
		return x.writers.TrimFenced(ctx, st.ID, generation, before)
	})
}

// serve calls f with the stream of a request that has no body, and gets none.
func (x writerRoutes) serve(w http.ResponseWriter, r *http.Request, f func(context.Context, stream) error) error {
	if r.ContentLength != 0 {
		return badRequest("this call takes no body; its parameters belong in the query")
	}
	for header := range r.Header {
		if strings.HasPrefix(header, "Stream-") {
			return badRequest("this call does not take %.80s; send that to /v1/stream/NAME", header)
		}
	}
	err := x.server.on(r.Context(), r.PathValue("name"), func(ctx context.Context, st stream) error {
		if st.Expiry(1) != 0 { // an expired stream is not found
			if _, err := x.server.cfg.Logs.Do(ctx, streams.Request{Log: st.ID}); err != nil {
				return err
			}
		}
		return f(ctx, st)
	})
	if err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// writerGeneration returns the generation of the exclusive writer that makes a request; 0: none does.
func (st stream) writerGeneration(header http.Header) (fragment.Generation, error) {
	h := headers{Header: header}
	text := h.text(writerHeader, textBytesMax)
	if text == "" {
		return 0, h.err
	}
	digits, rest, _ := strings.Cut(text, "_")
	generation, err := strconv.ParseUint(digits, 10, 64)
	taken, isLife := parseLife(rest)
	if err != nil || generation == 0 || !isLife {
		return 0, badRequest("%s is %.80q; want the value that POST /v1/writer/NAME has returned", writerHeader, text)
	}
	if taken.log != st.lifeOf(st.ID) {
		return 0, errOtherWriter
	}
	if taken.incarnation != st.Incarnation {
		fenced := &api.FencedError{What: "incarnation", Have: taken.incarnation, Want: st.Incarnation}
		return 0, fmt.Errorf("%s is from before a recovery of the cluster, or from another recovery: %w", writerHeader, fenced)
	}
	return fragment.Generation(generation), nil
}

// requiredGeneration is writerGeneration for a request that only an exclusive writer makes.
func (st stream) requiredGeneration(header http.Header) (fragment.Generation, error) {
	generation, err := st.writerGeneration(header)
	if err == nil && generation == 0 {
		err = badRequest("%s is missing; want the value that POST /v1/writer/NAME has returned", writerHeader)
	}
	return generation, err
}
