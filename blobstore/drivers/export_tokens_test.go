package drivers

import (
	"net/http"
	"net/http/httptest"

	"github.com/wpd-io/wpd/blobstore"
)

// TrustAzureForTest makes a container of Azure, and its credentials, trust a test's server.
func TrustAzureForTest(b *blobstore.Bucket, server *httptest.Server) {
	b.Raw().(*azureStore).transport.http.TLSClientConfig = server.Client().Transport.(*http.Transport).TLSClientConfig
}
