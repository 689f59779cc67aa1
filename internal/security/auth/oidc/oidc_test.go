package oidc

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/security/auth/oidc/oidctest"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

type claims = oidctest.Claims

var quiet = slog.New(slog.DiscardHandler)

// issuer serves its keys without a network.
type issuer struct {
	keys     atomic.Value // []byte
	hangs    atomic.Bool
	requests atomic.Int32
}

func (x *issuer) RoundTrip(r *http.Request) (*http.Response, error) {
	x.requests.Add(1)
	if x.hangs.Load() {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	if r.URL.String() == oidctest.Issuer+discoveryPath {
		fmt.Fprintf(w.Body, `{"issuer":%q,"jwks_uri":"https://issuer.test/keys"}`, oidctest.Issuer)
	} else {
		w.Body.Write(x.keys.Load().([]byte))
	}
	return w.Result(), nil
}

func (x *issuer) publish(t *testing.T, keys ...oidctest.Key) { x.keys.Store(oidctest.Set(t, keys...)) }

func (x *issuer) verifier(t *testing.T) *Verifier {
	v, err := New(Config{Issuer: oidctest.Issuer, Audience: oidctest.Audience, Logger: quiet, Transport: x})
	require.NoError(t, err)
	t.Cleanup(v.Close)
	return v
}

func errorOf(t *testing.T, v *Verifier, token string) error {
	_, err := v.Verify(t.Context(), token)
	return err
}

func TestWrongTokensAreRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x, key := new(issuer), oidctest.NewKey(t, "k")
		x.publish(t, key)
		v := x.verifier(t)
		good := strings.Split(key.Sign(time.Hour, nil), ".")
		other := strings.Split(key.Sign(time.Hour, claims{"groups": "admins"}), ".")
		hmac := key
		hmac.Key = []byte(key.Public().Key.(ed25519.PublicKey))
		hmac.Algorithm = "HS256"
		unsigned := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + good[1] + "."
		for says, token := range map[string]string{
			`issuer "https://issuer.test/realm/"`: key.Sign(time.Hour, claims{"iss": oidctest.Issuer + "/"}),
			`audience ["account" "wpd2"]`:         key.Sign(time.Hour, claims{"aud": []string{"account", "wpd2"}}),
			"audience []":                         key.Sign(time.Hour, claims{"aud": nil}),
			"expired at":                          key.Sign(0, nil),
			"none of the claims sub":              key.Sign(time.Hour, claims{"sub": nil}),
			"no claim exp":                        key.Sign(0, claims{"exp": nil, "EXP": time.Now().Add(time.Hour).Unix()}),
			"not valid before":                    key.Sign(time.Hour, claims{"nbf": time.Now().Add(5 * time.Minute).Unix()}),
			`algorithm "HS256"`:                   hmac.Sign(time.Hour, nil),
			`algorithm "none"`:                    unsigned,
			"wrong signature":                     good[0] + "." + other[1] + "." + good[2],
			`key id is "other"`:                   oidctest.NewKey(t, "other").Sign(time.Hour, nil),
			`key id is ""`:                        oidctest.NewKey(t, "").Sign(time.Hour, nil),
			"is malformed":                        "eyJ.x.y",
			"malformed claims":                    key.Sign(time.Hour, claims{"exp": "never"}),
			"the limit is 12288":                  key.Sign(time.Hour, claims{"groups": strings.Repeat("x", 10_000)}),
		} {
			time.Sleep(fetchPause)
			err := errorOf(t, v, token)
			require.ErrorIs(t, err, api.ErrUnauthenticated, says)
			require.ErrorContains(t, err, says)
		}
		key.KeyID = ""
		require.NoError(t, errorOf(t, v, key.Sign(time.Hour, claims{"nbf": time.Now().Add(30 * time.Second).Unix()})), "no key id, and a clock that is ahead")
	})
}

func TestClaimsOfRealProviders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x, key := new(issuer), oidctest.NewKey(t, "k")
		x.publish(t, key)
		got, err := x.verifier(t).Verify(t.Context(), key.Sign(time.Hour, claims{
			"sub": nil, "client_id": "billing", "aud": []string{"account", "wpd"},
			"groups":                    []string{"Order Team", "/a/b", "Order Team", strings.Repeat("x", 600)},
			"realm_access":              claims{"roles": []string{"reader"}},
			"kubernetes.io":             claims{"serviceaccount": claims{"name": "web"}},
			"https://example.com/roles": []string{"CN=ops"},
			"scope":                     "openid  orders.write", "scp": []string{"read"},
			"verified": true, "id": uint64(1<<63 + 1), "groups=CN": "admins",
		}))
		require.NoError(t, err)
		require.Equal(t, "billing", got.Subject)
		require.ElementsMatch(t, []string{
			"iss=" + oidctest.Issuer, "aud=account", "aud=wpd", fmt.Sprint("exp=", got.Expires.Unix()), "client_id=billing",
			"groups=Order Team", "groups=/a/b", "realm_access.roles=reader", "kubernetes.io.serviceaccount.name=web",
			"https://example.com/roles=CN=ops", "scope=openid", "scope=orders.write", "scp=read", "verified=true", "id=9223372036854775809",
		}, got.Claims)
	})
}

func TestKeysRotate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x, old, next := new(issuer), oidctest.NewKey(t, "old"), oidctest.NewKey(t, "next")
		x.publish(t, old)
		v := x.verifier(t)
		first, err := v.Verify(t.Context(), old.Sign(time.Hour, nil))
		require.NoError(t, err)

		x.publish(t, old, next)
		require.NoError(t, errorOf(t, v, next.Sign(time.Hour, nil)), "the first token with a new key")
		require.False(t, first.Withdrawn())

		x.keys.Store([]byte("<html>maintenance</html>"))
		time.Sleep(refreshEvery + time.Second)
		require.False(t, first.Withdrawn())
		x.publish(t, next)
		time.Sleep(fetchPause)
		require.True(t, first.Withdrawn())
		require.ErrorIs(t, errorOf(t, v, old.Sign(time.Hour, nil)), api.ErrUnauthenticated)
	})
}

func TestANewKeyMayHaveTheOldID(t *testing.T) {
	for _, id := range []string{"k", ""} {
		bubble.Test(t, func(t *testing.T) {
			x, old := new(issuer), oidctest.NewKey(t, id)
			x.publish(t, old)
			v := x.verifier(t)
			require.NoError(t, errorOf(t, v, old.Sign(time.Hour, nil)))
			for range 3 {
				time.Sleep(2 * fetchPause)
				next := oidctest.NewKey(t, id)
				x.publish(t, next)
				require.NoError(t, errorOf(t, v, next.Sign(time.Hour, nil)), "the first token with the new key")
				require.ErrorIs(t, errorOf(t, v, old.Sign(time.Hour, nil)), api.ErrUnauthenticated)
				old = next
			}
		})
	}
}

func TestTheLastKeyCanBeWithdrawn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x, key := new(issuer), oidctest.NewKey(t, "k")
		x.publish(t, key)
		got, err := x.verifier(t).Verify(t.Context(), key.Sign(time.Hour, nil))
		require.NoError(t, err)
		x.keys.Store([]byte(`{"error":"maintenance"}`))
		time.Sleep(refreshEvery + time.Second)
		require.False(t, got.Withdrawn())
		x.keys.Store([]byte(`{"keys":[]}`))
		time.Sleep(fetchPause)
		require.True(t, got.Withdrawn())
	})
}

func TestUnknownKeysDoNotFloodTheIssuer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x, key, forged := new(issuer), oidctest.NewKey(t, "k"), oidctest.NewKey(t, "")
		x.publish(t, key)
		v := x.verifier(t)
		var wg sync.WaitGroup
		for i := range 200 {
			forged.KeyID = fmt.Sprint(i)
			token := forged.Sign(time.Hour, nil)
			wg.Go(func() {
				if errorOf(t, v, token) == nil {
					t.Error("a forged token was accepted")
				}
			})
			time.Sleep(100 * time.Millisecond)
		}
		require.LessOrEqual(t, int(x.requests.Load()), 2*(fetchBurst+4), "two for each fetch in 20 s")

		next := oidctest.NewKey(t, "next")
		x.publish(t, key, next)
		token := next.Sign(time.Hour, nil)
		require.NotErrorIs(t, errorOf(t, v, token), api.ErrUnauthenticated, "a Kafka client would give up")
		time.Sleep(fetchPause)
		require.NoError(t, errorOf(t, v, token))
		wg.Wait()
	})
}

func TestIssuerHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x, key := new(issuer), oidctest.NewKey(t, "k")
		x.publish(t, key)
		x.hangs.Store(true)
		began := time.Now()
		v, token := x.verifier(t), key.Sign(24*time.Hour, nil)
		results := make(chan error)
		for range waitersMax + 1 {
			go func() { results <- errorOf(t, v, token) }()
		}
		require.ErrorIs(t, <-results, api.ErrUnavailable)
		require.Zero(t, time.Since(began), "neither the start nor a call beyond the limit waits")
		for range waitersMax {
			require.ErrorIs(t, <-results, api.ErrUnavailable)
		}
		require.Equal(t, waitMax, time.Since(began))

		x.hangs.Store(false)
		time.Sleep(fetchTimeout)
		require.NoError(t, errorOf(t, v, token))

		x.hangs.Store(true)
		time.Sleep(time.Hour)
		began = time.Now()
		require.NoError(t, errorOf(t, v, token))
		require.ErrorIs(t, errorOf(t, v, oidctest.NewKey(t, "next").Sign(time.Hour, nil)), api.ErrUnavailable)
		require.Zero(t, time.Since(began))
	})
}

func TestKeysComeOnlyOverTrustedConnections(t *testing.T) {
	var document atomic.Value
	keys := oidctest.Set(t, oidctest.NewKey(t, "k"))
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(keys) })) // the client checks what arrives
	defer plain.Close()
	mux := http.NewServeMux()
	mux.HandleFunc(discoveryPath, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, document.Load()) })
	mux.Handle("/keys", plain.Config.Handler)
	mux.Handle("/moved", http.RedirectHandler(plain.URL, http.StatusFound))
	server := httptest.NewUnstartedServer(mux)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.crt")
	require.NoError(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))

	read := func(ca, issuer, keys string) error {
		document.Store(fmt.Sprintf(`{"issuer":%q,"jwks_uri":%q}`, issuer, keys))
		from, err := newSource(Config{Issuer: server.URL, CAFile: ca, Logger: quiet})
		require.NoError(t, err)
		_, err = from.read(t.Context())
		return err
	}
	require.NoError(t, read(ca, server.URL, server.URL+"/keys"))
	require.ErrorContains(t, read("", server.URL, server.URL+"/keys"), "certificate")
	require.ErrorContains(t, read(ca, server.URL+"/other", server.URL+"/keys"), "they must be the same")
	require.ErrorContains(t, read(ca, server.URL, plain.URL), "does not use https")
	require.ErrorContains(t, read(ca, server.URL, server.URL+"/moved"), "does not use https")
}

func TestWrongSettingsAreRefused(t *testing.T) {
	for says, c := range map[string]Config{
		"need oidc_issuer":    {Audience: "a"},
		"needs oidc_audience": {Issuer: oidctest.Issuer},
		"want one audience":   {Issuer: oidctest.Issuer, Audience: "a,b"},
		"want one of aud":     {Issuer: oidctest.Issuer, Audience: "a", AudienceClaim: "iss"},
		"is no URL":           {Issuer: "issuer.test", Audience: "a"},
		"does not use https":  {Issuer: "http://issuer.test", Audience: "a"},
		"leave out":           {Issuer: oidctest.Issuer + discoveryPath, Audience: "a"},
		"oidc_keys":           {Issuer: oidctest.Issuer, Audience: "a", Keys: "http://issuer.test/keys"},
	} {
		require.ErrorContains(t, c.Check(), says)
	}
	file := filepath.Join(t.TempDir(), "keys.json")
	require.NoError(t, os.WriteFile(file, []byte(`{"keys":[{"kty":"oct","k":"c2VjcmV0"},{"kty":"RSA","n":"3Q","e":"AQAB"},{"kty":"new"}]}`), 0o600))
	_, err := New(Config{Keys: file})
	require.ErrorContains(t, err, "none of its 3")
	_, err = New(Config{CAFile: file})
	require.ErrorAs(t, err, new(*FileError))
}

func TestAValidSetWithoutSigningKeysWithdraws(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		key, other := oidctest.NewKey(t, "k"), oidctest.NewKey(t, "enc")
		other.Use = "enc"
		for _, document := range []string{
			string(oidctest.Set(t, other)),
			`{"keys":[{"kty":"new"}]}`,
			`{"keys":[]}`,
			strings.Replace(string(oidctest.Set(t, key)), `"kty"`, `"key_ops":["encrypt"],"kty"`, 1),
		} {
			x, file := new(issuer), key.File()
			x.publish(t, key)
			fromFile, err := New(Config{Issuer: oidctest.Issuer, Audience: oidctest.Audience, Keys: file, Logger: quiet})
			require.NoError(t, err)
			t.Cleanup(fromFile.Close)
			verifiers, token := []*Verifier{x.verifier(t), fromFile}, key.Sign(time.Hour, nil)
			for _, v := range verifiers {
				require.NoError(t, errorOf(t, v, token))
			}
			x.keys.Store([]byte(document))
			require.NoError(t, os.WriteFile(file, []byte(document), 0o600))
			time.Sleep(refreshEvery + time.Second)
			for _, v := range verifiers {
				require.ErrorIs(t, errorOf(t, v, token), api.ErrUnauthenticated, document)
			}
		}
	})
}

func TestTheCertificatesOfAKeyAreNotRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x, key := new(issuer), oidctest.NewKey(t, "k")
		serial := []byte{0x71, 0x23, 0x45, 0x67, 0x89}
		template := &x509.Certificate{SerialNumber: new(big.Int).SetBytes(serial)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public().Key, key.Key)
		require.NoError(t, err)
		der[bytes.Index(der, serial)] |= 0x80
		_, err = x509.ParseCertificate(der)
		require.ErrorContains(t, err, "negative serial number", "TLS still refuses it")
		members := fmt.Sprintf(`"x5c":[%q],"x5t":"a+b=","kty"`, base64.StdEncoding.EncodeToString(der))
		x.keys.Store([]byte(strings.Replace(string(oidctest.Set(t, key)), `"kty"`, members, 1)))
		require.NoError(t, errorOf(t, x.verifier(t), key.Sign(time.Hour, nil)))
	})
}

func TestAudienceClaimAndTokenType(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x, key := new(issuer), oidctest.NewKey(t, "k")
		x.publish(t, key)
		verify := func(claim, tokenType, token string) error {
			c := Config{Issuer: oidctest.Issuer, Audience: oidctest.Audience, AudienceClaim: claim, TokenType: tokenType, Logger: quiet, Transport: x}
			require.NoError(t, c.Check())
			v, err := New(c)
			require.NoError(t, err)
			defer v.Close()
			return errorOf(t, v, token)
		}
		ofClient := func(id string) string { return key.Sign(time.Hour, claims{"aud": nil, "client_id": id}) }
		require.ErrorContains(t, verify("", "", ofClient(oidctest.Audience)), "set oidc_audience_claim")
		require.NoError(t, verify("client_id", "", ofClient(oidctest.Audience)))
		require.ErrorContains(t, verify("client_id", "", ofClient("other")), `"other" in its claim client_id`)
		require.ErrorIs(t, verify("client_id", "", key.Sign(time.Hour, nil)), api.ErrUnauthenticated, "an ID token")

		typed := func(header string, more claims) string {
			k := key
			k.Type = header
			return k.Sign(time.Hour, more)
		}
		require.NoError(t, verify("", "at+jwt", typed("application/AT+JWT", nil)))
		require.NoError(t, verify("", "Bearer", typed("JWT", claims{"typ": "Bearer"})))
		require.ErrorContains(t, verify("", "Bearer", typed("JWT", claims{"typ": "ID"})), "oidc_token_type")
		require.ErrorIs(t, verify("", "at+jwt", typed("", nil)), api.ErrUnauthenticated)
	})
}

func TestIDTokensAreRefusedByDefault(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x, key := new(issuer), oidctest.NewKey(t, "k")
		x.publish(t, key)
		key.Type = "JWT"
		verify := func(tokenType string, more claims) error {
			v, err := New(Config{Issuer: oidctest.Issuer, Audience: oidctest.Audience, TokenType: tokenType, Logger: quiet, Transport: x})
			require.NoError(t, err)
			defer v.Close()
			return errorOf(t, v, key.Sign(time.Hour, more))
		}
		for name, id := range map[string]claims{
			"Keycloak":                 {"typ": "ID", "azp": oidctest.Audience},
			"Cognito":                  {"token_use": "id"},
			"Entra ID":                 {"tid": "t", "ver": "2.0", "roles": []string{"billing"}},
			"Okta":                     {"ver": 1, "amr": []string{"pwd"}, "auth_time": 1},
			"with a nonce":             {"nonce": "n"},
			"bound to an access token": {"at_hash": "h", "scope": "openid"},
		} {
			for _, tokenType := range []string{"", "JWT"} {
				err := verify(tokenType, id)
				require.ErrorIs(t, err, api.ErrUnauthenticated, name)
				require.ErrorContains(t, err, "is an ID token", name)
			}
			require.NoError(t, verify("any", id), name)
		}
		for name, access := range map[string]claims{
			"Keycloak":             {"typ": "Bearer", "nonce": "n", "sid": "s"},
			"Cognito":              {"token_use": "access", "auth_time": 1},
			"Entra ID, for people": {"tid": "t", "ver": "2.0", "azp": "app", "scp": "logs", "sid": "s"},
			"Entra ID, for an app": {"tid": "t", "ver": "1.0", "appid": "app", "roles": []string{"billing"}},
			"Okta":                 {"ver": 1, "cid": "app", "scp": []string{"logs"}, "auth_time": 1},
			"Kubernetes":           {"kubernetes.io": claims{"namespace": "shop"}},
		} {
			require.NoError(t, verify("", access), name)
		}
		require.NoError(t, verify("ID", claims{"typ": "ID"}), "that type was asked for")
	})
}
