package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// members reads names such as "A1 b2- c3+": the letter is the zone (x: none), a capital one votes,
// and the first member leads. "-" is dead, "?" silent for a moment, "+" healthy for a moment.
func members(text string) (all []voteMember) {
	for i, s := range strings.Fields(text) {
		id := strings.ToLower(s[:2])
		m := voteMember{ID: id, Zone: strings.Trim(id[:1], "x"), Voter: id != s[:2], Leader: i == 0, Healthy: !strings.ContainsAny(s, "-?"), For: time.Hour}
		if strings.ContainsAny(s, "?+") {
			m.For = time.Second
		}
		all = append(all, m)
	}
	return all
}

func policy(voters int) votePolicy {
	return votePolicy{Voters: voters, Stable: 10 * time.Second, Staying: func(id string) bool { return id[1] != '9' }}
}

func TestNext(t *testing.T) {
	for _, c := range []struct {
		why, members, demote, promote string
		voters                        int
	}{
		{"all is well", "A1 B2 C3 a4 b5 c6", "", "", 3},
		{"a vacant vote goes to the zone without one", "A1 B2 a4 b5 c6", "", "c6", 3},
		{"even to a new member", "A1 B2 a4 c6+", "", "c6", 3},
		{"but not to a draining one", "A1 B2 a4 c9", "", "a4", 3},
		{"a second voter must be stable", "A1 b2+ c3+", "", "", 3},
		{"five voters", "A1 a2 a3 b4 b5 c6 c7", "", "b4 c6 a2 b5", 5},
		{"a dead voter is replaced in its zone", "A1 B2 C3- a4 c6", "c3", "c6", 3},
		{"or else in another", "A1 B2 C3- a4 c6-", "c3", "a4", 3},
		{"it stays without a spare", "A1 B2 C3- a4- b5+ c9", "", "", 3},
		{"a flapping voter keeps its vote", "A1 B2 C3? c6", "", "", 3},
		{"a shared zone gives up a vote", "A1 A4 B2 b5 c6", "", "c6", 3},
		{"not to a flapping spare", "A1 A4 B2 c6+", "", "", 3},
		{"nor while a voter is silent", "A1 A4 B2? c6", "", "", 3},
		{"the second step spares the leader", "A1 A4 B2 C6", "a4", "", 3},
		{"and prefers a draining voter", "B2 A1 A9 C6", "a9", "", 3},
		{"the spare died in between", "A1 A4 B2 C6?", "c6", "", 3},
		{"two zones cannot do better", "A1 A4 B2 b5", "", "", 3},
		{"no zones", "X1 X2 X3 x4", "", "", 3},
		{"no zones, and a dead voter", "X1 X2 X3- x4", "x3", "x4", 3},
		{"a leader that is set to three keeps five voters", "A1 B2 C3 A4 B5 c6", "", "", 3},
	} {
		got := policy(c.voters).next(members(c.members))
		require.Equal(t, c.demote, got.Demote, c.why)
		require.Equal(t, c.promote, strings.Join(got.Promote, " "), c.why)
	}
}

// After any joins, removals and deaths, the voters are alive and survive the loss of each zone.
// No step on the way lowers the number of voters that may fail.
func TestAnyHistory(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		p := votePolicy{Voters: 3 + 2*rnd.IntN(2), Staying: func(string) bool { return true }}
		all := members("A1")
		tolerance := func() int {
			voters, healthy := 0, 0
			for _, m := range all {
				if m.Voter {
					voters++
				}
				if m.Voter && m.Healthy {
					healthy++
				}
			}
			return healthy - voters/2 - 1
		}
		vote := func(id string, votes bool) {
			before := tolerance()
			all[slices.IndexFunc(all, func(m voteMember) bool { return m.ID == id })].Voter = votes
			require.GreaterOrEqual(t, tolerance(), before, "seed %d", seed)
		}
		for event := range 40 {
			switch i := rnd.IntN(len(all)); {
			case i == 0 || tolerance() < 1 || rnd.IntN(2) == 0:
				all = append(all, voteMember{ID: fmt.Sprint("n", event), Zone: string(rune('a' + rnd.IntN(3))), Healthy: true, For: time.Hour})
			case rnd.IntN(2) == 0:
				all = slices.Delete(all, i, i+1)
			default:
				all[i].Healthy = !all[i].Healthy
			}
			for step := 0; ; step++ {
				require.Less(t, step, 10, "seed %d", seed)
				c := p.next(all)
				if c.Demote == "" && c.Promote == nil {
					break
				}
				if c.Demote != "" {
					vote(c.Demote, false)
				}
				for _, id := range c.Promote {
					vote(id, true)
				}
			}
			healthy := make(map[string]int)
			var zones []string
			for _, m := range all {
				if m.Healthy {
					healthy[m.Zone]++
				}
				if m.Healthy && m.Voter {
					zones = append(zones, m.Zone)
				}
			}
			if min(healthy["a"], healthy["b"], healthy["c"]) >= p.Voters/2 && healthy["a"]+healthy["b"]+healthy["c"] >= p.Voters {
				require.Len(t, zones, p.Voters, "seed %d", seed)
				require.Empty(t, MajorityZone(zones), "seed %d: %v", seed, zones)
			}
		}
	}
}

func TestMajorityZone(t *testing.T) {
	for zones, want := range map[string]string{"a,b,c": "", "a,b,a": "a", "a,b": "", ",,a": "", "a,b,b,c,b": "b", "a,a,b,b,c": ""} {
		require.Equal(t, want, MajorityZone(strings.Split(zones, ",")), zones)
	}
}
