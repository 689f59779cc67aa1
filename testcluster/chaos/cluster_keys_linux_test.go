package chaos

import (
	"log/slog"
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
)

// addKeyStore gives the nodes, which are not started yet, a key store and a master key.
func (cl *cluster) addKeyStore() {
	cl.keyStore, cl.masterKey = "file://"+filepath.Join(cl.dir, "keys"), filepath.Join(cl.dir, "master.key")
	require.NoError(cl.t, os.WriteFile(cl.masterKey, keystore.Generate(), 0o600))
	cl.more = append(cl.more, "--key-store", cl.keyStore, "--master-key-file", cl.masterKey)
}

// keys returns the nodes' keys; nil if they have none.
func (cl *cluster) keys() keys.Store {
	if cl.keyStore == "" {
		return nil
	}
	ctx := cl.t.Context()
	master, err := keystore.OpenMaster(ctx, cl.masterKey, "")
	require.NoError(cl.t, err)
	place, err := drivers.Open(ctx, cl.keyStore, blobstore.Options{})
	require.NoError(cl.t, err)
	cl.t.Cleanup(func() { require.NoError(cl.t, place.Close()) })
	store, err := keystore.Open(ctx, place, master)
	require.NoError(cl.t, err)
	return keystore.NewCache(store, slog.New(slog.DiscardHandler))
}
