package fsm

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func belowCursorPermission(t *testing.T) *recovering {
	r := &recovering{State: New(), t: t}
	r.do(NewInitCluster(fragment.ClusterID{1}, LevelCursorPermission-1))
	r.do(NewRegisterBoot(Node{Identity: "n", Name: "n", Boot: 1, Feature: FeatureLevel}))
	return r
}

func TestRaiseAddsCursorToTheLongestGrants(t *testing.T) {
	r := belowCursorPermission(t)
	allow := strings.Repeat("read:"+longestText(42)+" ", 63) + "read:" + longestText(43)
	require.Len(t, allow, tokenAllowBytesMaxBelow9)
	result, err := r.Apply(r.AppliedIndex()+1, NewCreateToken(Token{Name: "long", Allow: allow + "x"}))
	require.NoError(t, err)
	require.ErrorContains(t, result.Err, "the limit is 3072", "an older node refuses it")
	r.do(NewCreateToken(Token{Name: "long", Allow: allow}))

	r.do(NewSetFeature(LevelCursorPermission-1, LevelCursorPermission))
	require.Equal(t, strings.ReplaceAll(allow, "read:", "read,cursor:"), r.Tokens()[0].Allow)
	r.do(NewSetToken(*r.Tokens()[0]))
	restored, err := Restore(bytes.NewReader(snapshotOf(t, r.State)), nil)
	require.NoError(t, err)
	require.Equal(t, r.Tokens(), restored.Tokens())
}

func TestChangeOfATokenDoesNotUndoTheRaise(t *testing.T) {
	r := belowCursorPermission(t)
	r.do(NewCreateToken(Token{Name: "web", Allow: "read:a"}))
	before := r.Tokens()
	r.do(NewSetFeature(LevelCursorPermission-1, LevelCursorPermission))
	require.Equal(t, "read:a", before[0].Allow, "a snapshot in progress shares the old tokens")
	result, err := r.Apply(r.AppliedIndex()+1, NewSetToken(*before[0]))
	require.NoError(t, err)
	require.ErrorAs(t, result.Err, new(*StaleError))
}
