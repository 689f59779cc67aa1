package drivers

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/storecall"
)

const (
	// idleConnsMax is how many idle connections to one host are kept. It is more than a node has requests in flight, so
	// a burst needs no new handshakes.
	idleConnsMax = 256
	idleConnFor  = 90 * time.Second
	dialTimeout  = 5 * time.Second
)

// agent is the user agent that appears in the stores' logs.
const agent = "wpd"

// transport carries a bucket's requests to its store. It is the bucket's own, so
// that Close can close its connections.
//
// It uses only HTTP/1.1, so each request in flight has its own connection, and a timeout affects only that one. A
// silently dead HTTP/2 connection would swallow every request until the system notices, minutes later.
type transport struct {
	http *http.Transport
	time blobstore.StoreClock
}

func (t *transport) StoreClock() *blobstore.StoreClock { return &t.time }

func newTransport() *transport {
	var only1 http.Protocols
	only1.SetHTTP1(true)
	return &transport{http: &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           dialStore,
		TLSHandshakeTimeout:   2 * dialTimeout,
		ExpectContinueTimeout: time.Second,
		MaxIdleConnsPerHost:   idleConnsMax,
		IdleConnTimeout:       idleConnFor,
		DisableCompression:    true, // the bytes must come back exactly as stored
		Protocols:             &only1,
	}}
}

// Do is what S3's and Azure's SDKs call. An http.Client would put the URL into
// its errors, and Azure's may hold a token.
func (t *transport) Do(req *http.Request) (*http.Response, error) { return t.RoundTrip(req) }

// client returns an http.Client on this transport. Like Do, it follows no redirect: a request that is signed for one
// host must not go to another.
func (t *transport) client() *http.Client {
	return &http.Client{Transport: t, CheckRedirect: noRedirect}
}

func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// close ends the idle connections, and makes those in use end with their request.
func (t *transport) close() { t.http.CloseIdleConnections() }

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(req *http.Request) (*http.Response, error) {
	progress := storecall.ProgressOf(req.Context())
	if progress.NewConnection {
		t.http.CloseIdleConnections()
	}
	sent := time.Now()
	res, err := t.send(req, progress)
	if err != nil {
		return nil, err
	}
	t.time.Saw(res.Header, sent, time.Now())
	res.Body = reportingProgress(res.Body, progress.Moved)
	return res, nil
}

// reportingProgress returns a body that reports what is read from it to moved, which may be nil.
func reportingProgress(body io.ReadCloser, moved func(bytes int)) io.ReadCloser {
	if moved == nil || body == http.NoBody {
		return body
	}
	return &progressBody{body, moved}
}

type progressBody struct {
	io.ReadCloser
	moved func(bytes int)
}

func (b *progressBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.moved(n)
	}
	return n, err
}

// send sends a request and its body. See [withBodies].
func (t *transport) send(req *http.Request, progress storecall.Progress) (*http.Response, error) {
	if progress.Sending == nil || req.Body == nil || req.Body == http.NoBody {
		return t.http.RoundTrip(req)
	}
	req = req.WithContext(req.Context()) // a copy: a RoundTripper changes no request
	progress.Sending.Add(1)
	req.Body = &sentBody{ReadCloser: reportingProgress(req.Body, progress.Moved), done: sync.OnceFunc(progress.Sending.Done)}
	req.GetBody = nil // it would create a body that is not tracked
	return t.http.RoundTrip(req)
}

// withBodies makes the requests under the returned context count their bodies in sending. A store may respond before it
// has read a whole body. net/http then keeps sending it, so the caller must wait before it reuses the bytes. net/http
// closes each body when it is sent, or when its connection ends: with the answer, or with the context.
func withBodies(ctx context.Context) (_ context.Context, sending *sync.WaitGroup) {
	p := storecall.ProgressOf(ctx)
	p.Sending = new(sync.WaitGroup)
	return storecall.WithProgress(ctx, p), p.Sending
}

type sentBody struct {
	io.ReadCloser
	done func()
}

func (b *sentBody) Close() error {
	defer b.done()
	return b.ReadCloser.Close()
}
