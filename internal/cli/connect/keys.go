package connect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/bucketurl"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/node"
)

var keyFlags = []struct{ name, usage string }{
	{"key-store", "directory or URL of the key store of encrypted logs (default $WPD_KEY_STORE)"},
	{"master-key-file", "file with the master key (default $WPD_MASTER_KEY_FILE)"},
	{"master-key-url", "master key in a key service (default $WPD_MASTER_KEY_URL)"},
}

// AddKeyFlags adds the flags that name a key store and its master key. If AddFlags has added them
// for an embedded node, it shows them in the help.
func AddKeyFlags(cmd *cobra.Command) {
	for _, k := range keyFlags {
		if cmd.Flags().Lookup(k.name) == nil {
			cmd.Flags().String(k.name, "", k.usage)
		}
		cmd.Flags().Lookup(k.name).Hidden = false
	}
}

func addHiddenKeyFlags(cmd *cobra.Command) {
	AddKeyFlags(cmd)
	for _, k := range keyFlags {
		cmd.Flags().Lookup(k.name).Hidden = true
	}
}

// HasKeyFlags reports whether the command line has a flag of AddKeyFlags.
func HasKeyFlags(cmd *cobra.Command) bool {
	for _, k := range keyFlags {
		if cmd.Flags().Changed(k.name) {
			return true
		}
	}
	return false
}

// RefuseKeyFlags is for a command that leaves the keys to a server.
func RefuseKeyFlags(cmd *cobra.Command) error {
	for _, k := range keyFlags {
		if cmd.Flags().Changed(k.name) {
			return exit.Usagef(cmd, "--%s needs --bucket: a server has its own keys", k.name)
		}
	}
	return nil
}

// KeysOf reads and checks the flags of AddKeyFlags. The result is zero if they name no key store.
func KeysOf(cmd *cobra.Command) (e node.EncryptionConfig, err error) {
	f := cmd.Flags()
	e.KeyStore, _ = f.GetString("key-store")
	e.MasterKeyFile, _ = f.GetString("master-key-file")
	e.MasterKeyURL, _ = f.GetString("master-key-url")
	if !f.Changed("key-store") {
		e.KeyStore = os.Getenv("WPD_KEY_STORE")
	}
	named := f.Changed("master-key-file") || f.Changed("master-key-url")
	switch {
	case e.KeyStore == "" && named:
		return e, exit.Usagef(cmd, "a master key is given, but no key store: add --key-store URL")
	case e.KeyStore == "":
		return e, nil
	case !named:
		e.MasterKeyFile, e.MasterKeyURL = os.Getenv("WPD_MASTER_KEY_FILE"), os.Getenv("WPD_MASTER_KEY_URL")
	}
	if e.KeyStore, err = cmdline.DirURL(e.KeyStore); err != nil {
		return e, exit.UsageError(cmd, fmt.Errorf("key store: %w", err))
	}
	if err := keystore.CheckMaster(e.MasterKeyFile, e.MasterKeyURL); err != nil {
		return e, exit.UsageError(cmd, err)
	}
	return e, nil
}

// OpenKeyPlace opens the object store of an existing key store.
func OpenKeyPlace(ctx context.Context, url string, readOnly bool) (*blobstore.Bucket, error) {
	if dir := bucketurl.Dir(url); dir != "" { // opening for writing would create it
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%w: the directory %s does not exist", keystore.ErrEmpty, dir)
		}
	}
	place, err := blobstore.Open(ctx, url, blobstore.Options{ReadOnly: readOnly})
	if err != nil {
		return nil, fmt.Errorf("key store: %w", err)
	}
	return place, nil
}

// OpenMaster opens a master key. The caller closes it.
func OpenMaster(ctx context.Context, file, url string) (keystore.Master, error) {
	master, err := keystore.OpenMaster(ctx, file, url)
	if err != nil {
		return nil, &node.KeyError{Err: err}
	}
	return master, nil
}

// OpenKeyStore opens an existing key store. done must be called, unless there is an error.
func OpenKeyStore(ctx context.Context, e node.EncryptionConfig, readOnly bool) (_ *keystore.Store, done func() error, _ error) {
	master, err := OpenMaster(ctx, e.MasterKeyFile, e.MasterKeyURL)
	if err != nil {
		return nil, nil, err
	}
	defer master.Close() //nolint:errcheck // it was read only
	place, err := OpenKeyPlace(ctx, e.KeyStore, readOnly)
	if err != nil {
		return nil, nil, err
	}
	store, err := keystore.Open(ctx, place, master)
	if err != nil {
		return nil, nil, errors.Join(err, place.Close())
	}
	return store, place.Close, nil
}

// OfflineKeys returns the keys for a command that reads entries itself, or nil if the flags name no
// key store. done must be called, unless there is an error.
func OfflineKeys(ctx context.Context, cmd *cobra.Command) (_ keys.Store, done func() error, _ error) {
	e, err := KeysOf(cmd)
	if err != nil || e.KeyStore == "" {
		return nil, func() error { return nil }, err
	}
	store, done, err := OpenKeyStore(ctx, e, true)
	if err != nil {
		return nil, nil, err
	}
	return keystore.ForPass(keystore.NewCache(store, slog.New(slog.DiscardHandler))), done, nil
}
