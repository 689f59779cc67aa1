package testcluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// A copy has an effect in one log, and lacks its cause in another.
func TestCopyWithoutCause(t *testing.T) {
	l := NewLedger(1, nil)
	cause := l.Intend(Append{Nonce: 1, Log: "causes", Producer: "p", Seq: 1, Count: 1})
	began := l.Now()
	l.Settle(cause.Nonce, 1, nil)
	effect := l.Intend(Append{Nonce: 2, Log: "effects", Producer: "p", Seq: 1, Count: 1})
	l.Settle(effect.Nonce, 1, nil)
	logs := []Contents{
		{Log: "causes", First: 1, Tail: 1},
		{Log: "effects", First: 1, Tail: 2, Entries: []wpd.Entry{{LSN: 1, Data: effect.Entry(l.Run, 0).Data()}}},
	}
	check := func(moment int, incomplete ...string) error {
		return Check(l.Until(moment, incomplete), logs, Expect{}).Err()
	}
	require.NoError(t, check(began))
	require.ErrorContains(t, check(l.LastSent(logs)), string(RuleLost))
	require.NoError(t, check(l.LastSent(logs), "causes"))
}
