package httpapi

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/streams"
)

// transferRoutes serves snapshots and values as plain bodies.
type transferRoutes struct {
	server    *Server
	transfers logservice.Transfers
	snapshots logservice.Snapshots
}

// HandleTransfers adds the routes of snapshots and values.
func (s *Server) HandleTransfers(transfers logservice.Transfers, snapshots logservice.Snapshots) {
	x := transferRoutes{s, transfers, snapshots}
	s.Handle("PUT /v1/snapshot/{name...}", x.putSnapshot, ifWriter)
	s.Handle("GET /v1/snapshot/{name...}", x.getSnapshot)
	s.Handle("DELETE /v1/snapshot/{name...}", x.deleteSnapshot)
	s.Handle("GET /v1/snapshots/{name...}", x.listSnapshots)
	s.Handle("POST /v1/value/{name...}", s.traced(x.postValue), appendConditions...)
	s.Handle("GET /v1/value/{name...}", x.getValue)
}

// find returns the stream of a request, after check has accepted it. The transfer itself cannot run under Server.on,
// which has a time limit and may call its function twice.
func (x transferRoutes) find(r *http.Request, check func(context.Context, stream) error) (found stream, err error) {
	err = x.server.on(r.Context(), r.PathValue("name"), func(ctx context.Context, st stream) error {
		found = st
		if _, err := x.server.cfg.Logs.Do(ctx, streams.Request{Log: st.ID, Renew: st.renews()}); err != nil || check == nil {
			return err
		}
		return check(ctx, st)
	})
	return found, err
}

func (st stream) transferCall(r *http.Request) logservice.Transfer {
	return logservice.Transfer{Log: st.ID, Name: st.name, Client: pacerOf(r.Context())}
}

// lifeIn reads the parameter life. It is zero if that is absent.
func lifeIn(query url.Values) (life, error) {
	if !query.Has("life") {
		return life{}, nil
	}
	text := query.Get("life")
	if text == "" {
		return life{}, badRequest("life is empty; want the Log-Life of an earlier response, or leave it out")
	}
	text, _ = cutNeededFrom(text)
	text, history := api.CutHistory(text, 0)
	l, ok := parseLife(text)
	l.history = history
	if !ok {
		return life{}, errOtherLife
	}
	return l, nil
}

// uploadBody reads the body of a transfer. It returns io.EOF only after a whole one.
type uploadBody struct {
	server  *Server
	request *http.Request
	most    int64
	want    int64 // the parameter bytes; -1: it is absent
	got     int64
	err     error // of all further reads
}

// newUploadBody refuses what the request's head shows to be wrong.
func (s *Server) newUploadBody(r *http.Request, query url.Values, most int64) (*uploadBody, error) {
	if err := cmp.Or(checkWhole(r), checkEncoding(r)); err != nil {
		return nil, err
	}
	b := &uploadBody{server: s, request: r, most: most, want: -1}
	if query.Has("bytes") {
		want, err := parseCount(query, "bytes", 0)
		if err != nil {
			return nil, err
		}
		b.want = int64(want)
	}
	switch {
	case r.ContentLength >= 0:
		return b, b.checkSize(r.ContentLength, true)
	case b.want >= 0:
		return b, b.checkSize(b.want, true)
	}
	return b, nil
}

// checkSize checks the size of the whole body, or of its beginning. An empty body needs the parameter bytes, because it
// is what a forgotten file or a failed command in a pipe gives.
func (b *uploadBody) checkSize(size int64, whole bool) error {
	switch {
	case size > b.most:
		return Errorf(http.StatusRequestEntityTooLarge, "the body has more than %d bytes, which is the limit", b.most)
	case b.want >= 0 && size > b.want:
		return badRequest("the body has more than the %d bytes of the parameter bytes, so it does not count", b.want)
	case whole && size < b.want:
		return badRequest("the body has %d bytes, and not the %d of the parameter bytes, so it does not count", size, b.want)
	case whole && size == 0 && b.want < 0:
		return badRequest("the body is empty; add bytes=0 to the query if that is meant")
	}
	return nil
}

func (b *uploadBody) Read(p []byte) (n int, _ error) {
	if b.err == nil {
		n, b.err = b.read(p[:min(len(p), pieceBytes)])
	}
	return n, b.err
}

func (b *uploadBody) read(p []byte) (int, error) {
	if b.server.ctx.Err() != nil {
		return 0, errShutdown
	}
	n, err := pacerOf(b.request.Context()).read(b.request.Body, p)
	b.got += int64(n)
	switch {
	case err == errAborted:
		return 0, &api.BusyError{What: err.Error()}
	case err != nil && err != io.EOF:
		return 0, badRequest("the body is incomplete, so it does not count: %v", err)
	}
	if err := b.checkSize(b.got, err == io.EOF); err != nil {
		return 0, err
	}
	return n, err
}

// explain returns the body's own error in the place of the one that it has caused.
func (b *uploadBody) explain(err error) error {
	if b.err != nil && b.err != io.EOF {
		return b.err
	}
	return err
}

// checkNoRange refuses to resume a download. After a 200 or a 416, clients keep the bytes that they have, which may be
// those of another snapshot.
func checkNoRange(r *http.Request) error {
	if part := r.Header.Get("Range"); part != "" && part != "bytes=0-" {
		return badRequest("Range is not supported: discard what you have, and download the whole body")
	}
	return nil
}

// sendDownload answers with size bytes of data, and with the given headers. data verifies its bytes before it returns
// the last of them, so a response that fails is always shorter than its Content-Length.
func (s *Server) sendDownload(w http.ResponseWriter, r *http.Request, headers http.Header, size int64, data io.Reader) error {
	piece := make([]byte, min(size+1, pieceBytes))
	n, err := 0, io.EOF
	if r.Method != http.MethodHead {
		n, err = data.Read(piece)
	}
	if err != nil && err != io.EOF { // an error before the first byte gets its status
		return err
	}
	h := w.Header()
	for key, values := range headers {
		h[key] = values
	}
	h.Set("Content-Type", defaultType)
	h.Set("Content-Length", strconv.FormatInt(size, 10))
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // for nginx
	for err == nil || err == io.EOF {
		if _, failed := w.Write(piece[:n]); failed != nil || err == io.EOF {
			return nil
		}
		if s.ctx.Err() != nil {
			break
		}
		n, err = data.Read(piece)
	}
	if err != nil && r.Context().Err() == nil { // the client cannot be told
		s.cfg.Logger.Warn("a download was broken off", "path", r.URL.Path, "err", err)
	}
	pacerOf(r.Context()).breakOff()
	return nil
}
