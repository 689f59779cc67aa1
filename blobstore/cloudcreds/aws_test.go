package cloudcreds_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/cloudcreds"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// service is a KMS without a network. It takes a key only with its session token, which stands in for the signature.
type service struct {
	t      *testing.T
	file   string
	client *kms.Client
	log    strings.Builder
	valid  map[string]bool // by key id
	seen   []string        // the key id of each request
}

func profile(id string) string {
	return fmt.Sprintf("[default]\naws_access_key_id = %s\naws_secret_access_key = secret\naws_session_token = token-of-%[1]s", id)
}

// setEnv leaves the SDK no credentials but those of the returned file.
func setEnv(t *testing.T) (file string) {
	dir := t.TempDir()
	file = filepath.Join(dir, "credentials")
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(dir, "config"))
	require.NoError(t, os.WriteFile(file, []byte(profile("OLD")), 0o600))
	return file
}

func newService(t *testing.T, file string) *service {
	s := &service{t: t, file: file, valid: map[string]bool{"OLD": true, "NEW": true}}
	params := url.Values{"region": {"here"}, "endpoint": {"http://127.0.0.1:1"}}
	cfg, err := cloudcreds.AWS(t.Context(), params, slog.New(slog.NewTextHandler(&s.log, nil)))
	require.NoError(t, err)
	cfg.HTTPClient = s
	s.client = kms.NewFromConfig(cfg)
	return s
}

var keyID = regexp.MustCompile(`Credential=(\w+)/`)

func (s *service) Do(r *http.Request) (*http.Response, error) {
	id := keyID.FindStringSubmatch(r.Header.Get("Authorization"))[1]
	s.seen = append(s.seen, id)
	w := httptest.NewRecorder()
	if !s.valid[id] || r.Header.Get("X-Amz-Security-Token") != "token-of-"+id {
		w.WriteHeader(http.StatusBadRequest)
	}
	_, err := w.WriteString("{}")
	return w.Result(), err
}

// write replaces the file, and lets the time pass in which that may go unnoticed.
func (s *service) write(content string) {
	require.NoError(s.t, os.WriteFile(s.file, []byte(content), 0o600))
	time.Sleep(certs.ReloadEvery)
}

// call makes a call that must succeed, and returns the keys that were sent for it.
func (s *service) call() []string {
	s.t.Helper()
	s.seen = nil
	_, err := s.client.ListKeys(s.t.Context(), nil)
	require.NoError(s.t, err)
	return s.seen
}

func TestReplacedFile(t *testing.T) {
	file := setEnv(t)
	bubble.Test(t, func(t *testing.T) {
		s := newService(t, file)
		require.Equal(t, []string{"OLD"}, s.call())
		s.write(profile("NEW"))
		require.Equal(t, []string{"NEW"}, s.call())

		s.valid["NEW"] = false
		_, err := s.client.ListKeys(t.Context(), nil)
		require.Error(t, err, "the old key is forgotten once the new one has worked")
	})
}

func TestBrokenFileLeavesWorkingKeys(t *testing.T) {
	file := setEnv(t)
	bubble.Test(t, func(t *testing.T) {
		s := newService(t, file)
		require.NoError(t, os.Remove(file))
		time.Sleep(certs.ReloadEvery)
		require.Equal(t, []string{"OLD"}, s.call())
		whole := profile("NEW")
		for n := range len(whole) {
			s.write(whole[:n])
			require.Contains(t, s.call(), "OLD", "%q", whole[:n])
			require.Equal(t, []string{"OLD"}, s.call(), "%q", whole[:n])
		}
		require.Contains(t, s.log.String(), "has no access key and secret")
		require.Contains(t, s.log.String(), "AWS refuses the keys")
		s.write(whole)
		require.Equal(t, []string{"NEW"}, s.call())
	})
}

func TestNewKeyThatBecomesValidLater(t *testing.T) {
	file := setEnv(t)
	bubble.Test(t, func(t *testing.T) {
		s := newService(t, file)
		s.write(profile("LATE"))
		require.Equal(t, []string{"LATE", "OLD"}, s.call())
		s.valid["LATE"] = true
		time.Sleep(time.Minute)
		require.Equal(t, []string{"LATE"}, s.call())

		s.write(profile("LATER"))
		require.Equal(t, []string{"LATER", "LATE"}, s.call())
		s.valid = map[string]bool{"LATER": true}
		require.Equal(t, []string{"LATE", "LATER"}, s.call(), "it does not wait if the previous key expires")
		require.Equal(t, []string{"LATER"}, s.call())
	})
}

// TestRoleOfReplacedKeys: a role is renewed with the new keys, whether the URL or the profile names it.
func TestRoleOfReplacedKeys(t *testing.T) {
	const role = "arn:aws:iam::123456789012:role/wpd"
	for name, params := range map[string]url.Values{"url": {"role": {role}}, "profile": {"profile": {"assumes"}}} {
		t.Run(name, func(t *testing.T) {
			file := setEnv(t)
			// The role's key names the key that has assumed it, and expires at once.
			sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				fmt.Fprintf(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>BY%s</AccessKeyId>
					<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2001-01-01T00:00:00Z</Expiration>
					</Credentials></AssumeRoleResult></AssumeRoleResponse>`, keyID.FindStringSubmatch(r.Header.Get("Authorization"))[1])
			}))
			defer sts.Close()
			t.Setenv("AWS_ENDPOINT_URL_STS", sts.URL)
			config := "[profile assumes]\nsource_profile = default\nrole_arn = " + role
			require.NoError(t, os.WriteFile(os.Getenv("AWS_CONFIG_FILE"), []byte(config), 0o600))
			params.Set("region", "here")
			cfg, err := cloudcreds.AWS(t.Context(), params, nil)
			require.NoError(t, err)
			requireKey := func(want string) {
				require.EventuallyWithT(t, func(c *assert.CollectT) {
					got, err := cfg.Credentials.Retrieve(t.Context())
					require.NoError(c, err)
					require.Equal(c, want, got.AccessKeyID)
				}, time.Minute, 50*time.Millisecond)
			}
			requireKey("BYOLD")
			require.NoError(t, os.WriteFile(file, []byte(profile("NEW")), 0o600))
			requireKey("BYNEW")
		})
	}
}
