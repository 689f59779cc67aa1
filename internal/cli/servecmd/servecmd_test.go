package servecmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/node"
)

func writeFile(t *testing.T, path ...string) {
	name := filepath.Join(path...)
	require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o700))
	require.NoError(t, os.WriteFile(name, []byte("{}"), 0o600))
}

func TestOpenAdviceNamesTheListenersFlag(t *testing.T) {
	require.NoError(t, OpenAdvice(nil))
	for _, c := range []struct {
		cause error
		code  int
		try   string
	}{
		{&node.InsecureError{Listener: "grpc"}, exit.Usage, "--listen 127.0.0.1:PORT"},
		{&node.InsecureError{Listener: "raft"}, exit.Usage, "--raft-listen 127.0.0.1:PORT"},
		{&node.InsecureError{Listener: "kafka/outside"}, exit.Usage, "--kafka-listeners outside=127.0.0.1:PORT"},
		{syscall.EADDRINUSE, exit.Conflict, "stop what listens there"},
		{syscall.EADDRNOTAVAIL, exit.Usage, "an address of this machine"},
	} {
		code, try := exit.Classify(OpenAdvice(fmt.Errorf("open: %w", c.cause)))
		require.Equal(t, c.code, code, "%v", c.cause)
		require.True(t, strings.HasPrefix(try, c.try), try)
	}
}

// The first release stored the objects of C#/tour in C.
func TestObjectsDirFindsMisplacedObjectsOnlyForTheirNode(t *testing.T) {
	parent := t.TempDir()
	tour := filepath.Join(parent, "C#", "tour")
	usual, misplaced := filepath.Join(tour, "objects"), filepath.Join(parent, "C")
	writeFile(t, misplaced, fragment.ClusterKey)
	require.Equal(t, usual, ObjectsDir(tour))
	writeFile(t, tour, "node", "file")
	require.Equal(t, misplaced, ObjectsDir(tour))
	writeFile(t, usual, fragment.ClusterKey)
	require.Equal(t, usual, ObjectsDir(tour))
}

func TestDevMakesAMasterKeyOnlyForANewKeyStore(t *testing.T) {
	dir := t.TempDir()
	d := &dev{Settings: &config.Settings{}, dir: dir, objects: filepath.Join(dir, "objects")}
	master := filepath.Join(dir, "master.key")
	keyAfterStart := func() []byte {
		require.NoError(t, d.setUpKeys())
		key, err := os.ReadFile(master)
		require.NoError(t, err)
		return key
	}
	first := keyAfterStart()
	require.Equal(t, first, keyAfterStart())
	require.Contains(t, d.keyArgs(), master)

	writeFile(t, dir, "keys", keys.StoreObject)
	require.NoError(t, os.Remove(master))
	require.NoError(t, d.setUpKeys())
	require.NoFileExists(t, master, "a new key would hide that the old one is gone")
}

func TestDevKeepsKeysOutOfTheBucket(t *testing.T) {
	bucket := t.TempDir()
	d := &dev{Settings: &config.Settings{}, dir: filepath.Join(bucket, "tour"), objects: bucket}
	require.NoError(t, d.setUpKeys())
	require.Empty(t, d.keyArgs())
}

func TestTheFlagForEncryptionOverridesItsVariable(t *testing.T) {
	encrypts := func(variable string, flags ...string) (bool, error) {
		t.Setenv("WPD_ENCRYPT_NEW_LOGS", variable)
		cmd := NewDevCommand()
		require.NoError(t, cmd.ParseFlags(flags))
		if err := readEncryptVariable(cmd); err != nil {
			return false, err
		}
		return cmd.Flags().Lookup("encrypt-new-logs").Value.String() == "true", nil
	}
	on, err := encrypts("true")
	require.NoError(t, err)
	require.True(t, on)
	on, err = encrypts("true", "--encrypt-new-logs=false")
	require.NoError(t, err)
	require.False(t, on)
	_, err = encrypts("perhaps")
	require.ErrorContains(t, err, "want true or false")
}
