package drivers_test

import (
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/sas"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster/stores"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

// TestAzureStartFrom lists from a server with one key a page, which honours startFrom.
func TestAzureStartFrom(t *testing.T) {
	keys := []string{"k/1", "k/2", "k/3 +&", "k/4", "k/5"}
	s := newSink(t, "azblob")
	s.answer = func(w http.ResponseWriter, r *http.Request) bool {
		i, _ := slices.BinarySearch(keys, max(r.FormValue("startFrom"), r.FormValue("marker")))
		next := append(keys[1:len(keys):len(keys)], "")[i]
		fmt.Fprintf(w, "<EnumerationResults><Blobs><Blob><Name><![CDATA[%s]]></Name></Blob></Blobs><NextMarker><![CDATA[%s]]></NextMarker></EnumerationResults>", keys[i], next)
		return true
	}
	b, p := s.proxied(t)
	check := func(after string, want []string, requests int) {
		t.Helper()
		got, err := listed(t, b, "k/", after)
		require.NoError(t, err)
		require.Equal(t, want, got)
		require.Len(t, s.requests(), requests)
	}
	check(keys[2], keys[3:], 3)
	check("a", keys, 5)

	rule := p.Add(tamper.Fault{Do: tamper.Refuse, Status: 400, Match: func(r *http.Request) bool { return r.URL.Query().Has("startFrom") }})
	check(keys[2], keys[3:], 5)
	require.Equal(t, 1, rule.Count().Hits)
	var steps []string
	for key, err := range b.Raw().List(t.Context(), "k/", keys[2]) {
		require.NoError(t, err)
		steps = append(steps, key)
	}
	require.Equal(t, []string{"", "", "", "k/4", "k/5"}, steps, "each dropped page shows progress")
}

func TestAzureHierarchicalNamespace(t *testing.T) {
	s := newSink(t, "azblob")
	s.answer = func(w http.ResponseWriter, r *http.Request) bool {
		if got := r.FormValue("include"); got != "metadata" {
			t.Errorf("include=%s, want metadata", got)
		}
		_, _ = io.WriteString(w, `<EnumerationResults><Blobs>
			<Blob><Name>a</Name><Properties><ResourceType>directory</ResourceType></Properties></Blob>
			<Blob><Name>a/empty</Name><Properties><Content-Length>0</Content-Length><ResourceType>file</ResourceType></Properties></Blob>
			<Blob><Name>a-b</Name><Metadata><Hdi_isfolder>true</Hdi_isfolder></Metadata></Blob>
			<Blob><Name>a-b/1</Name><Metadata/></Blob>
			</Blobs></EnumerationResults>`)
		return true
	}
	got, err := listed(t, s.open(t, blobstore.Options{}), "", "")
	require.NoError(t, err)
	require.Equal(t, []string{"a-b/1", "a/empty"}, got)
}

// TestAzureAccountInURL: each kind of credentials works with the URL's account.
func TestAzureAccountInURL(t *testing.T) {
	s := newSink(t, "azblob")
	var sent *http.Request
	s.answer = func(w http.ResponseWriter, r *http.Request) bool { sent = r; s.created(w); return true }
	create := func(account string) error {
		b, err := drivers.Open(t.Context(), s.bucketURL()+"&storage_account="+account, blobstore.Options{})
		if err != nil {
			return err
		}
		defer b.Close()
		return b.Raw().Create(t.Context(), "k", nil)
	}
	// Should a case fall through to the SDK's default chain, that finds nothing to ask.
	t.Setenv("AZURE_TOKEN_CREDENTIALS", "EnvironmentCredential")
	t.Setenv("AZURE_TENANT_ID", "")
	for _, inEnvironment := range []string{"other", ""} {
		t.Setenv("AZURE_STORAGE_ACCOUNT", inEnvironment)
		require.NoError(t, create("mine"))
		require.Contains(t, sent.Header.Get("Authorization"), "SharedKey mine:")
	}

	t.Setenv("AZURE_STORAGE_KEY", "")
	t.Setenv("AZURE_STORAGE_CONNECTION_STRING", "AccountName=mine;AccountKey=a2V5;BlobEndpoint="+s.Server.URL+"/mine")
	require.NoError(t, create("mine"))
	require.ErrorContains(t, create("other"), `is for the account "mine"`)

	t.Setenv("AZURE_STORAGE_CONNECTION_STRING", "")
	t.Setenv("AZURE_STORAGE_SAS_TOKEN", "sv=1&sig=SECRET")
	t.Setenv("AZURE_STORAGE_DOMAIN", s.Listener.Addr().String())
	t.Setenv("AZURE_STORAGE_PROTOCOL", "http")
	require.NoError(t, create("mine"))
	require.Equal(t, "SECRET", sent.URL.Query().Get("sig"))
	require.Equal(t, "/mine/bucket/k", sent.URL.Path)
	require.ErrorContains(t, create("http://127.0.0.1/"), "not a URL")
}

// TestAzureDocumentedToken: a SAS token with the documented permissions, rcdl, is enough.
func TestAzureDocumentedToken(t *testing.T) {
	s := stores.Start(t, stores.Azure)
	s.Setenv(t)
	at, err := url.Parse(s.URL(t))
	require.NoError(t, err)
	key, err := azblob.NewSharedKeyCredential(os.Getenv("AZURE_STORAGE_ACCOUNT"), os.Getenv("AZURE_STORAGE_KEY"))
	require.NoError(t, err)
	token, err := sas.BlobSignatureValues{ContainerName: at.Host, Permissions: "rcdl", ExpiryTime: time.Now().Add(time.Hour).UTC()}.SignWithSharedKey(key)
	require.NoError(t, err)
	t.Setenv("AZURE_STORAGE_KEY", "")
	t.Setenv("AZURE_STORAGE_SAS_TOKEN", token.Encode())
	t.Setenv("AZURE_STORAGE_DOMAIN", s.Addr())
	t.Setenv("AZURE_STORAGE_PROTOCOL", "http")
	b, err := drivers.Open(t.Context(), "azblob://"+at.Host, blobstore.Options{})
	require.NoError(t, err)
	defer b.Close()

	require.NoError(t, b.Probe(t.Context()))
	for _, k := range []string{"k/1", "k/2"} {
		require.NoError(t, b.Create(t.Context(), k, []byte("x")))
	}
	err = b.Raw().Create(t.Context(), "k/1", nil)
	require.ErrorIs(t, err, fs.ErrExist)
	status, _, _ := blobstore.Told(err)
	require.Equal(t, http.StatusForbidden, status)
	require.NoError(t, b.Delete(t.Context(), "k/1"))
	keys, err := listed(t, b, "k/", "k/0")
	require.NoError(t, err)
	require.Equal(t, []string{"k/2"}, keys)
}
