package servecmd

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
)

// readEncryptVariable sets --encrypt-new-logs from the environment. The other variables of wpd serve describe
// another server, but ignoring this one would store plain text against the user's wish.
func readEncryptVariable(cmd *cobra.Command) error {
	const flag, variable = "encrypt-new-logs", "WPD_ENCRYPT_NEW_LOGS"
	text := os.Getenv(variable)
	if text == "" || cmd.Flags().Changed(flag) {
		return nil
	}
	if err := cmd.Flags().Set(flag, text); err != nil {
		return exit.Usagef(cmd, "%s is %q; want true or false", variable, text)
	}
	return nil
}

// setUpKeys gives the development server a key store and a master key in its directory.
func (d *dev) setUpKeys() error {
	store, master := filepath.Join(d.dir, "keys"), filepath.Join(d.dir, "master.key")
	if bucketurl.Parse(connect.FileURL(store)).MayOverlap(bucketurl.Parse(connect.FileURL(d.objects))) { // see ObjectsDir
		return nil
	}
	d.Node.Encryption.KeyStore, d.Node.Encryption.MasterKeyFile = connect.FileURL(store), master
	// A new key would not open an existing key store, and would hide that the old one is gone.
	if _, err := os.Stat(filepath.Join(store, keys.StoreObject)); err == nil {
		return nil
	}
	if err := certs.WriteSecret(master, keystore.Generate()); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// keyArgs passes the key settings on to a node in another process.
func (d *dev) keyArgs() (args []string) {
	e := &d.Node.Encryption
	if e.KeyStore != "" {
		args = []string{"--key-store", e.KeyStore, "--master-key-file", e.MasterKeyFile}
	}
	if e.NewLogs {
		args = append(args, "--encrypt-new-logs")
	}
	return args
}
