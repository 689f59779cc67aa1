package drivers_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// uploads is an S3 server that records the headers of creates, and lets a test change each request first.
type uploads struct {
	*fakes3.Server
	change func(r *http.Request, nth int)

	mu      sync.Mutex
	headers []http.Header
}

func (u *uploads) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPut {
		u.mu.Lock()
		u.headers = append(u.headers, r.Header.Clone())
		u.change(r, len(u.headers))
		u.mu.Unlock()
	}
	u.Server.ServeHTTP(w, r)
}

func openUploads(t *testing.T, params string, change func(r *http.Request, nth int)) (*blobstore.Bucket, *uploads) {
	fakes3.Setenv(t)
	u := &uploads{Server: fakes3.New(), change: change}
	server := httptest.NewServer(u)
	t.Cleanup(server.Close)
	b, err := drivers.Open(t.Context(), fakes3.URL(server.Listener.Addr().String(), "b")+params, blobstore.Options{HedgePercent: -1})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.Close()) })
	return b, u
}

var largeUpload = bytes.Repeat([]byte("data"), 64<<10)

func flipByte(r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	body[0] ^= 1
	r.Body = io.NopCloser(bytes.NewReader(body))
}

func TestS3UnsignedPayload(t *testing.T) {
	for params, hashed := range map[string]bool{
		"":                                  true,
		"&unsigned_payload=false&prefix=p/": true,
		"&unsigned_payload=true":            false,
		"&unsigned_payload=true&request_checksum_calculation=when_supported": false,
	} {
		b, u := openUploads(t, params, func(*http.Request, int) {})
		require.NoError(t, b.Create(t.Context(), "first", largeUpload), params)
		require.True(t, b.HashesPayloads(), "the store has confirmed no checksum yet")
		require.NoError(t, b.Create(t.Context(), "k", largeUpload[:5], largeUpload[5:]), params)
		require.Equal(t, hashed, b.HashesPayloads(), params)
		require.Len(t, u.headers, 2)
		if h := u.headers[1]; !hashed {
			require.Contains(t, b.URL(), "unsigned_payload=true")
			require.Equal(t, "UNSIGNED-PAYLOAD", h.Get("X-Amz-Content-Sha256"))
			require.Contains(t, h.Get("Authorization"), "x-amz-checksum-crc32c", "the signature covers the checksum")

			require.NoError(t, b.Create(t.Context(), "small", []byte("1234"), []byte("56789")))
			require.Equal(t, "4waSgw==", u.headers[2].Get("X-Amz-Checksum-Crc32c"))
			require.Len(t, u.headers[2].Get("X-Amz-Content-Sha256"), 64, "a small upload is always hashed")
		}
	}
	_, err := drivers.Open(t.Context(), fakes3.URL("127.0.0.1:1", "b")+"&unsigned_payload=yes", blobstore.Options{})
	require.ErrorContains(t, err, `unsigned_payload="yes": want true or false`)
}

func TestS3UnsignedPayloadDamagedInTransit(t *testing.T) {
	b, u := openUploads(t, "&unsigned_payload=true", func(r *http.Request, nth int) {
		if nth == 2 {
			flipByte(r)
		}
	})
	require.NoError(t, b.Create(t.Context(), "first", nil))
	require.NoError(t, b.Create(t.Context(), "k", largeUpload))
	require.Len(t, u.headers, 3)
	stored, _ := u.Object("b", "k")
	require.True(t, bytes.Equal(largeUpload, stored))
}

func TestS3UnsignedPayloadOnStoreThatIgnoresTheChecksum(t *testing.T) {
	b, u := openUploads(t, "&unsigned_payload=true", func(r *http.Request, nth int) {
		if nth != 3 {
			r.Header.Del("X-Amz-Checksum-Crc32c")
		}
	})
	for i, hashed := range []bool{true, true, true, false, true} {
		require.NoError(t, b.Create(t.Context(), fmt.Sprint(i), largeUpload))
		require.Equal(t, hashed, u.headers[i].Get("X-Amz-Content-Sha256") != "UNSIGNED-PAYLOAD", i)
	}
}
