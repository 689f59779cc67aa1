package cloudcreds_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/cloudcreds"
)

// TestMachineRoleIsRenewed: package drivers tests web identities and role=.
func TestMachineRoleIsRenewed(t *testing.T) {
	for _, variable := range []string{"AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_CONTAINER_CREDENTIALS_FULL_URI"} {
		t.Run(variable, func(t *testing.T) {
			require.NoError(t, os.Remove(setEnv(t)))
			var issued atomic.Int32
			issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch r.URL.Path {
				case "/latest/api/token", "/latest/meta-data/iam/security-credentials/":
					w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "3600")
					fmt.Fprint(w, "name")
				default:
					fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": "KEY%d", "SecretAccessKey": "s", "Token": "token-of-KEY%[1]d", "Expiration": %q}`,
						issued.Add(1), time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
				}
			}))
			defer issuer.Close()
			t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", issuer.URL)
			t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
			t.Setenv(variable, issuer.URL)

			s := newService(t, "")
			s.valid = map[string]bool{"KEY1": true}
			require.Equal(t, []string{"KEY1"}, s.call())
			require.Equal(t, []string{"KEY1"}, s.call())
			s.valid = map[string]bool{"KEY2": true}
			require.Equal(t, []string{"KEY1", "KEY2"}, s.call())
		})
	}
}

func TestProcessOutputStaysOutOfErrors(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("the SDK runs the process with sh")
	}
	require.NoError(t, os.WriteFile(setEnv(t), []byte("[default]\ncredential_process = echo SECRET\n"), 0o600))
	_, err := newService(t, "").client.ListKeys(t.Context(), new(kms.ListKeysInput))
	require.ErrorContains(t, err, "credential_process is not valid")
	require.NotContains(t, err.Error(), "SECRET")
}

func TestBadParameters(t *testing.T) {
	setEnv(t)
	for _, name := range []string{
		"role", "hostname_immutable", "dualstack", "fips", "anonymous", "rate_limiter_capacity",
		"request_checksum_calculation", "response_checksum_validation", "unknown",
	} {
		_, err := cloudcreds.AWS(t.Context(), url.Values{name: {"wrong"}}, nil)
		require.ErrorContains(t, err, name+`="wrong"`)
	}
}
