package chaos

import (
	"log/slog"
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/keys"
	"github.com/wpd-io/wpd/internal/keys/keystore"
)

// addKeyStore gives the nodes, which are not started yet, a key store and a master key.
func (s *sky) addKeyStore() {
	s.keyStore, s.masterKey = "file://"+filepath.Join(s.dir, "keys"), filepath.Join(s.dir, "master.key")
	require.NoError(s.t, os.WriteFile(s.masterKey, keystore.Generate(), 0o600))
	s.more = append(s.more, "--key-store", s.keyStore, "--master-key-file", s.masterKey)
}

// keys returns the nodes' keys; nil if they have none.
func (s *sky) keys() keys.Store {
	if s.keyStore == "" {
		return nil
	}
	ctx := s.t.Context()
	master, err := keystore.OpenMaster(ctx, s.masterKey, "")
	require.NoError(s.t, err)
	place, err := blobstore.Open(ctx, s.keyStore, blobstore.Options{})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { require.NoError(s.t, place.Close()) })
	store, err := keystore.Open(ctx, place, master)
	require.NoError(s.t, err)
	return keystore.NewCache(store, slog.New(slog.DiscardHandler))
}
