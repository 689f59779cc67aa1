package connect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/config"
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

// keySettings returns the values of some key flags from the first source that has any of them: the command line,
// the environment, or the file in WPD_CONFIG. All commands find their keys by this rule.
func keySettings(cmd *cobra.Command, flags ...string) (values []string, inFile bool, _ error) {
	if slices.ContainsFunc(flags, cmd.Flags().Changed) {
		for _, flag := range flags {
			values = append(values, cmd.Flags().Lookup(flag).Value.String())
		}
		return values, false, nil
	}
	var names []string
	var found []exit.Setting
	for _, flag := range flags {
		name := strings.ReplaceAll(flag, "-", "_")
		variable := "WPD_" + strings.ToUpper(name)
		value := os.Getenv(variable)
		names = append(names, name)
		values = append(values, value)
		if value != "" {
			found = append(found, exit.Setting{Key: name, Variable: variable})
		}
	}
	var err error
	if inFile = len(found) == 0; inFile {
		values, found, err = config.LoadFromFile(os.Environ(), names...)
	}
	exit.NoteSettings(cmd, found...)
	return values, inFile, err
}

// KeyStoreOf returns the URL of the key store for a command that has --key-store. It is empty if none is named.
func KeyStoreOf(cmd *cobra.Command) (string, error) {
	url, _, err := findKeyStore(cmd)
	return url, err
}

func findKeyStore(cmd *cobra.Command) (url string, inFile bool, _ error) {
	values, inFile, err := keySettings(cmd, "key-store")
	if err != nil || values[0] == "" {
		return "", inFile, err
	}
	if url, err = cmdline.DirURL(values[0]); err != nil {
		return "", inFile, exit.UsageError(cmd, fmt.Errorf("key store: %w", err))
	}
	return url, inFile, nil
}

// KeysOf finds and checks the settings of the flags of AddKeyFlags. The result is zero if they name no key store.
func KeysOf(cmd *cobra.Command) (node.EncryptionConfig, error) {
	e, _, err := findKeys(cmd)
	return e, err
}

// findKeys is KeysOf. It also reports whether neither a flag nor a variable has a part in the result or the error.
func findKeys(cmd *cobra.Command) (e node.EncryptionConfig, onlyFile bool, err error) {
	e.KeyStore, onlyFile, err = findKeyStore(cmd)
	named := cmd.Flags().Changed("master-key-file") || cmd.Flags().Changed("master-key-url")
	switch {
	case err != nil:
		return e, onlyFile && !named, err
	case e.KeyStore == "" && named:
		return e, false, exit.Usagef(cmd, "a master key is given, but no key store: add --key-store URL")
	case e.KeyStore == "":
		return e, onlyFile, nil
	}
	master, masterInFile, err := keySettings(cmd, "master-key-file", "master-key-url")
	onlyFile = onlyFile && masterInFile
	if err != nil {
		return e, onlyFile, err
	}
	e.MasterKeyFile, e.MasterKeyURL = master[0], master[1]
	if err := keystore.CheckMaster(e.MasterKeyFile, e.MasterKeyURL); err != nil {
		return e, onlyFile, exit.UsageError(cmd, err)
	}
	return e, onlyFile, nil
}

// OpenKeyPlace opens the object store of an existing key store.
func OpenKeyPlace(ctx context.Context, url string, readOnly bool) (*blobstore.Bucket, error) {
	if dir := bucketurl.Dir(url); dir != "" { // opening for writing would create it
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%w: the directory %s does not exist", keystore.ErrEmpty, dir)
		}
	}
	place, err := drivers.Open(ctx, url, blobstore.Options{ReadOnly: readOnly})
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

// optionalKeys is the key store of a command that may need none.
type optionalKeys struct {
	config node.EncryptionConfig
	store  *keystore.Store // nil: there is none
	close  func() error
	// skipped says why the keys of the file of settings are left out. That file is written for a server. The user
	// of a command may be unable to read it or its keys, and must still be able to work with plain logs.
	skipped error
}

func openOptionalKeys(ctx context.Context, cmd *cobra.Command) (optionalKeys, error) {
	k := optionalKeys{close: func() error { return nil }}
	e, onlyFile, err := findKeys(cmd)
	if err == nil && e.KeyStore != "" {
		opened := optionalKeys{config: e}
		if opened.store, opened.close, err = OpenKeyStore(ctx, e, true); err == nil {
			return opened, nil
		}
	}
	if onlyFile && ctx.Err() == nil {
		k.skipped = err
		return k, nil
	}
	return k, err
}

// UsableKeys returns the settings of the keys that OfflineKeys would open, or zero if it would go without.
func UsableKeys(ctx context.Context, cmd *cobra.Command) (node.EncryptionConfig, error) {
	if e, onlyFile, err := findKeys(cmd); !onlyFile {
		return e, err
	}
	k, err := openOptionalKeys(ctx, cmd)
	return k.config, errors.Join(err, k.close())
}

// OfflineKeys returns the keys for a command that reads entries itself, or nil if it has no
// key store. done must be called, unless there is an error.
func OfflineKeys(ctx context.Context, cmd *cobra.Command) (_ keys.Store, done func() error, _ error) {
	k, err := openOptionalKeys(ctx, cmd)
	if k.skipped != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: encrypted logs cannot be read with the settings in WPD_CONFIG: %v\n", k.skipped)
	}
	if k.store == nil {
		return nil, k.close, err
	}
	return keystore.ForPass(keystore.NewCache(k.store, slog.New(slog.DiscardHandler))), k.close, nil
}
