package httpapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
)

var (
	errTooLarge   = Errorf(http.StatusRequestEntityTooLarge, "the body has more than %d bytes: send it in several requests", bodyBytesMax)
	errBodiesFull = &api.BusyError{What: "too many bytes of request bodies are in progress"}
)

// readBody reads a request's body, and charges it to the caller's quota. release must follow,
// also after an error.
func (s *Server) readBody(_ http.ResponseWriter, r *http.Request) (body []byte, release func(), err error) {
	client := pacerOf(r.Context())
	hold := holdOf(r.Context(), s.bodies)
	if err := checkWhole(r); err != nil {
		return nil, hold.Release, err
	}
	most := int(r.ContentLength)
	switch {
	case r.ContentLength > bodyBytesMax:
		return nil, hold.Release, errTooLarge
	case r.ContentLength == 0:
		return nil, hold.Release, nil
	case r.ContentLength < 0:
		most = bodyBytesMax
	}
	if err := checkEncoding(r); err != nil {
		return nil, hold.Release, err
	}
	// The quota comes before the memory that all callers share, unless the size is not known.
	charged := int(max(r.ContentLength, 0))
	if err := charge(r.Context(), charged); err != nil {
		discardBody(r)
		return nil, hold.Release, err
	}
	for err == nil {
		if len(body) == cap(body) {
			if body, err = grow(r.Context(), hold, body, most+1); err != nil { // one byte more shows the end
				return nil, hold.Release, err
			}
		}
		var n int
		n, err = client.read(r.Body, body[len(body):min(len(body)+pieceBytes, cap(body))])
		if body = body[:len(body)+n]; len(body) > most {
			return nil, hold.Release, errTooLarge
		}
	}
	switch err {
	case io.EOF:
		return body, hold.Release, charge(r.Context(), len(body)-charged)
	case errAborted:
		return nil, hold.Release, &api.BusyError{What: err.Error()}
	}
	return nil, hold.Release, badRequest("the body is incomplete, and this request stored nothing: %v", err)
}

// discardBody reads the body of a refused request, because many clients see no response before they have sent theirs.
func discardBody(r *http.Request) {
	piece := make([]byte, listenerbudget.FreeBytes)
	for err := error(nil); err == nil; {
		_, err = pacerOf(r.Context()).read(r.Body, piece)
	}
}

// checkWhole refuses the rest of an interrupted upload, which would be stored as if it were the whole.
func checkWhole(r *http.Request) error {
	if len(r.Header.Values("Content-Range")) > 0 {
		return badRequest("Content-Range is not supported, so this request stored nothing: send the whole body")
	}
	return nil
}

func checkEncoding(r *http.Request) error {
	if encoding := strings.Join(r.Header.Values("Content-Encoding"), ", "); encoding != "" && encoding != "identity" {
		return Errorf(http.StatusUnsupportedMediaType, "Content-Encoding %.40q is not supported: send the body as it is", encoding)
	}
	return nil
}

// grow enlarges a body's buffer. It grows with what has arrived, so a client that only
// announces a large body takes little memory.
func grow(ctx context.Context, hold *listenerbudget.Hold, body []byte, most int) ([]byte, error) {
	size := min(max(8*len(body), listenerbudget.FreeBytes), most)
	if !hold.TryTakeSpare(size - len(body)) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if size = most; hold.Take(ctx, size-len(body)) != nil {
			return nil, errBodiesFull
		}
	}
	return append(make([]byte, 0, size), body...), nil
}

// holdMessages accounts for the list of a body's messages, which can be far larger than the body.
func (s *Server) holdMessages(messages [][]byte) (release func(), err error) {
	const sliceBytes = 24
	hold := s.bodies.Hold(nil)
	if !hold.TryTake(cap(messages) * sliceBytes) {
		err = errBodiesFull
	}
	return hold.Release, err
}

func charge(ctx context.Context, n int) error {
	call := auth.From(ctx)
	if n == 0 || !call.HasQuota() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := call.Charge(ctx, n)
	if errs.Has[*api.BusyError](err) {
		return errors.Join(err, Errorf(http.StatusTooManyRequests, "this request stored nothing"))
	}
	return err
}
