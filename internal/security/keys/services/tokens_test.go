package services_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"cloud.google.com/go/kms/apiv1/kmspb"
	"github.com/stretchr/testify/require"
	"gocloud.dev/secrets/gcpkms"
	"google.golang.org/api/option"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/internal/security/keys/services"
)

// TestGoogleTokens: after each fault of the credentials, the next try of a locked node succeeds.
func TestGoogleTokens(t *testing.T) {
	var hang, refuse atomic.Bool
	var issued atomic.Int32
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if hang.Swap(false) {
			<-r.Context().Done()
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token": "SECRET-%d", "token_type": "Bearer", "expires_in": 3600}`, issued.Add(1))
	}))
	defer issuer.Close()
	defer issuer.CloseClientConnections()
	dir := t.TempDir()
	proof, file := filepath.Join(dir, "proof"), filepath.Join(dir, "credentials")
	require.NoError(t, os.WriteFile(proof, []byte("SECRET-proof"), 0o600))
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, `{"type": "external_account", "audience": "wpd", "token_url": %q,
		"subject_token_type": "urn:ietf:params:oauth:token-type:jwt", "credential_source": {"file": %q}}`, issuer.URL, proof), 0o600))
	t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", file)
	t.Setenv("GCE_METADATA_HOST", "127.0.0.1:1")

	var revoked atomic.Value
	serveGoogle(t, func(authorization string) bool {
		if refuse.Swap(false) {
			revoked.Store(authorization)
		}
		return authorization != revoked.Load()
	})
	master := openURL(t, "gcpkms://"+gcpkms.KeyResourceID("project", "global", "ring", "one"))
	defer master.Close()
	bucket := blobstore.New(blobtest.NewMem(), blobstore.Options{})
	open := func() error {
		_, err := keystore.OpenOrCreate(t.Context(), bucket, master)
		return err
	}

	hang.Store(true)
	err := open()
	require.ErrorIs(t, err, keys.ErrUnreachable)
	require.ErrorContains(t, err, issuer.URL)
	require.NotContains(t, err.Error(), "SECRET")
	require.NoError(t, open())

	refuse.Store(true)
	require.ErrorIs(t, open(), keys.ErrUnreachable)
	require.NoError(t, open())
	require.EqualValues(t, 2, issued.Load(), "a token that works is kept")

	require.NoError(t, os.WriteFile(file, []byte("{"), 0o600))
	refuse.Store(true)
	require.ErrorIs(t, open(), keys.ErrUnreachable)
	require.ErrorContains(t, open(), "loading the credentials again")
	revoked.Store("")
	require.NoError(t, open(), "the previous credentials stay in use")
}

// serveGoogle starts a mock of Cloud KMS with TLS, and makes it the service of gcpkms://.
func serveGoogle(t *testing.T, accepts func(authorization string) bool) {
	certified := httptest.NewTLSServer(http.NotFoundHandler()) // only for its certificate
	certified.Close()
	check := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		if sent := metadata.ValueFromIncomingContext(ctx, "authorization"); len(sent) != 1 || !accepts(sent[0]) {
			return nil, status.Error(codes.Unauthenticated, "invalid token")
		}
		return next(ctx, req)
	}
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(&tls.Config{Certificates: certified.TLS.Certificates})), grpc.UnaryInterceptor(check))
	kmspb.RegisterKeyManagementServiceServer(server, new(mock))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go server.Serve(l) //nolint:errcheck // it ends with Stop
	t.Cleanup(server.Stop)

	trust := credentials.NewTLS(certified.Client().Transport.(*http.Transport).TLSClientConfig)
	before := keystore.Register(gcpkms.Scheme, func(ctx context.Context, u *url.URL) (keystore.Service, error) {
		return services.OpenGoogle(ctx, u, option.WithEndpoint(l.Addr().String()), option.WithGRPCDialOption(grpc.WithTransportCredentials(trust)))
	})
	t.Cleanup(func() { keystore.Register(gcpkms.Scheme, before) })
}
