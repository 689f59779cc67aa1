package drivers_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// beforeCreate calls a function before each create.
type beforeCreate struct {
	blobstore.Raw
	call func(ctx context.Context)
}

func (b beforeCreate) Create(ctx context.Context, key string, parts [][]byte) error {
	b.call(ctx)
	return b.Raw.Create(ctx, key, parts)
}

// TestS3Silent: while an endpoint is silent, creates do not get longer and longer timeouts,
// which would delay the first one after the outage.
func TestS3Silent(t *testing.T) {
	const timeout = 50 * time.Millisecond
	fakes3.Setenv(t)
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice that the client has left
		<-r.Context().Done()
	}))
	defer silent.Close()
	raw := drivers.OpenRawForTest(t, fakes3.URL(silent.Listener.Addr().String(), "wpd"))

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var limits []time.Duration
	b := blobstore.New(beforeCreate{raw, func(ctx context.Context) {
		deadline, _ := ctx.Deadline()
		if limits = append(limits, time.Until(deadline)); len(limits) == 4 {
			cancel()
		}
	}}, blobstore.Options{RequestTimeout: timeout, BackoffMin: time.Millisecond})
	require.ErrorIs(t, b.Create(ctx, "key", []byte("x")), blobstore.ErrUnknown)
	require.Len(t, limits, 4)
	for _, limit := range limits {
		require.LessOrEqual(t, limit, timeout)
	}
}

// TestS3HangsUp: a connection that ends without a response is no answer, and worth another try later.
func TestS3HangsUp(t *testing.T) {
	fakes3.Setenv(t)
	rude := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer rude.Close()
	b := blobstore.New(drivers.OpenRawForTest(t, fakes3.URL(rude.Listener.Addr().String(), "wpd")), blobstore.Options{MaxAttempts: 1})
	_, _, err := b.ReadRange(t.Context(), "key", 0, 1)
	require.ErrorIs(t, err, blobstore.ErrUnavailable)
	_, _, answered := blobstore.Told(err)
	require.False(t, answered)
}
