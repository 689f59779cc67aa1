package txn

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestDecisionEndsNoLaterTransaction(t *testing.T) {
	open := fragment.OpenTxn{Producer: 7, Serial: 5}
	for name, c := range map[string]struct {
		decision     Decision
		ends, commit bool
	}{
		"its commit":                    {Decision{7, 5, true}, true, true},
		"its abort":                     {Decision{7, 5, false}, true, false},
		"a delayed commit":              {Decision{7, 4, true}, false, false},
		"a later commit only aborts it": {Decision{7, 6, true}, true, false},
		"another producer's":            {Decision{8, 5, false}, false, false},
		"none":                          {Decision{}, false, false},
	} {
		ends, commit := c.decision.Ends(open)
		require.Equal(t, c.ends, ends, name)
		require.Equal(t, c.commit, commit, name)
	}
}

func TestEndOvertakesTheJoinsOfItsTransaction(t *testing.T) {
	var tickets Tickets
	mine, other := tickets.Take(7), tickets.Take(8)
	require.True(t, mine.Allows(Grant{Serial: 5}))

	tickets.End(End{Decision: Decision{Producer: 7, Serial: 5}})
	tickets.End(End{Decision: Decision{Producer: 7, Serial: 3}}) // a delayed one
	require.False(t, mine.Allows(Grant{Serial: 5}))
	require.True(t, mine.Allows(Grant{Serial: 6}), "the next transaction")
	require.True(t, other.Allows(Grant{Serial: 5}))

	tickets.End(End{Decision: Decision{Producer: 7, Serial: 5}, Probe: 7})
	require.False(t, mine.Allows(Grant{Serial: 6}), "the old coordinator may have granted it")
	require.True(t, other.Allows(Grant{Serial: 5}))
	require.True(t, tickets.Take(7).Allows(Grant{Serial: 6}), "a join at the new coordinator")
}

func TestReturnedTicketAllowsNothing(t *testing.T) {
	var tickets Tickets
	returned, kept := tickets.Take(7), tickets.Take(7)
	tickets.Return(returned)
	require.False(t, returned.Allows(Grant{Serial: 1}))
	require.True(t, kept.Allows(Grant{Serial: 1}))
	tickets.End(End{Decision: Decision{Producer: 7, Serial: 1}})
	require.False(t, kept.Allows(Grant{Serial: 1}), "an End still finds it")
}
