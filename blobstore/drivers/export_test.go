package drivers

import (
	"context"
	"crypto/rand"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/wpd-io/wpd/blobstore"
)

// OpenRawForTest opens what is under a bucket, in a corner of its own that is
// emptied at the end.
func OpenRawForTest(t *testing.T, url string) blobstore.Raw {
	b, err := Open(t.Context(), url, blobstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	raw := blobstore.NewAt(b.Raw(), blobstore.Place{Prefix: "test-" + rand.Text() + "/"}, blobstore.Options{}).Raw()
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return raw
}

// S3OptionsForTest are those of the client below a bucket of S3.
func S3OptionsForTest(b *blobstore.Bucket) s3.Options { return b.Raw().(*s3Store).client.Options() }

// TrustForTest makes a bucket of S3 trust a test's server.
func TrustForTest(b *blobstore.Bucket, server *httptest.Server) {
	b.Raw().(*s3Store).transport.http.TLSClientConfig = server.Client().Transport.(*http.Transport).TLSClientConfig
}

// ServeForTest has a handler answer the requests of a bucket of S3 in plain HTTP, without a network.
func ServeForTest(b *blobstore.Bucket, h http.Handler) {
	b.Raw().(*s3Store).transport.http.RegisterProtocol("http", handlerTransport{h})
}

type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if r.Body == nil {
		r.Body = http.NoBody
	}
	defer r.Body.Close()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

// GoogleForTest makes a bucket of GCS reach a test's server at every address, and
// trust it.
func GoogleForTest(b *blobstore.Bucket, server *httptest.Server) {
	t := b.Raw().(*gcsStore).transport.http
	t.TLSClientConfig = server.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	t.TLSClientConfig.ServerName = "example.com" // in the server's certificate
	t.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}
}
