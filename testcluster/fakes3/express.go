package fakes3

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	// ExpressBucket is the name of every Express's bucket.
	ExpressBucket = "journal--use1-az4--x-s3"
	// ExpressAccessKey is the key of SetExpressEnv, and the one that a new Express accepts.
	ExpressAccessKey = "FIRST"

	region = "us-east-1"
)

// ExpressOptions configures an Express. The zero value is ready to use.
type ExpressOptions struct {
	PutLatency time.Duration // how long a PUT takes
	PageKeys   int           // the most keys in a page of a listing; 0 means 1,000
}

// Express makes a directory bucket of S3 Express One Zone out of a [Server], for tests through AWS's SDK. It is an
// [http.Handler] for path-style requests, and safe for concurrent use.
//
// It follows AWS's documentation, and was not compared with the service. In front of the store, it verifies signatures
// and sessions, shuffles listings, and refuses what a directory bucket lacks. Where the documentation
// names no error code, the code is a guess, so a client must not depend on it.
type Express struct {
	opts     ExpressOptions
	endpoint string
	store    *Server

	mu        sync.Mutex
	accessKey string
	sessions  map[string]session // by token
	writing   map[string]bool    // the keys with a conditional PUT in flight
	listings  map[string]page    // the objects that are left, by continuation token
	intercept func(http.ResponseWriter, *http.Request) bool
	inactive  bool
	created   int // sessions
	refusals  []string
}

// NewExpress returns an empty bucket that does not listen, for a test in fake time.
func NewExpress(opts ExpressOptions) *Express {
	opts.PageKeys = cmp.Or(opts.PageKeys, 1000)
	return &Express{
		opts: opts, endpoint: "http://127.0.0.1:1", accessKey: ExpressAccessKey, store: New(),
		sessions: make(map[string]session), writing: make(map[string]bool), listings: make(map[string]page),
	}
}

// StartExpress returns an empty bucket that listens on loopback until the test ends. Clients need [SetExpressEnv].
func StartExpress(t testing.TB, opts ExpressOptions) *Express {
	s := NewExpress(opts)
	listening := httptest.NewServer(s)
	t.Cleanup(listening.Close)
	s.endpoint = listening.URL
	return s
}

// URL returns the bucket's URL for drivers.Open. More parameters can follow after "&".
func (s *Express) URL() string {
	return fmt.Sprintf("s3://%s?endpoint=%s&region=%s&use_path_style=true", ExpressBucket, s.endpoint, region)
}

// SetExpressEnv leaves the clients in this process and its children no credentials but [ExpressAccessKey], until the test ends.
func SetExpressEnv(t testing.TB) {
	t.Helper()
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	missing := filepath.Join(t.TempDir(), "missing")
	t.Setenv("AWS_CONFIG_FILE", missing)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", missing)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_ACCESS_KEY_ID", ExpressAccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", ExpressSecret)
}

// Intercept has f see each request first, and answer it if f returns true. nil ends that.
func (s *Express) Intercept(f func(http.ResponseWriter, *http.Request) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.intercept = f
}

// SetInactive makes the bucket answer 503, as it does for some minutes after 90 days without a request.
func (s *Express) SetInactive(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inactive = on
}

// Refusals describes the requests that were refused as malformed, unsupported or unauthorized.
func (s *Express) Refusals() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.refusals)
}

// failure is an error response.
type failure struct {
	XMLName       xml.Name `xml:"Error"`
	status        int
	Code, Message string
}

func newFailure(status int, code, message string) *failure {
	return &failure{status: status, Code: code, Message: message}
}

func unsupported(what string) *failure {
	return newFailure(http.StatusNotImplemented, "NotImplemented", "directory buckets do not support "+what)
}

// ServeHTTP implements [http.Handler].
func (s *Express) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	intercept := s.intercept
	s.mu.Unlock()
	if intercept != nil && intercept(w, r) {
		return
	}
	f := s.serve(w, r)
	if f == nil {
		return
	}
	if slices.Contains([]int{http.StatusBadRequest, http.StatusForbidden, http.StatusNotImplemented}, f.status) {
		s.mu.Lock()
		s.refusals = append(s.refusals, fmt.Sprintf("%s %s: %s: %s", r.Method, r.URL.RequestURI(), f.Code, f.Message))
		s.mu.Unlock()
	}
	writeXML(w, f.status, f)
}

func (s *Express) serve(w http.ResponseWriter, r *http.Request) *failure {
	bucket, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	s.mu.Lock()
	inactive := s.inactive
	s.mu.Unlock()
	switch {
	case bucket != ExpressBucket:
		return newFailure(http.StatusNotFound, "NoSuchBucket", "there is only "+ExpressBucket)
	case inactive:
		return newFailure(http.StatusServiceUnavailable, "ServiceUnavailable", "the bucket is becoming active")
	case IsCreateSession(r):
		return s.createSession(w, r)
	}
	if f := s.authorize(r); f != nil {
		return f
	}
	switch {
	case key == "" && r.Method == http.MethodGet && r.URL.Query().Get("list-type") == "2":
		return s.list(w, r)
	case key == "" || r.URL.Query().Has("versionId"):
		return unsupported("this call")
	case r.Method == http.MethodPut:
		return s.put(w, r, key)
	case r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodDelete:
		s.store.ServeHTTP(w, r)
		return nil
	}
	return unsupported("this call")
}

func writeXML(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	_ = xml.NewEncoder(w).Encode(body) // it fails only if the client is gone
}
