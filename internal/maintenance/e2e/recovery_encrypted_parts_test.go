package e2e

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/node"
)

const lacksKeys = "encrypted logs that may hold the cleaned part of another log"

// inEncrypted is inAged for a node that encrypts every log. withKeys configures a recovery that can read those.
func inEncrypted(t *testing.T, seed uint64, script func(a *aged, withKeys func() node.RecoverConfig)) {
	place := blobtest.NewMem()
	secret := bytes.Repeat([]byte{7}, 32)
	encrypt := func(c *node.Config) {
		c.Encryption = node.EncryptionConfig{Store: blobstore.New(place, blobstore.Options{}), MasterKey: secret, NewLogs: true}
	}
	inAged(t, seed%2 == 1, seed, func(a *aged) {
		script(a, func() node.RecoverConfig {
			master, err := keystore.LocalMaster(secret)
			require.NoError(a, err)
			store, err := keystore.Open(a.Context(), blobstore.New(place, blobstore.Options{}), master)
			require.NoError(a, err)
			return node.RecoverConfig{Keys: keystore.NewCache(store, slog.New(slog.DiscardHandler))}
		})
	}, encrypt)
}

// requireAllEncrypted requires that no log would store the entries of a cleaned part as plain text at its next cleaning.
func (a *aged) requireAllEncrypted() {
	for name, info := range a.infos() {
		require.True(a, info.Config.Encrypt, name)
	}
}

func TestRecoveryWithKeysServesEncryptedCleanedParts(t *testing.T) {
	for seed := range testenv.Pick[uint64](3, 50) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inEncrypted(t, seed, func(a *aged, withKeys func() node.RecoverConfig) {
				a.makeOldTables()
				report := a.recoverWithoutMetadata(withKeys())
				require.NotContains(a, strings.Join(report.Conflicts, "\n"), lacksKeys)
				a.requireAllEncrypted()
				a.goOn(report)
			})
		})
	}
}

func TestSecondRecoveryServesWhatTheFirstCouldNotDecrypt(t *testing.T) {
	for seed := range testenv.Pick[uint64](3, 50) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inEncrypted(t, seed, func(a *aged, withKeys func() node.RecoverConfig) {
				a.makeOldTables()
				a.crash()
				a.loseCheckpoints()
				report := a.recoverAndStart(node.RecoverConfig{})
				require.Contains(a, strings.Join(report.Conflicts, "\n"), lacksKeys)
				require.NoError(a, a.Node(0).Client().SetGCPaused(a.Context(), false))
				a.gc()
				a.Stop(0)

				report = a.recoverAndStart(withKeys())
				require.False(a, report.MetadataOutdated)
				a.requireNoBlocks()
				a.requireEntries()
			})
		})
	}
}

// The old metadata may know of an earlier cleaned part, which is collected.
func TestRecoveryWithoutKeysFromOldMetadataDeletesNoCleanedPart(t *testing.T) {
	for seed := range testenv.Pick[uint64](3, 60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inEncrypted(t, seed, func(a *aged, withKeys func() node.RecoverConfig) {
				a.live()
				a.recoverAndStart(metadataLeft["an old checkpoint"](a))
				a.Stop(0)
				a.recoverAndStart(withKeys())
				a.requireEntries()
			})
		})
	}
}

func TestErasureIsRefusedWhileRecoveredLogHasSameKey(t *testing.T) {
	inEncrypted(t, 1, func(a *aged, withKeys func() node.RecoverConfig) {
		a.add(true)
		a.write("log1", 9)
		a.gc()
		a.write("log1", 1)
		a.crash()
		a.loseCheckpoints()
		a.recoverAndStart(node.RecoverConfig{})
		a.Stop(0)
		a.recoverAndStart(withKeys())
		part := a.onlyOtherLog()
		table := fmt.Sprint("recovered-", a.logs[0].id)
		client := a.Node(0).Client()

		require.ErrorContains(a, client.Erase(a.Context(), table), "has the same key")
		require.Contains(a, a.infos(), table)
		require.NoError(a, client.Delete(a.Context(), part))
		require.NoError(a, client.Erase(a.Context(), table))
	})
}

// recoverTableWithoutKeys leaves the only cleaned part, that of a fork without entries of its own, as a log of blocks.
func (a *aged) recoverTableWithoutKeys() (blocks string, table map[wpd.LSN]string) {
	a.add(false)
	source := a.openAt0("log1")
	a.write("log1", 9)
	fork, err := source.Fork(a.Context(), "table", wpd.ForkOptions{})
	require.NoError(a, err)
	require.NoError(a, fork.Configure(a.Context(), func(c *wpd.LogConfig) { c.Compaction.Enabled = true }))
	a.gc()
	table, _ = a.read("table")
	a.crash()
	a.loseCheckpoints()
	a.recoverAndStart(node.RecoverConfig{})
	return a.onlyOtherLog(), table
}

func (a *aged) onlyOtherLog() string {
	infos := a.infos()
	names := slices.DeleteFunc(slices.Collect(maps.Keys(infos)), func(name string) bool { return infos[name].ID == a.logs[0].id })
	require.Len(a, names, 1)
	return names[0]
}

func TestRecoveryWithoutKeysKeepsCleanedForkWithoutOwnEntries(t *testing.T) {
	inEncrypted(t, 1, func(a *aged, withKeys func() node.RecoverConfig) {
		_, want := a.recoverTableWithoutKeys()
		a.Stop(0)
		a.recoverAndStart(withKeys())
		got, _ := a.read(a.onlyOtherLog())
		require.Equal(a, want, got)
		a.requireAllEncrypted()
	})
}

func TestSecondRecoveryLeavesBlocksThatAreUsedAsLog(t *testing.T) {
	for name, use := range map[string]func(a *aged, log string){
		"append": func(a *aged, log string) { a.write(log, 1) },
		"hold":   func(a *aged, log string) { a.hold(a.openAt0(log), "h", 1) },
	} {
		t.Run(name, func(t *testing.T) {
			inEncrypted(t, 1, func(a *aged, withKeys func() node.RecoverConfig) {
				log, _ := a.recoverTableWithoutKeys()
				use(a, log)
				want, _ := a.read(log)
				a.Stop(0)
				a.recoverAndStart(withKeys())
				require.Equal(a, log, a.onlyOtherLog())
				got, _ := a.read(log)
				require.Equal(a, want, got)
			})
		})
	}
}
