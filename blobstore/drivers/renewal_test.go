package drivers_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
)

// identity is a bucket whose real SDK gets its tokens from a mock. The tokens are SECRET-1, SECRET-2 and so on.
// Package renewal tests the times, on fake time.
type identity struct {
	*blobstore.Bucket
	sink     *sink
	lifetime time.Duration

	hang      atomic.Bool  // the next request for a token gets no answer
	failWith  atomic.Int64 // the status of the token service, if it fails
	asked     atomic.Int64
	abandoned atomic.Int64 // requests without an answer that the client has closed
	issued    atomic.Int64
	revoked   atomic.Int64 // the store refuses the tokens up to this one
	refusals  atomic.Int64
	lastUsed  atomic.Int64
}

// withIdentities runs a test for each cloud, in parallel. s3Params are added to the URL for S3.
func withIdentities(t *testing.T, lifetime time.Duration, s3Params string, test func(*testing.T, *identity)) {
	ids := make(map[string]*identity)
	for _, kind := range sinkKinds {
		id := &identity{sink: newSink(t, kind), lifetime: lifetime}
		id.sink.answer = id.checkToken
		id.sink.Server.Close()
		id.sink.Server = httptest.NewTLSServer(id.sink)
		t.Cleanup(id.sink.Server.Close)
		ids[kind] = id
	}
	start := func(kind string, newServer func(http.Handler) *httptest.Server) string {
		server := newServer(http.HandlerFunc(ids[kind].issue))
		t.Cleanup(server.Close)
		t.Cleanup(server.CloseClientConnections)
		return server.URL
	}
	write := func(content string) string {
		file := filepath.Join(t.TempDir(), "file")
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		return file
	}
	proof := write("SECRET-proof")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_ROLE_ARN": testRole, "AWS_WEB_IDENTITY_TOKEN_FILE": proof,
		"AWS_ENDPOINT_URL_STS": start("s3", httptest.NewServer),

		// The tenant adfs needs no discovery at Microsoft.
		"AZURE_STORAGE_KEY": "", "AZURE_STORAGE_CONNECTION_STRING": "", "AZURE_TOKEN_CREDENTIALS": "WorkloadIdentityCredential",
		"AZURE_TENANT_ID": "adfs", "AZURE_CLIENT_ID": "client", "AZURE_FEDERATED_TOKEN_FILE": proof,
		"AZURE_AUTHORITY_HOST": start("azblob", httptest.NewTLSServer),

		"STORAGE_EMULATOR_HOST": "", "GCE_METADATA_HOST": "127.0.0.1:1",
		"GOOGLE_APPLICATION_CREDENTIALS": write(fmt.Sprintf(`{"type": "external_account", "audience": "wpd", "token_url": %q,
			"subject_token_type": "urn:ietf:params:oauth:token-type:jwt", "credential_source": {"file": %q}}`, start("gs", httptest.NewServer), proof)),
	} {
		t.Setenv(name, value)
	}
	for kind, id := range ids {
		url, trust := id.sink.bucketURL(), drivers.GoogleForTest
		switch kind {
		case "s3":
			url, trust = url+s3Params, drivers.TrustForTest
		case "azblob":
			url, trust = strings.Replace(url, "protocol=http", "protocol=https", 1), drivers.TrustAzureForTest
		}
		var err error
		id.Bucket, err = drivers.Open(t.Context(), url, blobstore.Options{HedgePercent: -1})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, id.Close()) })
		trust(id.Bucket, id.sink.Server)
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			test(t, id)
		})
	}
}

// issue is the token service.
func (id *identity) issue(w http.ResponseWriter, r *http.Request) {
	action := r.FormValue("Action")
	_, _ = io.Copy(io.Discard, r.Body)
	if strings.HasSuffix(r.URL.Path, "/openid-configuration") {
		at := "https://" + r.Host + "/adfs"
		_ = json.NewEncoder(w).Encode(map[string]string{"issuer": at, "authorization_endpoint": at + "/authorize", "token_endpoint": at + "/token"})
		return
	}
	id.asked.Add(1)
	if id.hang.Swap(false) {
		<-r.Context().Done()
		id.abandoned.Add(1)
		return
	}
	if status := id.failWith.Load(); status != 0 {
		w.WriteHeader(int(status))
		return
	}
	token := fmt.Sprint("SECRET-", id.issued.Add(1))
	if action == "" {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token": %q, "token_type": "Bearer", "expires_in": %d}`, token, id.lifetime/time.Second)
		return
	}
	fmt.Fprintf(w, `<%sResponse><%[1]sResult><Credentials><AccessKeyId>KEY</AccessKeyId><SecretAccessKey>SECRET</SecretAccessKey>
		<SessionToken>%s</SessionToken><Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
		action, token, time.Now().Add(id.lifetime).UTC().Format(time.RFC3339))
}

// checkToken refuses a revoked token as the store does.
func (id *identity) checkToken(w http.ResponseWriter, r *http.Request) bool {
	_, number, _ := strings.Cut(cmp.Or(r.Header.Get("X-Amz-Security-Token"), r.Header.Get("Authorization")), "SECRET-")
	n, _ := strconv.ParseInt(number, 10, 64) // 0 is always refused
	if n > id.revoked.Load() {
		id.lastUsed.Store(n)
		return false
	}
	id.refusals.Add(1)
	if id.sink.kind == "s3" {
		id.sink.refuse(w, http.StatusBadRequest, "ExpiredToken")
	} else {
		id.sink.refuse(w, http.StatusUnauthorized, "InvalidAuthenticationInfo")
	}
	return true
}

func (id *identity) create(t *testing.T, key string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, id.Create(ctx, key, []byte("two "), []byte("parts")))
}

// readOnce makes one attempt.
func (id *identity) readOnce(t *testing.T, key string) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	data, _, err := id.Raw().ReadRange(ctx, key, 0, 100)
	if err == nil && string(data) != "two parts" {
		return fmt.Errorf("read %q", data)
	}
	return err
}

func waitUntil(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !done(); time.Sleep(50 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "still waiting until %s", what)
	}
}

func TestTokenRequestWithoutAnswer(t *testing.T) {
	withIdentities(t, time.Hour, "", func(t *testing.T, id *identity) {
		id.hang.Store(true)
		err := id.readOnce(t, "k")
		require.ErrorContains(t, err, "no answer from the token service within 10s")
		require.NotErrorIs(t, err, context.Canceled)
		require.NotContains(t, err.Error(), "SECRET")
		id.create(t, "k")
		waitUntil(t, "the request is closed", func() bool { return id.abandoned.Load() == 1 })
	})
}

func TestRefusedTokenIsRenewed(t *testing.T) {
	for name, params := range map[string]string{"identity": "", "role": "&role=" + testRole} {
		t.Run(name, func(t *testing.T) {
			withIdentities(t, time.Hour, params, func(t *testing.T, id *identity) {
				id.create(t, "1")
				id.revoked.Store(id.issued.Load())
				require.NoError(t, id.readOnce(t, "1"))
				require.EqualValues(t, 1, id.refusals.Load())

				id.revoked.Store(id.issued.Load())
				id.create(t, "2")
				require.NoError(t, id.readOnce(t, "2"))
				require.Greater(t, id.refusals.Load(), int64(1))
			})
		})
	}
}

func TestLastingRefusalSparesTheTokenService(t *testing.T) {
	withIdentities(t, time.Hour, "", func(t *testing.T, id *identity) {
		began := time.Now()
		id.revoked.Store(1 << 40)
		for range 50 {
			require.ErrorIs(t, id.readOnce(t, "k"), fs.ErrPermission)
		}
		require.Greater(t, id.asked.Load(), int64(1))
		require.LessOrEqual(t, id.asked.Load(), int64(9+time.Since(began)/(10*time.Second)))
	})
}

func TestAnswerOfTheTokenServiceIsNotTheStores(t *testing.T) {
	withIdentities(t, time.Hour, "", func(t *testing.T, id *identity) {
		id.failWith.Store(http.StatusNotImplemented)
		err := id.Raw().Create(t.Context(), "key", [][]byte{[]byte("x")})
		require.ErrorContains(t, err, "cannot get credentials for")
		require.NotContains(t, err.Error(), "If-None-Match")
		_, _, answered := blobstore.Told(err)
		require.False(t, answered)
	})
}

func TestRefusedTokenAndFailingTokenService(t *testing.T) {
	withIdentities(t, time.Hour, "", func(t *testing.T, id *identity) {
		id.create(t, "1")
		id.revoked.Store(id.issued.Load())
		id.failWith.Store(http.StatusForbidden)
		err := id.readOnce(t, "1")
		require.ErrorContains(t, err, "cannot get credentials for")
		require.ErrorContains(t, err, "403")
		require.NotContains(t, err.Error(), "SECRET")
		id.failWith.Store(0)
		id.create(t, "2")
	})
}

func TestTokenServiceDownAtRenewal(t *testing.T) {
	withIdentities(t, 4*time.Second, "", func(t *testing.T, id *identity) {
		id.create(t, "k")
		id.failWith.Store(http.StatusServiceUnavailable)
		readUntil := func(what string, done func() bool) {
			waitUntil(t, what, func() bool {
				require.NoError(t, id.readOnce(t, "k"))
				return done()
			})
		}
		readUntil("a renewal fails", func() bool { return id.asked.Load() > id.issued.Load()+1 })
		old := id.issued.Load()
		id.failWith.Store(0)
		readUntil("a new token is used", func() bool { return id.lastUsed.Load() > old })
		require.Zero(t, id.refusals.Load())
	})
}

func TestGoogleMachineTokenIsRenewed(t *testing.T) {
	id := &identity{sink: newSink(t, "gs"), lifetime: time.Hour}
	id.sink.answer = id.checkToken
	store := httptest.NewTLSServer(id.sink)
	defer store.Close()
	mux := http.NewServeMux()
	mux.HandleFunc("/computeMetadata/v1/instance/service-accounts/default/token", id.issue)
	metadata := httptest.NewServer(mux)
	defer metadata.Close()
	for name, value := range map[string]string{
		"STORAGE_EMULATOR_HOST": "", "GOOGLE_APPLICATION_CREDENTIALS": "", "HOME": t.TempDir(), "GCE_METADATA_HOST": metadata.Listener.Addr().String(),
	} {
		t.Setenv(name, value)
	}
	id.Bucket = id.sink.open(t, blobstore.Options{})
	drivers.GoogleForTest(id.Bucket, store)

	id.create(t, "k")
	id.revoked.Store(1)
	require.NoError(t, id.readOnce(t, "k"))
	require.EqualValues(t, 2, id.lastUsed.Load())
}

func TestAzureTokenNeedsTLS(t *testing.T) {
	s := newSink(t, "azblob")
	t.Setenv("AZURE_STORAGE_KEY", "")
	t.Setenv("AZURE_TOKEN_CREDENTIALS", "EnvironmentCredential")
	t.Setenv("AZURE_TENANT_ID", "")
	err := s.open(t, blobstore.Options{}).Raw().Create(t.Context(), "k", [][]byte{{1}})
	require.ErrorContains(t, err, "only over TLS")
	require.Empty(t, s.requests())
}
