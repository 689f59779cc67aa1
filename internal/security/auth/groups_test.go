package auth

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGroupsAndLogsHaveTheirOwnNames(t *testing.T) {
	for text, want := range map[string][2]bool{ // on the group "team.a", and on the log
		"group:team.a":      {true, false},
		"group:team.*":      {true, false},
		"group:*":           {true, false},
		"group:team":        {false, false},
		"read,group:team.*": {true, true},
		"admin:team.*":      {false, true},
		"read:*":            {false, true},
		"admin":             {true, true},
	} {
		g, err := ParseGrant(text)
		require.NoError(t, err)
		require.Equal(t, want, [2]bool{grants{g}.allowNamed(Group, "team.a"), grants{g}.allow(Any, "team.a")}, text)
	}
	for _, text := range []string{"group", "group:a b"} {
		_, err := ParseGrant(text)
		require.ErrorContains(t, err, "group:billing")
	}
}
