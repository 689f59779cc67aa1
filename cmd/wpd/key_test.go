package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/securitycmd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// keyWorld is a server with a key store, and the flags that reach its parts.
type keyWorld struct {
	*clitest.World // without flags
	dir            string
	config         node.Config
	node           *node.Node
	server         *clitest.World
}

// withKeys runs a test against a keyWorld, on fake time.
func withKeys(t *testing.T, test func(t *testing.T, w *keyWorld)) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) { test(t, newKeyWorld(base)) })
}

func newKeyWorld(base *clitest.World) *keyWorld {
	w := &keyWorld{World: base, dir: base.T.TempDir()}
	for _, name := range []string{"old.key", "new.key", "other.key"} {
		w.OK("key", "generate", w.path(name))
	}
	w.config = node.Config{
		Bucket: connect.FileURL(w.path("objects")), DataDir: w.path("node"),
		Encryption: node.EncryptionConfig{KeyStore: connect.FileURL(w.path("keys")), MasterKeyFile: w.path("old.key")},
	}
	require.NoError(w.T, w.start())
	return w
}

func (w *keyWorld) path(name string) string { return filepath.Join(w.dir, name) }

func (w *keyWorld) start() error {
	server, err := w.TryServe(w.config)
	if err == nil {
		w.node = server.Node
		w.server = server
	}
	return err
}

// with adds the flags of a key store and a master key.
func (w *keyWorld) with(base *clitest.World, store, master string) *clitest.World {
	return base.At(append(slices.Clone(base.Flags), "--key-store", w.path(store), "--master-key-file", w.path(master))...)
}

func (w *keyWorld) keyOf(log string) string {
	var s securitycmd.KeyStatus
	require.NoError(w.T, json.Unmarshal([]byte(w.with(w.server, "keys", "old.key").OK("key", "status", "-o", "json")), &s))
	return s.Keys[slices.IndexFunc(s.Keys, func(k securitycmd.KeyUse) bool { return k.Log == log })].ID.String()
}

// eraseKey calls the server without the checks of wpd key erase.
func (w *keyWorld) eraseKey(id string) error {
	cc, err := grpc.NewClient(w.node.Addr().String(), grpc.WithContextDialer(w.DialContext), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(w.T, err)
	defer func() { require.NoError(w.T, cc.Close()) }()
	_, err = adminv1.NewKeyServiceClient(cc).EraseKey(w.T.Context(), &adminv1.EraseKeyRequest{KeyId: id})
	return rpc.FromStatus(err, true)
}

func TestKeyRotateUnderLoad(t *testing.T) {
	t.Parallel()
	w := newKeyWorld(clitest.OnRealTime(t))
	require.Contains(t, w.Fails(exit.Conflict, "key", "generate", w.path("old.key")), "wpd key rotate")
	w.server.OK("log", "create", "orders", "--encrypt")
	log, err := w.node.Client().Log(t.Context(), "orders")
	require.NoError(t, err)
	writer, err := log.Writer(t.Context())
	require.NoError(t, err)
	load, stop := context.WithCancel(t.Context())
	defer stop()
	var g errgroup.Group
	appended := 0
	g.Go(func() error {
		for ; load.Err() == nil || appended == 0; appended++ {
			if _, err := writer.Append(t.Context(), []byte("entry")); err != nil {
				return err
			}
		}
		return writer.Close()
	})

	old, fresh, online := w.with(w.World, "keys", "old.key"), w.with(w.World, "keys", "new.key"), w.with(w.server, "keys", "old.key")
	rotate := []string{"key", "rotate", "--new-master-key-file", w.path("new.key")}
	require.Contains(t, w.with(w.World, "keys", "other.key").Fails(exit.Conflict, rotate...), "wrong master key")
	require.Contains(t, w.with(w.World, "typo", "old.key").Fails(exit.NotFound, rotate...), "key store not found")
	require.NoDirExists(t, w.path("typo"))
	require.Contains(t, old.Fails(exit.Usage, "key", "rotate"), "--new-master-key-file")
	require.Contains(t, old.Fails(exit.Usage, "key", "rotate", "--new-master-key-file", clitest.InputFile(t, "c2hvcnQ=")), "holds 5 bytes")

	online.OK(append(rotate, "--keep-old")...)
	old.OK("key", "status", "--store-only")
	fresh.OK("key", "status", "--store-only")
	online.OK(rotate...)
	online.OK(rotate...) // as after a crash
	old.Fails(exit.Conflict, "key", "status", "--store-only")
	w.server.OK("log", "create", "later", "--encrypt")
	stop()
	require.NoError(t, g.Wait())

	require.NoError(t, w.node.Close())
	code, _ := exit.Classify(w.start())
	require.Equal(t, exit.Conflict, code, "the old master key starts no node")
	w.config.Encryption.MasterKeyFile = w.path("new.key")
	require.NoError(t, w.start())
	require.Equal(t, strings.Repeat("entry\n", appended), w.server.OK("read", "orders"))
	require.Contains(t, w.with(w.server, "keys", "new.key").OK("key", "status"), "2 of 2 can be unwrapped")
}

func TestKeyLossBackupAndErasure(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		for _, name := range []string{"orders", "deleted"} {
			w.server.OK("log", "create", name, "--encrypt")
			w.server.AppendNumbers(name, 1, 3)
		}
		orders, deleted := w.keyOf("orders"), w.keyOf("deleted")
		store := w.with(w.World, "keys", "old.key")
		require.Contains(t, store.OK("key", "backup", "--to", w.path("copy")), "2 of 2 keys")
		store.Fails(exit.Usage, "key", "backup", "--to", w.path("keys/copy"))
		store.Fails(exit.Conflict, "key", "backup", "--to", w.path("objects"))
		store.Fails(exit.Conflict, "key", "backup", "--to", w.path("objects/keys"))
		w.server.OK("backup", "--to", w.path("backup"))
		backup := w.At("--bucket", connect.FileURL(w.path("backup")))

		require.NoError(t, os.Remove(w.path("keys/keys/"+orders)))
		w.server.RequireNumbers("orders", 3)
		code, stdout, _ := w.with(w.server, "keys", "old.key").Run("key", "status")
		require.Equal(t, exit.NotFound, code)
		require.Regexp(t, orders+` +missing .* orders`, stdout)
		require.NoError(t, w.node.Close())
		require.NoError(t, w.start())
		code, _, said := w.server.Run("read", "orders")
		require.NotContains(t, []int{exit.Done, exit.DataLoss}, code)
		require.Contains(t, said, "the key is missing")
		w.with(w.World, "copy", "old.key").OK("key", "backup", "--to", w.path("keys"))
		w.server.RequireNumbers("orders", 3)

		admin := w.with(w.server, "keys", "old.key")
		require.Contains(t, admin.Fails(exit.Conflict, "key", "erase", deleted), "used by log deleted")
		w.server.OK("log", "fork", "deleted", "fork")
		w.server.OK("log", "delete", "deleted", "--yes")
		require.Contains(t, admin.Fails(exit.Conflict, "key", "erase", deleted), "used by log fork")
		require.ErrorIs(t, w.eraseKey(deleted), wpd.ErrInvalid, "the server checks too")
		require.ErrorIs(t, w.eraseKey(strings.Repeat("0", 32)), wpd.ErrInvalid, "the id of no key")
		w.server.OK("log", "delete", "fork", "--yes", "--erase")
		require.Regexp(t, deleted+` .* deleted \(in the trash\)\n(?s:.*)can be unwrapped\n`, admin.OK("key", "status", "--all"))
		w.server.OK("gc", "run", "--keep-trash=false", "--wait")
		require.Contains(t, admin.OK("key", "status"), "1 used by no log")
		admin.Fails(exit.Usage, "key", "erase", "deleted")
		admin.Fails(exit.NotFound, "key", "erase", strings.Repeat("0", 32))
		require.Contains(t, w.with(newKeyWorld(w.World).server, "keys", "old.key").Fails(exit.Conflict, "key", "erase", orders), "wrong key store")

		w.with(backup, "keys", "old.key").RequireNumbers("deleted", 3)
		admin.OK("key", "erase", deleted)
		require.Contains(t, w.with(backup, "keys", "old.key").Fails(exit.NotFound, "read", "deleted"), "erased")
		w.with(backup, "copy", "old.key").RequireNumbers("deleted", 3)
		require.Contains(t, store.OK("key", "backup", "--to", w.path("copy")), "1 erased key")
		require.Contains(t, w.with(backup, "copy", "old.key").Fails(exit.NotFound, "read", "deleted"), "erased")
		w.with(backup, "copy", "old.key").RequireNumbers("orders", 3)
	})
}

func TestKeyFlagsWithoutAServer(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "orders", "--encrypt")
		w.server.OK("append", "orders", clitest.InputFile(t, "a secret entry\n"))
		require.Contains(t, w.with(w.server, "keys", "old.key").Fails(exit.Usage, "read", "orders"), "a server has its own keys")
		require.NotContains(t, w.server.OK("verify"), "checksums only")
		require.NoError(t, w.node.Close())

		bucket := w.At("--bucket", w.config.Bucket)
		keyed, wrong := w.with(bucket, "keys", "old.key"), w.with(bucket, "keys", "other.key")
		require.NotContains(t, bucket.OK("verify"), "note: foreign")
		require.Contains(t, bucket.OK("verify"), "checksums only")
		require.NotContains(t, keyed.OK("verify"), "checksums only")
		require.Equal(t, "a secret entry\n", keyed.OK("read", "orders"))
		require.Equal(t, "a secret entry\n", keyed.OK("read", "orders", "--data-dir", w.config.DataDir))
		keyed.OK("export", "orders", "--to", w.path("export"))
		require.Contains(t, bucket.Fails(exit.Unavailable, "read", "orders"), `log "orders": no usable key: no key store is configured: encrypted logs need --key-store`)
		wrong.Fails(exit.Conflict, "read", "orders")
		wrong.Fails(exit.Conflict, "verify")

		var shown, hidden string
		objects, err := filepath.Glob(w.path("objects/chains/*/*"))
		require.NoError(t, err)
		for _, path := range objects {
			shown += w.with(w.World, "keys", "old.key").OK("inspect", path, "--entries")
			hidden += w.OK("inspect", path, "--entries")
		}
		require.Contains(t, shown, "a secret entry")
		require.NotContains(t, hidden, "a secret entry")
		require.Contains(t, hidden, "encrypted; --key-store")
	})
}

func TestServeRefusesKeySettings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	w := &clitest.World{T: t, Flags: []string{"--bucket", "file://" + dir + "/objects", "--data-dir", dir + "/node"}}
	key := "q83vEjRWeJCrze8SNFZ4kKvN7xI0VniQq83vEjRWeJA="
	for flags, want := range map[string]string{
		"--encrypt-new-logs":                                               "needs --key-store",
		"--master-key-file m":                                              "no key store",
		"--key-store file://@/keys":                                        "needs a master key",
		"--key-store @/objects/keys --master-key-file m":                   "overlap",
		"--key-store s4://keys --master-key-file m":                        "key store: ",
		"--key-store file://@/objects/keys --master-key-file m":            "overlap",
		"--key-store file://@/node/keys --master-key-file m":               "inside a directory of the node",
		"--key-store mem:// --master-key-file m":                           "would lose all keys",
		"--key-store file://@/keys --master-key-file @/keys/m":             "inside the key store",
		"--key-store file://@/keys --master-key-file m --master-key-url u": "one of them",
		"--key-store file://@/keys --master-key-url vault://name":          "hashivault://",
		"--key-store file://@/keys --master-key-file " + key:               "itself a key",
		"--key-store file://@/keys --master-key-url base64key://" + key:    "awskms://",
	} {
		code, stdout, stderr := w.Run(append([]string{"config", "show"}, strings.Fields(strings.ReplaceAll(flags, "@", dir))...)...)
		require.Equal(t, exit.Usage, code, flags)
		require.Contains(t, stderr, want, flags)
		require.NotContains(t, fmt.Sprint(stdout, stderr), key[:20])
	}
}

func TestDoctorWarnsOfKeyVersions(t *testing.T) {
	s3 := fakes3.New()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("versioning") {
			fmt.Fprint(w, `<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>`)
			return
		}
		s3.ServeHTTP(w, r)
	}))
	defer server.Close()
	fakes3.Setenv(t)
	keyStore := fakes3.URL(server.Listener.Addr().String(), "wpd")
	w := &clitest.World{T: t, Flags: []string{"--quick", "--speed=false", "--rounds", "1", "--key-store", keyStore}}
	require.Regexp(t, `warning: the key store .* keeps deleted objects: versioning is enabled`, w.OK("doctor", "--bucket", "mem://"))
	require.Contains(t, w.Fails(exit.Usage, "doctor", "--bucket", keyStore), "overlap")
}

func TestDevNeedsNoKeys(t *testing.T) {
	t.Parallel()
	d := clitest.NewDevServer(t)
	d.OK("log", "create", "orders", "--encrypt")
	d.AppendNumbers("orders", 1, 3)
	d.Kill()
	d.Launch()
	d.RequireNumbers("orders", 3)
	require.Contains(t, d.OK("key", "status"), "1 of 1 can be unwrapped")
	require.Contains(t, d.OK("key", "backup", "--to", t.TempDir()), "1 of 1 key")
}

func TestDevObeysEncryptNewLogs(t *testing.T) {
	t.Setenv("WPD_ENCRYPT_NEW_LOGS", "true")
	d := clitest.NewDevServer(t)
	require.Contains(t, d.OK("log", "create", "orders", "-o", "json"), `"encrypted":true`)
}
