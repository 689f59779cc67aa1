package drivers_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
)

func TestKeepsDeleted(t *testing.T) {
	const blobs = `<EnumerationResults ContainerName="keys"><Blobs>%s</Blobs><NextMarker/></EnumerationResults>`
	for _, c := range []struct{ scheme, answer, want string }{
		{"s3", `<VersioningConfiguration/>`, ""},
		{"s3", `<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>`, "versioning is enabled"},
		{"s3", `<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>`, "versioning is suspended, and the versions from before are kept"},
		{"gs", `{"softDeletePolicy": {"retentionDurationSeconds": "0"}}`, ""},
		{"gs", `{"versioning": {"enabled": true}}`, "versioning is enabled"},
		{"gs", `{"softDeletePolicy": {"retentionDurationSeconds": "604800"}}`, "soft delete keeps objects for 7 days"},
		{"azblob", fmt.Sprintf(blobs, ""), ""},
		{"azblob", fmt.Sprintf(blobs, `<Blob><Name>x</Name><VersionId>1</VersionId></Blob>`), "versioning is enabled"},
		{"azblob", fmt.Sprintf(blobs, `<Blob><Name>x</Name><Deleted>true</Deleted></Blob>`), "soft delete is enabled"},
	} {
		t.Run(c.scheme+" "+c.want, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch q := r.URL.Query(); {
				case r.Method == http.MethodPut:
					w.Header().Set("ETag", `"1"`)
					w.WriteHeader(http.StatusCreated)
				case r.Method == http.MethodDelete:
					w.WriteHeader(http.StatusAccepted)
				case q.Has("versioning"), r.URL.Path == "/storage/v1/b/keys",
					strings.HasPrefix(q.Get("prefix"), "a/scratch/") && strings.Contains(q.Get("include"), "versions") && strings.Contains(q.Get("include"), "deleted"):
					fmt.Fprint(w, c.answer)
				default:
					w.WriteHeader(http.StatusForbidden)
				}
			}))
			defer server.Close()
			for name, value := range map[string]string{
				"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_EC2_METADATA_DISABLED": "true", "STORAGE_EMULATOR_HOST": server.URL,
				"AZURE_STORAGE_ACCOUNT": "account", "AZURE_STORAGE_KEY": "a2V5",
			} {
				t.Setenv(name, value)
			}
			params := map[string]string{
				"s3":     "&region=test&use_path_style=true&endpoint=" + server.URL,
				"azblob": "&protocol=http&localemu=true&domain=" + server.Listener.Addr().String(),
			}
			b, err := drivers.Open(t.Context(), c.scheme+"://keys?prefix=a/"+params[c.scheme], blobstore.Options{})
			require.NoError(t, err)
			defer b.Close()
			how, err := b.KeepsDeleted(t.Context())
			require.NoError(t, err)
			require.Equal(t, c.want, how)
		})
	}
	b, err := drivers.Open(t.Context(), "mem://", blobstore.Options{})
	require.NoError(t, err)
	defer b.Close()
	_, err = b.KeepsDeleted(t.Context())
	require.ErrorIs(t, err, errors.ErrUnsupported)
}
