package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/wpd-io/wpd"
)

const (
	requestTimeout = 30 * time.Second
	valueBytesMax  = 512 << 10
)

var errNotPrimary = errors.New("this server is not the primary, or is still starting")

func (s *server) handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /kv/{key...}", endpoint(s.read))
	mux.Handle("PUT /kv/{key...}", endpoint(s.write))
	mux.Handle("DELETE /kv/{key...}", endpoint(s.write))
	mux.HandleFunc("POST /promote", func(w http.ResponseWriter, _ *http.Request) {
		s.promote()
		w.WriteHeader(http.StatusAccepted)
	})
	return mux
}

// endpoint answers a request with a status, and with a body or an error.
type endpoint func(ctx context.Context, r *http.Request, query url.Values) (int, []byte, error)

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	query, err := url.ParseQuery(r.URL.RawQuery) // r.URL.Query would drop a malformed condition
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	status, body, err := e(ctx, r, query)
	if err != nil {
		http.Error(w, err.Error(), status)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.WriteHeader(status)
	_, _ = w.Write(body) // only a client that has left makes this fail
}

// read returns a key's value. With ?lsn=N, any server answers once it has applied that write. Without,
// only the primary answers, and the read is linearizable.
func (s *server) read(ctx context.Context, r *http.Request, query url.Values) (int, []byte, error) {
	var atLeast uint64
	var err error
	if query.Has("lsn") {
		if atLeast, err = strconv.ParseUint(query.Get("lsn"), 10, 64); err != nil {
			return http.StatusBadRequest, nil, fmt.Errorf("lsn must be the answer to a write, or 0: %w", err)
		}
	} else if err := s.confirmPrimary(ctx); err != nil {
		return http.StatusServiceUnavailable, nil, err
	}
	v, err := s.store.view(ctx, wpd.LSN(atLeast))
	if err != nil {
		return http.StatusServiceUnavailable, nil, err
	}
	value, found, err := get(v, dataKey([]byte(r.PathValue("key"))))
	if err := errors.Join(err, v.Close()); err != nil {
		return http.StatusInternalServerError, nil, err
	}
	if !found {
		return http.StatusNotFound, nil, nil
	}
	return http.StatusOK, value, nil
}

// confirmPrimary must precede a linearizable read. A successor may have taken writes that this server lacks,
// and the server may not know of it yet.
func (s *server) confirmPrimary(ctx context.Context) error {
	w := s.writer.Load()
	if w == nil {
		return errNotPrimary
	}
	return w.Confirm(ctx)
}

// write appends a command, waits until the store has applied it, and returns its LSN.
func (s *server) write(ctx context.Context, r *http.Request, query url.Values) (int, []byte, error) {
	value, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, valueBytesMax))
	if err != nil {
		return http.StatusBadRequest, nil, fmt.Errorf("read a value of at most %d bytes: %w", valueBytesMax, err)
	}
	c := command{
		ID: rand.Text(), Key: []byte(r.PathValue("key")), Value: value,
		Delete: r.Method == http.MethodDelete, IfAbsent: query.Has("if-absent"),
	}
	if query.Has("if") {
		c.IfValue = []byte(query.Get("if"))
	}
	entry, err := json.Marshal(c)
	if err != nil {
		return http.StatusInternalServerError, nil, err
	}
	w := s.writer.Load()
	if w == nil {
		return http.StatusServiceUnavailable, nil, errNotPrimary
	}
	result := make(chan bool, 1)
	s.store.waiting.Store(c.ID, result)
	defer s.store.waiting.Delete(c.ID)

	lsn, err := w.Append(ctx, entry) // concurrent calls share batches, and the batches are pipelined
	_, tooLarge := errors.AsType[*wpd.LimitError](err)
	switch {
	case errors.Is(err, wpd.ErrUncertain) || errors.Is(err, wpd.ErrStored):
		return http.StatusGatewayTimeout, nil, err
	case tooLarge:
		return http.StatusBadRequest, nil, err
	case err != nil: // the entry is not in the log, and never will be
		return http.StatusServiceUnavailable, nil, err
	}
	select {
	case held := <-result:
		if !held {
			return http.StatusPreconditionFailed, nil, errors.New("the condition does not hold")
		}
		return http.StatusOK, fmt.Appendf(nil, "%d\n", lsn), nil
	case <-ctx.Done():
		return http.StatusGatewayTimeout, nil, fmt.Errorf("the write is stored at LSN %d, but not applied here: %w", lsn, ctx.Err())
	}
}
