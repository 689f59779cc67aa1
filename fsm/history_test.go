package fsm

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// bootAndGrant starts the node again, and grants it a chain.
func (r *recovering) bootAndGrant(nonce byte, grant Grant) fragment.Epoch {
	n, _ := r.Node("n")
	boot := n.Boot + 1
	r.do(NewRegisterBoot(Node{Identity: "n", Name: "n", Boot: boot, Nonce: fragment.Nonce{nonce}, Feature: n.Feature}))
	grant.Window = 1
	return r.do(NewGrantChain("n", boot, grant)).Epoch
}

func (r *recovering) sealAt(e fragment.Epoch, at uint64) {
	r.do(NewBeginSeal(e, 0, "n"))
	r.do(NewSeal(e, Seal{At: at, Index: fragment.IndexRef{Key: "i", Size: 1}}))
}

func (r *recovering) copy() *recovering {
	restored, err := Restore(bytes.NewReader(snapshotOf(r.t, r.State)), nil)
	require.NoError(r.t, err)
	return &recovering{State: restored, t: r.t}
}

func TestHistoryDigestStaysTheSame(t *testing.T) {
	r := newRecovering(t, LevelChainNonce)
	own := r.do(NewCreateLog("own", LogConfig{EntryBytesMax: 100, Dedicated: true}, 1)).Log
	sealed := r.bootAndGrant(1, Grant{})
	r.sealAt(sealed, 5)
	dedicated := r.bootAndGrant(2, Grant{Log: own.ID})
	open := r.bootAndGrant(3, Grant{})
	requireSame := func(s *State) {
		t.Helper()
		require.Equal(t, uint64(0xdf5d1563d537ec40), HistoryDigest(s, open, []fragment.Epoch{open}), "readers store this value")
	}
	requireSame(r.State)
	r.sealAt(dedicated, 7)
	r.sealAt(open, 9)
	r.sealAt(r.bootAndGrant(4, Grant{}), 3)
	requireSame(r.State)
	r.do(NewRetireChains([]fragment.Epoch{sealed}))
	requireSame(r.State)
	requireSame(r.copy().State)
}

func TestHistoryDigestTellsCopiesApart(t *testing.T) {
	r := newRecovering(t, LevelChainNonce)
	first := r.bootAndGrant(1, Grant{})
	other := r.copy()
	require.Equal(t, HistoryDigest(r.State, first, []fragment.Epoch{first}), HistoryDigest(other.State, first, []fragment.Epoch{first}))

	second := r.bootAndGrant(2, Grant{})
	require.Equal(t, second, other.bootAndGrant(3, Grant{}))
	both := []fragment.Epoch{first, second}
	require.NotEqual(t, HistoryDigest(r.State, second, both), HistoryDigest(other.State, second, both), "another boot")

	r.sealAt(first, 9)
	other.sealAt(first, 5)
	require.NotEqual(t, HistoryDigest(r.State, first, nil), HistoryDigest(other.State, first, nil), "another seal")
}

func TestChainNonceNeedsLevel9(t *testing.T) {
	old := newRecovering(t, LevelChainNonce-1)
	c, _ := old.Chain(old.bootAndGrant(7, Grant{}))
	require.Empty(t, c.proto().GetNonce())

	r := newRecovering(t, LevelChainNonce)
	epoch := r.bootAndGrant(7, Grant{})
	golden, err := os.ReadFile("testdata/chain_nonce.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshotOf(t, r.State)))
	c, _ = r.copy().Chain(epoch)
	require.Equal(t, fragment.Nonce{7}, c.Nonce)
}
