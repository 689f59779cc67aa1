package config

import (
	"strings"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
)

// dirOrURL is a URL that may be given as a directory.
type dirOrURL struct{ value }

func (v dirOrURL) Set(s string) error {
	// The node checks a URL. An error from here would repeat it, with its secrets.
	if first, _, _ := strings.Cut(s, "/"); s == "" || s == None || strings.Contains(first, ":") {
		return v.value.Set(s)
	}
	url, err := cmdline.DirURL(s)
	if err != nil {
		return err
	}
	return v.value.Set(url)
}

func (s *Settings) encryptionGroup() group {
	e := &s.Node.Encryption
	return group{"Encryption", "Encrypted logs need a key store and one master key, the same at all nodes: see [encryption.md](../operations/encryption.md).", []*setting{
		{key: "key_store", value: dirOrURL{text(&e.KeyStore, "URL", "a directory, file:///abs/path, s3://NAME, gs://NAME, azblob://NAME")}, unset: "none", show: blobstore.Redact,
			help: "Directory or URL of the place that holds the keys of encrypted logs. It must lie outside the bucket, and should keep no deleted objects. Losing it loses those logs."},
		{key: "master_key_file", value: text(&e.MasterKeyFile, "file", "a file with 32 bytes in base64"), unset: "none", show: keystore.ShowFile,
			help: "File with the master key, as `wpd key generate` writes it. The node reads it only when it starts."},
		{key: "master_key_url", value: text(&e.MasterKeyURL, "URL", "awskms://, gcpkms://, azurekeyvault://, hashivault://"), unset: "none", show: keystore.ShowURL,
			help: "Master key in AWS KMS, Google Cloud KMS, Azure Key Vault or Vault. The node calls the service only when it starts."},
		{key: "encrypt_new_logs", value: boolValue{&e.NewLogs},
			help: "Encrypt every log and topic that is created through this node. Existing logs stay as they are."},
		{key: "allow_missing_keys", value: boolValue{&e.AllowMissingKeys},
			help: "Let a stateless node start although it lacks keys that logs need. Those logs are unavailable, and all others are served. Without this setting such a start is refused, and the running instance goes on; see [stateless.md](../operations/stateless.md#a-start-with-wrong-settings)."},
	}}
}
