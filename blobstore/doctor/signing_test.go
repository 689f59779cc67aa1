package doctor

import (
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

func TestSigningIsReportedOnlyIfUploadsAreHashed(t *testing.T) {
	fakes3.Setenv(t)
	for params, hashed := range map[string]bool{"": true, "&unsigned_payload=true": false} {
		server := httptest.NewServer(fakes3.New())
		defer server.Close()
		b, err := drivers.Open(t.Context(), fakes3.URL(server.Listener.Addr().String(), "b")+params, blobstore.Options{})
		require.NoError(t, err)
		require.NoError(t, b.Create(t.Context(), "first", nil))
		require.NoError(t, b.Create(t.Context(), "second", make([]byte, 1<<20)))
		require.Equal(t, hashed, signingOf(b, []Speed{{Request: "put", MBPerS: 1}}) != nil)
		require.Nil(t, signingOf(b, nil))
		require.NoError(t, b.Close())
	}
}

func TestSigningLimitsOnlyFastUploads(t *testing.T) {
	require.False(t, judgeSigning(600, []Speed{{Request: "put", MBPerS: 100}, {Request: "get", MBPerS: 900}}).Limits)
	require.True(t, judgeSigning(600, []Speed{{Request: "put", MBPerS: 2}, {Request: "put", MBPerS: 300}}).Limits)
}
