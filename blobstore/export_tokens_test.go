package blobstore

import (
	"net/http"
	"net/http/httptest"

	"github.com/wpd-io/wpd/internal/storage/blobcore"
)

// TrustAzureForTest makes a container of Azure, and its credentials, trust a test's server.
func TrustAzureForTest(b *blobcore.Bucket, server *httptest.Server) {
	b.Raw().(*azureStore).transport.http.TLSClientConfig = server.Client().Transport.(*http.Transport).TLSClientConfig
}
