package drivers_test

import (
	"context"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
)

const errorPage = "<Error><Code>InternalError</Code></Error>"

func isCreate(r *http.Request) bool { return r.Method == http.MethodPut || r.Method == http.MethodPost }

// pretend answers with a status of success, and does nothing.
func (s *sink) pretend(w http.ResponseWriter, r *http.Request, page string) {
	_, _ = io.Copy(io.Discard, r.Body)
	if s.kind == "azblob" && isCreate(r) {
		w.WriteHeader(http.StatusCreated)
	}
	_, _ = io.WriteString(w, page)
}

func TestCreateWithoutProofIsSentAgain(t *testing.T) {
	for name, c := range map[string]struct{ page, etag string }{
		"error": {page: errorPage}, "JSON": {page: `{"error":{"code":500}}`}, "empty": {}, "page with an ETag": {"<html></html>", `"page"`},
	} {
		t.Run(name, func(t *testing.T) {
			forSinks(t, func(t *testing.T, s *sink) {
				var creates atomic.Int32
				s.answer = func(w http.ResponseWriter, r *http.Request) bool {
					if !isCreate(r) || creates.Add(1) > 1 {
						return false
					}
					w.Header().Set("ETag", c.etag)
					s.pretend(w, r, c.page)
					return true
				}
				b := s.open(t, blobstore.Options{})
				require.NoError(t, b.Create(t.Context(), "k", []byte("ours")))
				require.EqualValues(t, 2, creates.Load())
				data, _, err := b.ReadRange(t.Context(), "k", 0, 10)
				require.NoError(t, err)
				require.Equal(t, "ours", string(data))
			})
		})
	}
}

func TestStoreThatGivesNoProof(t *testing.T) {
	forSinks(t, func(t *testing.T, s *sink) {
		s.answer = func(w http.ResponseWriter, r *http.Request) bool {
			if !isCreate(r) {
				return false
			}
			s.create(httptest.NewRecorder(), r, s.key(r))
			s.pretend(w, r, "")
			return true
		}
		b := s.open(t, blobstore.Options{MaxAttempts: 1})
		require.NoError(t, b.Raw().Create(t.Context(), "k", [][]byte{[]byte("ours")}))
		require.ErrorIs(t, b.Create(t.Context(), "k", []byte("other")), fs.ErrExist)
		require.ErrorAs(t, b.Probe(t.Context()), new(*blobstore.ProbeError), "it accepts every create of a race")
	})
}

// TestPageSettlesNothing: a proxy that also answers the reads must not make the key look taken.
func TestPageSettlesNothing(t *testing.T) {
	forSinks(t, func(t *testing.T, s *sink) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var creates atomic.Int32
		s.answer = func(w http.ResponseWriter, r *http.Request) bool {
			if isCreate(r) && creates.Add(1) == 2 {
				cancel()
			}
			s.pretend(w, r, errorPage)
			return true
		}
		b := s.open(t, blobstore.Options{MaxAttempts: 1})
		require.ErrorIs(t, b.Create(ctx, "k", []byte("ours")), blobstore.ErrUnknown)
		require.Error(t, b.Delete(t.Context(), "k"))
	})
}

func TestReadWithoutProofIsSentAgain(t *testing.T) {
	for name, page := range map[string]string{"error": errorPage, "empty": ""} {
		t.Run(name, func(t *testing.T) {
			forSinks(t, func(t *testing.T, s *sink) {
				var reads atomic.Int32
				s.answer = func(w http.ResponseWriter, r *http.Request) bool {
					if isCreate(r) || reads.Add(1) > 2 {
						return false
					}
					s.pretend(w, r, page)
					return true
				}
				b := s.open(t, blobstore.Options{})
				require.NoError(t, b.Create(t.Context(), "k", []byte("ours")))
				data, _, err := b.ReadRange(t.Context(), "k", 0, 100)
				require.NoError(t, err)
				require.Equal(t, "ours", string(data))
				require.EqualValues(t, 3, reads.Load())
			})
		})
	}
}
