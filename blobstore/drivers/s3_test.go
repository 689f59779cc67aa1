package drivers_test

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/pem"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

const testRole = "arn:aws:iam::123456789012:role/wpd"

func TestS3ObjectLock(t *testing.T) {
	s := newSink(t, "s3")
	s.answer = func(_ http.ResponseWriter, r *http.Request) bool {
		if got := r.Header.Get("Content-Md5"); got != "" {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			if sum := md5.Sum(body); got != base64.StdEncoding.EncodeToString(sum[:]) {
				t.Errorf("Content-MD5 %s is not that of %q", got, body)
			}
		}
		return false
	}
	b, p := s.proxied(t)
	lock := p.Add(tamper.Fault{Do: tamper.Refuse, Kind: tamper.Create, Status: 400, Code: "InvalidRequest", Match: func(r *http.Request) bool {
		return r.Header.Get("Content-Md5") == ""
	}})
	require.NoError(t, b.Probe(t.Context()))
	refused := lock.Count().Hits
	require.Positive(t, refused)
	require.NoError(t, b.Create(t.Context(), "k", []byte("two "), []byte("parts")))
	require.ErrorIs(t, b.Create(t.Context(), "k", []byte("other")), fs.ErrExist)
	require.Equal(t, refused, lock.Count().Hits, "later creates have the checksum at once")
}

func TestS3CABundle(t *testing.T) {
	s := newSink(t, "s3")
	s.Server.Close()
	s.Server = httptest.NewTLSServer(s)
	t.Cleanup(s.Server.Close)
	t.Setenv("AWS_CA_BUNDLE", "")
	require.ErrorContains(t, s.open(t, blobstore.Options{}).Raw().Create(t.Context(), "k", nil), "certificate")

	bundle := filepath.Join(t.TempDir(), "ca.pem")
	t.Setenv("AWS_CA_BUNDLE", bundle)
	_, err := drivers.Open(t.Context(), s.bucketURL(), blobstore.Options{})
	require.ErrorContains(t, err, bundle)

	require.NoError(t, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o600))
	require.NoError(t, s.open(t, blobstore.Options{}).Raw().Create(t.Context(), "k", nil))
}

// fakeSTS makes a local server the environment's STS, and returns its count of requests.
func fakeSTS(t *testing.T) *atomic.Int32 {
	var asked atomic.Int32
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		if got := r.FormValue("RoleArn"); got != testRole {
			t.Errorf("STS is asked for the role %q", got)
		}
		w.Header().Set("Connection", "close")
		_, _ = io.WriteString(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ASSUMED</AccessKeyId>
			<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>
			</Credentials></AssumeRoleResult></AssumeRoleResponse>`)
	}))
	t.Cleanup(sts.Close)
	t.Setenv("AWS_ENDPOINT_URL_STS", sts.URL)
	return &asked
}

// TestS3ChecksumSetting: the URL wins over the environment, and that over the profile,
// with and without a role.
func TestS3ChecksumSetting(t *testing.T) {
	const on, off = "when_supported", "when_required"
	for _, c := range []struct {
		url, env, profile string
		want              bool
	}{
		{"", "", "", false}, {on, "", "", true}, {"", on, "", true}, {"", "", on, true}, {off, on, on, false}, {"", off, on, false},
	} {
		for _, role := range []bool{false, true} {
			s := newSink(t, "s3")
			asked := fakeSTS(t)
			t.Setenv("AWS_REQUEST_CHECKSUM_CALCULATION", c.env)
			if c.profile != "" {
				file := filepath.Join(t.TempDir(), "config")
				require.NoError(t, os.WriteFile(file, []byte("[default]\nrequest_checksum_calculation = "+c.profile), 0o600))
				t.Setenv("AWS_CONFIG_FILE", file)
			}
			url := s.bucketURL()
			if c.url != "" {
				url += "&request_checksum_calculation=" + c.url
			}
			if role {
				url += "&role=" + testRole
			}
			var sent http.Header
			s.answer = func(_ http.ResponseWriter, r *http.Request) bool { sent = r.Header; return false }
			b, err := drivers.Open(t.Context(), url, blobstore.Options{})
			require.NoError(t, err)
			require.NoError(t, b.Raw().Create(t.Context(), "1", [][]byte{{1}}))
			require.NoError(t, b.Raw().Create(t.Context(), "2", [][]byte{{2}}))
			require.NoError(t, b.Close())
			require.Equal(t, c.want, sent.Get("X-Amz-Checksum-Crc32") != "", "%+v, role %v", c, role)
			if role {
				require.Contains(t, sent.Get("Authorization"), "Credential=ASSUMED/")
				require.EqualValues(t, 1, asked.Load(), "the role's credentials are cached")
			}
		}
	}
}

// TestS3RoleKeepsEndpointSettings sends no request: these settings choose Amazon's hosts.
func TestS3RoleKeepsEndpointSettings(t *testing.T) {
	s := newSink(t, "s3")
	fakeSTS(t)
	b, err := drivers.Open(t.Context(), s.bucketURL()+"&fips=true&dualstack=true&role="+testRole, blobstore.Options{})
	require.NoError(t, err)
	require.NoError(t, b.Close())
	o := drivers.S3OptionsForTest(b).EndpointOptions
	require.Equal(t, aws.FIPSEndpointStateEnabled, o.UseFIPSEndpoint)
	require.Equal(t, aws.DualStackEndpointStateEnabled, o.UseDualStackEndpoint)

	_, err = drivers.Open(t.Context(), s.bucketURL()+"&role=wpd", blobstore.Options{})
	require.ErrorContains(t, err, "want an ARN")
}

func TestS3WrongRegion(t *testing.T) {
	for status, code := range map[int]string{301: "PermanentRedirect", 400: "AuthorizationHeaderMalformed"} {
		s := newSink(t, "s3")
		s.answer = func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("X-Amz-Bucket-Region", "eu-west-3")
			s.refuse(w, status, code)
			return true
		}
		b := s.open(t, blobstore.Options{MaxAttempts: 1})
		requireNoneMissing(t, b)
		require.ErrorContains(t, b.Probe(t.Context()), "region=eu-west-3")
	}
}
