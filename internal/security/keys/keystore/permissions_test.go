package keystore

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// A key store is a bucket with a key service, so it makes every call to a cloud that wpd has.
func TestTheManualHasThePermissionOfEachCloudCall(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(filepath.Join("../../../..", path))
		require.NoError(t, err)
		return string(text)
	}
	manual := read("docs/operations/stores.md") + read("docs/operations/encryption.md")
	call := regexp.MustCompile(`\b[sk]\.(?:client|Client|service)\.([\w.]+)\([^)]`)
	for file, permissions := range map[string]map[string]string{
		"blobstore/drivers/s3.go": {
			"PutObject": "s3:PutObject", "GetObject": "s3:GetObject", "HeadObject": "s3:GetObject", "DeleteObject": "s3:DeleteObject",
			"ListObjectsV2": "s3:ListBucket", "GetBucketVersioning": "s3:GetBucketVersioning",
		},
		"blobstore/drivers/gcs.go":               {"Objects.Get": "storage.objects.get", "Objects.List": "storage.objects.list", "Buckets.Get": "storage.buckets.get"},
		"internal/security/keys/keystore/aws.go": {"Encrypt": "kms:Encrypt", "Decrypt": "kms:Decrypt"},
		"internal/security/keys/services/google.go": {
			"Encrypt": "cloudkms.cryptoKeyVersions.useToEncrypt", "Decrypt": "cloudkms.cryptoKeyVersions.useToDecrypt",
		},
	} {
		calls := call.FindAllStringSubmatch(read(file), -1)
		require.NotEmpty(t, calls, file)
		for _, c := range calls {
			require.Contains(t, permissions, c[1], "%s makes a new call: add its permission here, and to the manual", file)
			require.Regexp(t, "[`\"]"+regexp.QuoteMeta(permissions[c[1]])+"[`\"]", manual)
		}
	}
}
