package keystore

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/security/keys"
)

var original = Owner{Cluster: "c", Incarnation: 1, Bucket: "s3://wal"}

// startNode opens a key store as a node of a cluster does.
func startNode(t *testing.T, bucket, p *place, me Owner, recordable bool) *Cache {
	t.Helper()
	s, err := Prepare(t.Context(), bucket.bucket, p.bucket, master(1))
	require.NoError(t, err)
	claim, err := s.Finish(t.Context(), nil, func() Owner { return me })
	require.NoError(t, err)
	if !recordable { // as in release 0.3.0
		claim.readOnly = true
		for _, key := range p.Keys(ownersPrefix) {
			p.Lose(key)
		}
	}
	c := NewLocked(keys.ErrUnreachable, slog.New(slog.DiscardHandler))
	c.Unlock(claim)
	return c
}

// rights tries to create a key and to erase one, and says what worked.
func rights(t *testing.T, c *Cache) string {
	t.Helper()
	_, creating := c.Create(t.Context(), "new")
	var did []string
	for i, err := range []error{creating, c.Destroy(t.Context(), keys.NewID())} {
		if err == nil {
			did = append(did, []string{"create", "erase"}[i])
		} else {
			require.ErrorIs(t, err, keys.ErrNotOwner)
		}
	}
	return strings.Join(did, " ")
}

func TestOnlyTheOwnerChangesAKeyStore(t *testing.T) {
	for name, c := range map[string]struct {
		me    Owner
		bound bool // its bucket names the store
		// What it may do if the store records the original as its owner, and if it records none.
		recorded, unrecorded string
	}{
		"a restart":                    {original, true, "create erase", "create erase"},
		"a node with another endpoint": {Owner{Cluster: "c", Incarnation: 1, Bucket: "s3://wal?endpoint=http://b"}, true, "create erase", "create erase"},
		"a recovery in place":          {Owner{Cluster: "c", Incarnation: 2, Bucket: "s3://wal?region=x"}, true, "create erase", "create"},
		"a recovered backup":           {Owner{Cluster: "c", Incarnation: 2, Origin: "r", Bucket: "s3://backup"}, false, "", ""},
		"a backup under the same URL":  {Owner{Cluster: "c", Incarnation: 2, Origin: "r", Bucket: "s3://wal"}, false, "", ""},
		"another tool's copy":          {Owner{Cluster: "c", Incarnation: 2, Bucket: "s3://wal?prefix=copy/"}, true, "", "create"},
		"that copy on another server":  {Owner{Cluster: "c", Incarnation: 2, Bucket: "s3://wal?endpoint=http://b"}, true, "", "create"},
		"a stateless node's restart":   {Owner{Cluster: "c", Incarnation: 1, Bucket: "s3://wal", Stateless: true}, true, "create erase", "create erase"},
		"a new cluster":                {Owner{Cluster: "d", Incarnation: 1, Bucket: "s3://other"}, false, "", ""},
	} {
		for recordable, want := range map[bool]string{true: c.recorded, false: c.unrecorded} {
			bucket, second, p := newPlace(), newPlace(), newPlace()
			first := startNode(t, bucket, p, original, recordable)
			require.Equal(t, "create erase", rights(t, first))
			require.Equal(t, recordable, len(p.Keys(ownersPrefix)) > 0)
			if c.bound {
				second = bucket
			}
			before := p.Keys("")
			startNode(t, second, p, c.me, true)
			other := startNode(t, second, p, c.me, true) // a restart gains nothing
			require.Equal(t, want, rights(t, other), "%s, recorded: %v", name, recordable)
			require.Equal(t, "create erase", rights(t, first), name)
			if want != "" {
				continue
			}
			require.Len(t, p.Keys(""), len(before)+2, "%s: only the original has changed the store", name)

			require.NoError(t, must(other.Claim()).Adopt(t.Context()))
			require.Equal(t, "create erase", rights(t, startNode(t, second, p, c.me, true)), name)
			require.NotContains(t, rights(t, first), "erase", name)
		}
	}
}

func TestOwnerOfADirectory(t *testing.T) {
	dir := t.TempDir()
	at := func(name string, incarnation uint64) Owner {
		return Owner{Cluster: "c", Incarnation: incarnation, Bucket: "file://" + filepath.Join(dir, name)}
	}
	for _, name := range []string{"objects", "clone"} {
		require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name, "cluster.json"), nil, 0o600))
	}
	require.NoError(t, os.Symlink("objects", filepath.Join(dir, "link")))
	owner := at("objects", 1)
	require.True(t, owner.is(at("link", 2)))
	require.False(t, owner.is(at("clone", 1)), "a clone with the data directories")
	require.NoError(t, os.Rename(filepath.Join(dir, "objects"), filepath.Join(dir, "moved")))
	require.True(t, owner.is(at("moved", 1)))
	require.False(t, owner.is(at("clone", 2)))
	stateless := at("clone", 1)
	stateless.Stateless = true
	require.False(t, owner.is(stateless), "it starts on any copy, without a recovery")
	require.False(t, original.is(Owner{Cluster: "c", Incarnation: 1, Bucket: "s3://wal?endpoint=http://b", Stateless: true}))
}

// TestADrillOnAKeyBackup: a drill erases nothing in the copy. If it adopts the copy, its erasures
// never reach the original's store.
func TestADrillOnAKeyBackup(t *testing.T) {
	for _, recordable := range []bool{true, false} {
		p, copied, ctx := newPlace(), newPlace(), t.Context()
		first := startNode(t, newPlace(), p, original, recordable)
		id := must(first.Create(ctx, "orders"))
		must(first.unlocked().Backup(ctx, copied.bucket))
		must(copied.open(t, master(1)).Backup(ctx, p.bucket))

		drill := startNode(t, newPlace(), copied, Owner{Cluster: "c", Incarnation: 2, Origin: "r"}, true)
		require.Empty(t, rights(t, drill))
		require.NoError(t, must(drill.Claim()).Adopt(ctx))
		require.NoError(t, drill.Destroy(ctx, id))
		_, err := drill.unlocked().Backup(ctx, p.bucket)
		require.ErrorIs(t, err, ErrTarget)
		must(first.unlocked().Get(ctx, id))
		fresh := newPlace()
		must(drill.unlocked().Backup(ctx, fresh.bucket))
		must(drill.unlocked().Backup(ctx, fresh.bucket))
	}
}
