package bench

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// proxyIdleConns is more than any case has requests in flight.
const proxyIdleConns = 2 * fastestMost

// lateBucket returns the flags of a bench whose bucket answers late. A server of S3 that is
// reached by plain HTTP gets a proxy, in this process, which holds every request back.
// Others would not take what is signed for a proxy: there the bench delays its own creates.
func lateBucket(bucket string, late lateness) (flags []string, stop func() error, err error) {
	u, store := plainEndpoint(bucket)
	if store == nil {
		return []string{"--bucket", bucket, "--delay", late.creates.String(), "--jitter", late.jitter.String()},
			func() error { return nil }, nil
	}
	addr, stop, err := startLateProxy(store.Host, late.create)
	if err != nil {
		return nil, nil, err
	}
	store.Host = addr
	q := u.Query()
	q.Set("endpoint", store.String())
	u.RawQuery = q.Encode()
	return []string{"--bucket", u.String()}, stop, nil
}

// plainEndpoint parses the URL of a bucket of S3, and its endpoint; nils unless that is http://.
func plainEndpoint(bucket string) (u, endpoint *url.URL) {
	u, err := url.Parse(bucket)
	if err != nil || u.Scheme != "s3" {
		return nil, nil
	}
	endpoint, err = url.Parse(u.Query().Get("endpoint"))
	if err != nil || endpoint.Scheme != "http" {
		return nil, nil
	}
	return u, endpoint
}

// startLateProxy listens on the loopback, and passes each request on to host after a delay.
func startLateProxy(host string, delay func() time.Duration) (addr string, stop func() error, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, fmt.Errorf("start a proxy to %s: %w", host, err)
	}
	out := &http.Transport{MaxIdleConnsPerHost: proxyIdleConns, DisableCompression: true}
	proxy := &httputil.ReverseProxy{
		Transport: out,
		// The header Host stays as it came: it is signed.
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", host },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusBadGateway)
		},
	}
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = retry.Sleep(r.Context(), delay()) // a request that has ended fails in the proxy
		proxy.ServeHTTP(w, r)
	})}
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	return l.Addr().String(), func() error {
		defer out.CloseIdleConnections()
		closed := server.Close()
		if err := <-served; !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("proxy to %s: %w", host, err)
		}
		return closed
	}, nil
}
