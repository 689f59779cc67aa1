package services_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	kms "cloud.google.com/go/kms/apiv1"
	"cloud.google.com/go/kms/apiv1/kmspb"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/fake"
	"github.com/Azure/azure-sdk-for-go/sdk/security/keyvault/azkeys"
	vault "github.com/hashicorp/vault/api"
	"github.com/stretchr/testify/require"
	"gocloud.dev/secrets/azurekeyvault"
	"gocloud.dev/secrets/gcpkms"
	"gocloud.dev/secrets/hashivault"
	"google.golang.org/api/option"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/internal/security/keys/services"
)

// exercise moves a key store from a key file to a service, between two of its keys, and back.
// open returns the master key of a name, "one" or "two". refuse makes the service refuse all calls.
func exercise(t *testing.T, open func(name string) keystore.Master, refuse func()) {
	ctx, bucket := t.Context(), blobstore.New(blobtest.NewMem(), blobstore.Options{})
	file, err := keystore.LocalMaster(bytes.Repeat([]byte{1}, keys.Size))
	require.NoError(t, err)
	one, two := open("one"), open("two")
	defer one.Close()
	defer two.Close()

	store, err := keystore.OpenOrCreate(ctx, bucket, one)
	require.NoError(t, err)
	key, err := store.Create(ctx, "orders")
	require.NoError(t, err)
	for _, step := range [][2]keystore.Master{{one, file}, {file, one}, {one, two}} {
		require.NoError(t, store.Rotate(ctx, step[1], false))
		_, err = keystore.Open(ctx, bucket, step[0])
		require.ErrorIs(t, err, keys.ErrWrongMaster)
		store, err = keystore.Open(ctx, bucket, step[1])
		require.NoError(t, err)
	}

	refuse()
	_, err = keystore.Open(ctx, bucket, two)
	require.ErrorIs(t, err, keys.ErrUnreachable)
	require.NotErrorIs(t, err, keys.ErrWrongMaster)
	require.ErrorIs(t, store.Rotate(ctx, one, false), keys.ErrUnreachable)
	masters, err := store.Masters(ctx)
	require.NoError(t, err)
	require.Len(t, masters, 1)
	require.Equal(t, two.Name(), masters[0].Name)

	// An open store needs no key service.
	again, err := store.Get(ctx, key.ID())
	require.NoError(t, err)
	require.Equal(t, key.Secret(), again.Secret())
	_, err = store.Create(ctx, "payments")
	require.NoError(t, err)
}

// mock is the state of a key service. Its ciphertexts are random names for what it remembers.
type mock struct {
	kmspb.UnimplementedKeyManagementServiceServer
	mu      sync.Mutex
	plain   map[string][]byte // by key and ciphertext
	refuses bool
}

func (m *mock) refuse() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refuses = true
}

// do encrypts or decrypts, and returns an HTTP status.
func (m *mock) do(encrypt bool, key string, in []byte) (out []byte, status int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.refuses:
		return nil, http.StatusForbidden
	case encrypt:
		if out = []byte(rand.Text()); m.plain == nil {
			m.plain = make(map[string][]byte)
		}
		m.plain[key+string(out)] = in
	default:
		if out = m.plain[key+string(in)]; out == nil {
			return nil, http.StatusBadRequest
		}
	}
	return out, http.StatusOK
}

func openURL(t *testing.T, url string) keystore.Master {
	master, err := keystore.OpenMaster(t.Context(), "", url)
	require.NoError(t, err)
	return master
}

func TestAWS(t *testing.T) {
	m := new(mock)
	var throttles atomic.Bool
	const arn = "arn:aws:kms:test:1:key/"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct {
			KeyID                     string
			Plaintext, CiphertextBlob []byte
			EncryptionContext         map[string]string
		}
		_ = json.NewDecoder(r.Body).Decode(&in)
		// KMS finds the key in the ciphertext, and compares it with the key id only if there is one.
		named := path.Base(in.KeyID)
		key, blob, decrypts := strings.Cut(string(in.CiphertextBlob), " ")
		if !decrypts {
			key = named
		}
		out, status := m.do(!decrypts, key+in.EncryptionContext["app"], append(in.Plaintext, blob...))
		failure := ""
		switch {
		case throttles.Load():
			failure = "ThrottlingException"
		case status == http.StatusForbidden || !strings.Contains(r.Header.Get("Authorization"), "Credential=test-id/"):
			failure = "AccessDeniedException"
		case named == "nosuchkey":
			failure = "NotFoundException"
		case in.KeyID != "" && named != key:
			failure = "IncorrectKeyException"
		case status != http.StatusOK:
			failure = "InvalidCiphertextException"
		}
		if failure != "" {
			w.WriteHeader(http.StatusBadRequest)
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"__type": failure, "KeyId": arn + key, "Plaintext": out, "CiphertextBlob": append([]byte(key+" "), out...)})
	}))
	defer server.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "test-id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test-secret")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_MAX_ATTEMPTS", "1")
	open := func(name, app string) keystore.Master {
		return openURL(t, "awskms://"+name+"?region=test&context_app="+app+"&endpoint="+server.URL)
	}

	ctx, bucket := t.Context(), blobstore.New(blobtest.NewMem(), blobstore.Options{})
	store, err := keystore.OpenOrCreate(ctx, bucket, open("/"+arn+"one", "wpd"))
	require.NoError(t, err)
	requireVersion(t, store, arn+"one")
	_, err = keystore.Open(ctx, bucket, open("alias/one", "wpd"))
	require.NoError(t, err)
	for _, name := range []string{"alias/nosuchkey", "alias/two"} {
		_, err = keystore.Open(ctx, bucket, open(name, "wpd"))
		require.ErrorIs(t, err, keys.ErrWrongMaster)
		require.ErrorContains(t, err, "the key that fits is awskms:///"+arn+"one")
	}
	_, err = keystore.Open(ctx, bucket, open("alias/one", "other"))
	require.ErrorIs(t, err, keys.ErrWrongMaster)
	require.ErrorIs(t, store.Rotate(ctx, open("alias/nosuchkey", "wpd"), false), keystore.ErrNoSuchMaster)
	throttles.Store(true)
	_, err = keystore.Open(ctx, bucket, open("alias/one", "wpd"))
	require.ErrorIs(t, err, keys.ErrUnreachable)
	require.ErrorContains(t, err, "Throttling")
	throttles.Store(false)

	exercise(t, func(name string) keystore.Master { return open("alias/"+name, "wpd") }, m.refuse)
}

// requireVersion checks that the store needs one master key, in that version.
func requireVersion(t *testing.T, store *keystore.Store, want string) {
	t.Helper()
	masters, err := store.Masters(t.Context())
	require.NoError(t, err)
	require.Len(t, masters, 1)
	require.Equal(t, want, masters[0].Version)
	require.Contains(t, masters[0].String(), want)
}

var grpcCodes = map[int]codes.Code{http.StatusBadRequest: codes.InvalidArgument, http.StatusForbidden: codes.PermissionDenied}

func (m *mock) Encrypt(_ context.Context, r *kmspb.EncryptRequest) (*kmspb.EncryptResponse, error) {
	const versions = "/cryptoKeyVersions/"
	key, version, _ := strings.Cut(r.GetName(), versions)
	out, code := m.do(true, key, r.GetPlaintext())
	return &kmspb.EncryptResponse{Name: key + versions + cmp.Or(version, "1"), Ciphertext: out}, status.Error(grpcCodes[code], "refused")
}

func (m *mock) Decrypt(_ context.Context, r *kmspb.DecryptRequest) (*kmspb.DecryptResponse, error) {
	out, code := m.do(false, r.GetName(), r.GetCiphertext())
	return &kmspb.DecryptResponse{Plaintext: out}, status.Error(grpcCodes[code], "refused")
}

// The URLs of Google and Azure cannot name an endpoint or credentials. So these two tests give
// the drivers their clients, and do not cover the search for credentials.
func TestGoogle(t *testing.T) {
	m, server := new(mock), grpc.NewServer()
	kmspb.RegisterKeyManagementServiceServer(server, m)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go server.Serve(l) //nolint:errcheck // it ends with Stop
	defer server.Stop()
	conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	client, err := kms.NewKeyManagementClient(t.Context(), option.WithGRPCConn(conn), option.WithoutAuthentication())
	require.NoError(t, err)
	defer client.Close()
	open := func(name string) keystore.Master {
		id := gcpkms.KeyResourceID("project", "global", "ring", name)
		require.NoError(t, keystore.CheckMaster("", "gcpkms://"+id))
		return keystore.ServiceMaster("gcpkms://"+id, &services.Google{Client: client, Name: id})
	}

	// The mock's primary version stays 1, as Google's may for hours after a rotation.
	bucket := blobstore.New(blobtest.NewMem(), blobstore.Options{})
	store, err := keystore.OpenOrCreate(t.Context(), bucket, open("one"))
	require.NoError(t, err)
	require.NoError(t, store.Rotate(t.Context(), open("one"), false))
	requireVersion(t, store, "1")
	require.NoError(t, store.Rotate(t.Context(), open("one/cryptoKeyVersions/2"), false))
	requireVersion(t, store, "2")
	_, err = keystore.Open(t.Context(), bucket, open("one"))
	require.NoError(t, err)

	exercise(t, open, m.refuse)
}

func TestAzure(t *testing.T) {
	m := new(mock)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "" {
			w.Header().Set("WWW-Authenticate", `Bearer authorization="https://login.test/tenant", resource="https://vault.test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		var in struct{ Value string }
		_ = json.NewDecoder(r.Body).Decode(&in)
		value, _ := base64.RawURLEncoding.DecodeString(in.Value)
		out, status := m.do(path.Base(r.URL.Path) == "encrypt", path.Dir(r.URL.Path), value)
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(map[string]string{"value": base64.RawURLEncoding.EncodeToString(out)})
	}))
	server.StartTLS()
	defer server.Close()
	client := func(string) (*azkeys.Client, error) {
		return azkeys.NewClient(server.URL, new(fake.TokenCredential), &azkeys.ClientOptions{
			ClientOptions: azcore.ClientOptions{Transport: server.Client()}, DisableChallengeResourceVerification: true,
		})
	}
	open := func(name string) keystore.Master {
		id := "ours.vault.test/keys/" + name
		require.ErrorContains(t, keystore.CheckMaster("", "azurekeyvault://"+id), "with the version")
		require.NoError(t, keystore.CheckMaster("", "azurekeyvault://"+id+"/1"))
		keeper, err := azurekeyvault.OpenKeeper(client, "https://"+id+"/1", new(azurekeyvault.KeeperOptions))
		require.NoError(t, err)
		return keystore.KeeperMaster("azurekeyvault://"+id+"/1", keeper)
	}
	store, err := keystore.OpenOrCreate(t.Context(), blobstore.New(blobtest.NewMem(), blobstore.Options{}), open("one"))
	require.NoError(t, err)
	requireVersion(t, store, "1")
	exercise(t, open, m.refuse)
}

// TestVault runs a real server, whose program WPD_TEST_VAULT names. The step vault of .ci/full sets it.
func TestVault(t *testing.T) {
	program := os.Getenv("WPD_TEST_VAULT")
	if program == "" {
		t.Skip("WPD_TEST_VAULT is not set")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, l.Close())
	server := exec.CommandContext(t.Context(), program, "server", "-dev", "-dev-no-store-token", "-dev-root-token-id=test-token", "-dev-listen-address="+l.Addr().String())
	server.Env = []string{"HOME=" + t.TempDir(), "AWS_EC2_METADATA_DISABLED=true"}
	require.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // the context has killed it
	t.Setenv("VAULT_SERVER_URL", "http://"+l.Addr().String())
	t.Setenv("VAULT_SERVER_TOKEN", "test-token")
	admin, err := vault.NewClient(&vault.Config{Address: os.Getenv("VAULT_SERVER_URL")})
	require.NoError(t, err)
	admin.SetToken("test-token")
	write := func(path string, data map[string]any) error {
		_, err := admin.Logical().Write(path, data)
		return err
	}
	require.Eventually(t, func() bool { return write("sys/mounts/transit", map[string]any{"type": "transit"}) == nil }, 2*time.Minute, 100*time.Millisecond)
	require.NoError(t, write("sys/mounts/other", map[string]any{"type": "transit"}))
	require.NoError(t, write("other/keys/one", nil))
	require.NoError(t, write("transit/keys/two", nil))

	// A rotation to the same URL moves to the key's newest version.
	ctx, bucket, two := t.Context(), blobstore.New(blobtest.NewMem(), blobstore.Options{}), openURL(t, "hashivault://two")
	store, err := keystore.OpenOrCreate(ctx, bucket, two)
	require.NoError(t, err)
	require.NoError(t, write("transit/keys/two/rotate", nil))
	require.NoError(t, store.Rotate(ctx, two, false))
	requireVersion(t, store, "2")
	require.NoError(t, write("transit/keys/two/config", map[string]any{"min_decryption_version": 2}))
	_, err = keystore.Open(ctx, bucket, two)
	require.NoError(t, err)

	require.NoError(t, write("transit/keys/three", nil))
	requireVaultErrors(t, bucket, func(name string) keystore.Master { return openURL(t, "hashivault://"+name) })
	created, err := admin.Logical().Read("transit/keys/typo")
	require.NoError(t, err)
	require.Nil(t, created)
	require.ErrorIs(t, store.Rotate(ctx, openURL(t, "hashivault://two?engine=typo"), false), keystore.ErrNoSuchMaster)

	exercise(t, func(name string) keystore.Master {
		return openURL(t, map[string]string{"one": "hashivault://one?engine=other", "two": "hashivault://two"}[name])
	}, func() { require.NoError(t, admin.Sys().Seal()) })
}

// requireVaultErrors takes a key store under Vault's key "two". Vault also has "three", and no "typo".
func requireVaultErrors(t *testing.T, bucket *blobstore.Bucket, open func(name string) keystore.Master) {
	for _, name := range []string{"three", "typo"} {
		_, err := keystore.Open(t.Context(), bucket, open(name))
		require.ErrorIs(t, err, keys.ErrWrongMaster)
	}
	store, err := keystore.Open(t.Context(), bucket, open("two"))
	require.NoError(t, err)
	require.ErrorIs(t, store.Rotate(t.Context(), open("typo"), false), keystore.ErrNoSuchMaster)
	_, err = keystore.OpenOrCreate(t.Context(), blobstore.New(blobtest.NewMem(), blobstore.Options{}), open("typo"))
	require.ErrorIs(t, err, keystore.ErrNoSuchMaster)
	_, err = keystore.Open(t.Context(), bucket, open("two"))
	require.NoError(t, err)
}

// TestVaultErrors is for runs without a real server. Its mock answers as that one does in TestVault.
func TestVaultErrors(t *testing.T) {
	m := new(mock)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct {
			Plaintext  []byte
			Ciphertext string
		}
		_ = json.NewDecoder(r.Body).Decode(&in)
		key, encrypts := path.Base(r.URL.Path), strings.Contains(r.URL.Path, "/encrypt/")
		out, status := m.do(encrypts, key, append(in.Plaintext, strings.TrimPrefix(in.Ciphertext, "vault:v1:")...))
		answer := map[string]any{"data": map[string]any{"plaintext": out, "ciphertext": "vault:v1:" + string(out)}}
		if status != http.StatusOK {
			answer = map[string]any{"errors": []string{map[bool]string{true: "encryption key not found", false: "cipher: message authentication failed"}[key == "typo"]}}
		}
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(answer)
	}))
	defer server.Close()
	client, err := vault.NewClient(&vault.Config{Address: server.URL})
	require.NoError(t, err)
	open := func(name string) keystore.Master {
		return keystore.KeeperMaster("hashivault://"+name, hashivault.OpenKeeper(client, name, nil))
	}
	bucket := blobstore.New(blobtest.NewMem(), blobstore.Options{})
	store, err := keystore.OpenOrCreate(t.Context(), bucket, open("two"))
	require.NoError(t, err)
	requireVersion(t, store, "1")
	requireVaultErrors(t, bucket, open)

	// A key that was deleted and created again has the same name, and is still the wrong one.
	m.mu.Lock()
	m.plain = nil
	m.mu.Unlock()
	_, err = keystore.Open(t.Context(), bucket, open("two"))
	require.ErrorIs(t, err, keys.ErrWrongMaster)
}

// The driver for Vault panics on such an answer, and waits for ever for none.
func TestAServerThatIsNotVault(t *testing.T) {
	silent := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) == "silent" {
			<-silent
		}
		_, _ = w.Write([]byte("{}"))
	}))
	defer server.Close()
	defer close(silent)
	client, err := vault.NewClient(&vault.Config{Address: server.URL})
	require.NoError(t, err)
	for name, patience := range map[string]time.Duration{"empty": time.Minute, "silent": 100 * time.Millisecond} {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		mem, master := blobtest.NewMem(), keystore.KeeperMaster(name, hashivault.OpenKeeper(client, name, nil))
		_, err := keystore.OpenOrCreate(ctx, blobstore.New(mem, blobstore.Options{}), master)
		require.ErrorIs(t, err, keys.ErrUnreachable)
		require.Empty(t, mem.Keys(""))
		require.NoError(t, master.Close())
	}
}
