package servecmd

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
)

// setUpKeys gives the development server a key store and a master key in its directory.
func (d *dev) setUpKeys() error {
	store, master := filepath.Join(d.dir, "keys"), filepath.Join(d.dir, "master.key")
	if keystore.Overlap(connect.FileURL(store), connect.FileURL(d.objects)) { // see ObjectsDir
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
