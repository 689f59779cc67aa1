package fsm

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func journalBucketsNamed(ids ...string) (buckets []fragment.JournalBucket) {
	for _, id := range ids {
		buckets = append(buckets, fragment.JournalBucket{ID: id, URL: "s3://" + id})
	}
	return buckets
}

// withJournalBuckets returns a state whose chain 1 has two journal buckets.
func withJournalBuckets(t require.TestingT) *State {
	s := New()
	mustApply(t, s, NewInitCluster(fragment.ClusterID{1}, 8))
	mustApply(t, s, NewRegisterBoot(Node{Identity: "n", Name: "n", Boot: 1, Nonce: fragment.Nonce{7}, Feature: 8}))
	mustApply(t, s, NewGrantChain("n", 1, Grant{Window: 8, Buckets: journalBucketsNamed("A", "B")}))
	return s
}

func TestJournalBucketsInASnapshot(t *testing.T) {
	snapshot := snapshotOf(t, withJournalBuckets(t))
	golden, err := os.ReadFile("testdata/journal_buckets.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	s, err := Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	c, _ := s.Chain(1)
	require.Equal(t, journalBucketsNamed("A", "B"), c.JournalBuckets)
	require.Equal(t, fragment.Nonce{7}, c.JournalNonce)

	short := c.proto()
	short.JournalNonce = short.JournalNonce[1:]
	require.ErrorContains(t, new(Chain).loadJournalBuckets(short), "has 15 bytes, want 16")
	require.ErrorContains(t, new(Chain).loadJournalBuckets(&fsmpb.Chain{JournalNonce: c.JournalNonce[:]}), "has 16 bytes, want 0")
}

func TestGrantInBucketsIsChecked(t *testing.T) {
	grant := func(change func(*fsmpb.GrantChain)) *fsmpb.Command {
		c := NewGrantChain("n", 1, Grant{Window: 8, Buckets: journalBucketsNamed("A")})
		change(c.GetGrantChain())
		return c
	}
	valid := grant(func(*fsmpb.GrantChain) {})
	s := withJournalBuckets(t)
	require.NoError(t, s.Proposable(valid))
	for want, change := range map[string]func(*fsmpb.GrantChain){
		"both on nodes and in buckets": func(c *fsmpb.GrantChain) { c.Journals = []string{"n"} },
		"has 1 journals, want none":    func(c *fsmpb.GrantChain) { c.Kind = uint32(KindObjects) },
		"at most 512 bytes":            func(c *fsmpb.GrantChain) { c.JournalBuckets[0].Url = strings.Repeat("u", 513) },
		"letters and digits":           func(c *fsmpb.GrantChain) { c.JournalBuckets[0].Id = "" },
	} {
		result, err := s.Apply(s.AppliedIndex()+1, grant(change))
		require.NoError(t, err)
		require.ErrorContains(t, result.Err, want)
	}
}
