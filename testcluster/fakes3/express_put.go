package fakes3

import (
	"bytes"
	"crypto/sha256"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"time"
)

const hashHeader = "X-Amz-Content-Sha256"

// put passes a PUT on to the store after its latency.
func (s *Express) put(w http.ResponseWriter, r *http.Request, key string) *failure {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return newFailure(http.StatusRequestTimeout, "RequestTimeout", err.Error())
	}
	if f := checkBody(r, body); f != nil {
		return f
	}
	if f := s.delay(r, key); f != nil {
		return f
	}

	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	answer := httptest.NewRecorder()
	s.store.ServeHTTP(answer, r)
	if answer.Code != http.StatusOK {
		return failureOf(answer)
	}
	maps.Copy(w.Header(), answer.Header())
	return nil
}

// delay lets a PUT's latency pass. Conditional PUTs of one key conflict only in that time, and not while the store
// copies a body, so that a busy machine does not cause conflicts.
func (s *Express) delay(r *http.Request, key string) *failure {
	if r.Header.Get("If-None-Match") == "*" {
		if !s.beginWrite(key) {
			return newFailure(http.StatusConflict, "ConditionalRequestConflict", "another write of the key is in flight")
		}
		defer s.endWrite(key)
	}
	time.Sleep(s.opts.PutLatency)
	return nil
}

// failureOf decodes an error of the store, so that [Express.Refusals] has it too.
func failureOf(answer *httptest.ResponseRecorder) *failure {
	f := &failure{status: answer.Code}
	if err := xml.NewDecoder(answer.Body).Decode(f); err != nil {
		panic(fmt.Sprintf("fakes3: decode the store's answer of status %d: %v", answer.Code, err))
	}
	return f
}

// checkBody verifies the hash that the signature covers. The store verifies the checksums.
func checkBody(r *http.Request, body []byte) *failure {
	if r.Header.Get("Content-Md5") != "" {
		return unsupported("Content-MD5")
	}
	if hash := r.Header.Get(hashHeader); hash != "UNSIGNED-PAYLOAD" && hash != fmt.Sprintf("%x", sha256.Sum256(body)) {
		return newFailure(http.StatusBadRequest, "XAmzContentSHA256Mismatch", "the body has another hash")
	}
	return nil
}

// beginWrite returns false if another conditional PUT of the key is in flight.
func (s *Express) beginWrite(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	free := !s.writing[key]
	s.writing[key] = true
	return free
}

func (s *Express) endWrite(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.writing, key)
}
