package blobstore

import (
	"net/http"
	"net/http/httptest"
)

// TrustAzureForTest makes a container of Azure, and its credentials, trust a test's server.
func TrustAzureForTest(b *Bucket, server *httptest.Server) {
	b.Raw().(*azureStore).transport.http.TLSClientConfig = server.Client().Transport.(*http.Transport).TLSClientConfig
}
