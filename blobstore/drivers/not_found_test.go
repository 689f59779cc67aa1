package drivers_test

import (
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

// proxied opens the sink's bucket through a tampering proxy.
func (s *sink) proxied(t *testing.T) (*blobstore.Bucket, *tamper.Proxy) {
	t.Helper()
	at := server{s.Listener.Addr().String(), s.bucketURL(), func(t testing.TB, addr string) { t.Setenv("STORAGE_EMULATOR_HOST", addr) }}
	p := at.proxy(t)
	return at.open(t, p.Addr(), blobstore.Options{MaxAttempts: 1, HedgePercent: -1}), p
}

// listed collects a listing.
func listed(t *testing.T, b *blobstore.Bucket, prefix, after string) (keys []string, err error) {
	for key, err := range b.List(t.Context(), prefix, after) {
		if err != nil {
			return keys, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// requireNoneMissing requires that every operation on the key "k" fails, and none with
// fs.ErrNotExist.
func requireNoneMissing(t *testing.T, b *blobstore.Bucket) {
	t.Helper()
	_, _, rerr := b.ReadRange(t.Context(), "k", 0, 1)
	_, lerr := listed(t, b, "", "")
	for verb, err := range map[string]error{
		"create": b.Raw().Create(t.Context(), "k", [][]byte{{1}}), "read": rerr, "list": lerr, "delete": b.Delete(t.Context(), "k"),
	} {
		require.Error(t, err, verb)
		require.NotErrorIs(t, err, fs.ErrNotExist, verb)
	}
}

func TestProxyPageIsNotMissing(t *testing.T) {
	forSinks(t, func(t *testing.T, s *sink) {
		b, p := s.proxied(t)
		require.NoError(t, b.Create(t.Context(), "k", []byte("x")))
		for _, page := range []string{
			"<html><body><h1>404 Not Found</h1></body></html>", "Not Found\n",
			`{"message": "no route"}`, `{"error": {"code": 404, "message": "no route"}}`,
		} {
			rule := p.Add(tamper.Fault{Do: tamper.Refuse, Status: 404, Page: page})
			requireNoneMissing(t, b)
			require.GreaterOrEqual(t, rule.Count().Hits, 4)
			rule.Remove()
		}

		rule := p.Add(tamper.Fault{Do: tamper.Refuse, Status: 200, Page: "<html><body>Please log in</body></html>"})
		_, err := listed(t, b, "", "")
		require.Error(t, err, "a page is not an empty listing")
		require.Equal(t, 1, rule.Count().Hits)
	})
}

// TestListingFindsNoObjectMissing: the code for a missing object, in response to a
// listing or a create, is about the endpoint.
func TestListingFindsNoObjectMissing(t *testing.T) {
	forSinks(t, func(t *testing.T, s *sink) {
		b, p := s.proxied(t)
		rule := p.Add(tamper.Fault{Do: tamper.Refuse, Status: 404, Code: map[string]string{"s3": "NoSuchKey", "azblob": "BlobNotFound"}[s.kind]})
		_, lerr := listed(t, b, "", "")
		for _, err := range []error{lerr, b.Raw().Create(t.Context(), "k", nil)} {
			require.Error(t, err)
			require.NotErrorIs(t, err, fs.ErrNotExist)
		}
		_, _, err := b.ReadRange(t.Context(), "k", 0, 1)
		require.ErrorIs(t, err, fs.ErrNotExist)
		require.Equal(t, 3, rule.Count().Hits)
	})
}

// TestGCSDownloadNotFound: Google's plain text is enough. A bare 404 is checked against
// the object's metadata.
func TestGCSDownloadNotFound(t *testing.T) {
	s := newSink(t, "gs")
	b, p := s.proxied(t)
	download := func(r *http.Request) bool { return r.URL.Query().Get("alt") == "media" }
	for page, requests := range map[string]int{"No such object: bucket/k": 0, "Not Found\n": 1} {
		rule := p.Add(tamper.Fault{Do: tamper.Refuse, Status: 404, Page: page, Match: download, Count: 1})
		_, _, err := b.ReadRange(t.Context(), "k", 0, 1)
		require.ErrorIs(t, err, fs.ErrNotExist)
		require.Equal(t, 1, rule.Count().Hits)
		require.Len(t, s.requests(), requests)
	}

	require.NoError(t, b.Create(t.Context(), "k", []byte("{}"))) // the sink sends that as metadata too
	rule := p.Add(tamper.Fault{Do: tamper.Refuse, Status: 404, Page: "Not Found\n", Match: download, Count: 1})
	data, _, err := b.ReadRange(t.Context(), "k", 0, 2)
	require.NoError(t, err)
	require.Equal(t, "{}", string(data))
	require.Equal(t, 1, rule.Count().Hits)
}

// TestMissingTokenFileIsNotMissing: the SDK's error wraps fs.ErrNotExist of that file.
func TestMissingTokenFileIsNotMissing(t *testing.T) {
	s := newSink(t, "s3")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_ENDPOINT_URL_STS": s.Server.URL,
		"AWS_WEB_IDENTITY_TOKEN_FILE": filepath.Join(t.TempDir(), "token"), "AWS_ROLE_ARN": testRole,
	} {
		t.Setenv(name, value)
	}
	b := s.open(t, blobstore.Options{MaxAttempts: 1})
	requireNoneMissing(t, b)
	_, _, err := b.ReadRange(t.Context(), "k", 0, 1)
	require.ErrorContains(t, err, "token: no such file")
	require.Empty(t, s.requests())
}

// TestOverwriteRefused: a store that forbids overwrites refuses a create before it looks
// at the condition. That means "exists" only if the object can be read.
func TestOverwriteRefused(t *testing.T) {
	for _, c := range []struct {
		kind, code string
		status     int
	}{
		{"azblob", "UnauthorizedBlobOverwrite", 403},
		{"azblob", "AuthorizationPermissionMismatch", 403},
		{"azblob", "BlobImmutableDueToPolicy", 409},
		{"gs", "retentionPolicyNotMet", 403},
	} {
		t.Run(c.code, func(t *testing.T) {
			s := newSink(t, c.kind)
			b, p := s.proxied(t)
			overwrites := p.Add(tamper.Fault{Do: tamper.Refuse, Kind: tamper.Create, Status: c.status, Code: c.code, Match: func(r *http.Request) bool {
				s.mu.Lock()
				defer s.mu.Unlock()
				_, there := s.objects[s.key(r)]
				return there
			}})
			require.NoError(t, b.Probe(t.Context()))
			require.Positive(t, overwrites.Count().Hits)
			require.NoError(t, b.Create(t.Context(), "k", []byte("ours")))
			require.NoError(t, b.Create(t.Context(), "k", []byte("ours")))
			require.ErrorIs(t, b.Create(t.Context(), "k", []byte("other")), fs.ErrExist)

			requireUnsettled := func(key string) {
				err := b.Raw().Create(t.Context(), key, nil)
				require.ErrorContains(t, err, c.code)
				require.NotErrorIs(t, err, fs.ErrExist)
				require.NotErrorIs(t, err, fs.ErrNotExist)
			}
			p.Add(tamper.Fault{Do: tamper.Refuse, Kind: tamper.Create, Status: c.status, Code: c.code})
			requireUnsettled("absent")
			reads := p.Add(tamper.Fault{Do: tamper.Refuse, Kind: tamper.Read, Status: 403})
			requireUnsettled("k")
			require.Equal(t, 1, reads.Count().Hits)
		})
	}
}

// TestListFolders: the empty objects that consoles make for folders are not listed.
func TestListFolders(t *testing.T) {
	forSinks(t, func(t *testing.T, s *sink) {
		s.objects = map[string][]byte{"a/": nil, "a/1": nil, "b/": nil}
		keys, err := listed(t, s.open(t, blobstore.Options{}), "", "")
		require.NoError(t, err)
		require.Equal(t, []string{"a/1"}, keys)
	})
}

// TestListOutOfOrder: a retry would drop the late key and report a whole listing.
func TestListOutOfOrder(t *testing.T) {
	s := newSink(t, "s3")
	s.answer = func(w http.ResponseWriter, _ *http.Request) bool {
		_, _ = io.WriteString(w, strings.NewReplacer("[", "<Contents><Key>", "]", "</Key></Contents>").Replace("<ListBucketResult>[b][a][c]</ListBucketResult>"))
		return true
	}
	_, err := listed(t, s.open(t, blobstore.Options{}), "", "")
	require.ErrorContains(t, err, "out of order")
}
