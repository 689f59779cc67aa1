package cluster

import (
	"cmp"
	"slices"
	"time"
)

// replaceVoterAfter is how long a voter must be silent until a spare takes its vote. A spare must
// have been healthy for as long, so that a flapping node causes no stream of changes.
const replaceVoterAfter = time.Minute

// voteMember is a member of the Raft group, as the leader sees it.
type voteMember struct {
	ID      string
	Zone    string // members without one count as one zone
	Voter   bool
	Leader  bool
	Healthy bool
	// For is how long it has been healthy, or else silent.
	For time.Duration
}

// votePolicy decides which members of the Raft group vote: as many as are configured, alive, and spread over the zones.
type votePolicy struct {
	Voters int
	// Stable is how long a member must have been healthy to get a vacant vote.
	Stable time.Duration
	// Staying reports whether a member holds a lease and is not draining. It is called
	// only when a change is due.
	Staying func(id string) bool
}

// voteChange is the next step. A demotion comes before the promotions.
type voteChange struct {
	Demote  string // empty: none
	Promote []string
}

// next returns the next step towards the policy. No step lowers the number of further voters
// that may fail:
//
//   - A dead voter is demoted before its replacement is promoted. The other order would raise
//     the majority, and stop the group if the spare died in between.
//   - A healthy voter is demoted after its replacement was promoted, in a later step.
func (p votePolicy) next(members []voteMember) voteChange {
	g := newVoteGroup(members)
	if dead := g.dead(); dead != nil && len(g.voters)%2 == 1 {
		g.zones[dead.Zone]--
		if spare := g.spare(p, replaceVoterAfter, len(g.voters)); spare != nil {
			return voteChange{Demote: dead.ID, Promote: []string{spare.ID}}
		}
		g.zones[dead.Zone]++
	}
	switch voters := len(g.voters); {
	case voters < p.Voters:
		return voteChange{Promote: g.fill(p)}
	case voters%2 == 0:
		// An odd surplus stays: the other nodes may be configured for more voters.
		return voteChange{Demote: g.surplus(p)}
	case slices.ContainsFunc(g.voters, func(m voteMember) bool { return !m.Healthy }):
		return voteChange{}
	}
	// A vote moves only to a zone that then has no more voters than the fullest is left with.
	fullest := 0
	for _, n := range g.zones {
		fullest = max(fullest, n)
	}
	if spare := g.spare(p, replaceVoterAfter, fullest-2); spare != nil {
		return voteChange{Promote: []string{spare.ID}}
	}
	return voteChange{}
}

type voteGroup struct {
	voters, spares []voteMember   // by ID
	zones          map[string]int // voters in each
}

func newVoteGroup(members []voteMember) *voteGroup {
	g := &voteGroup{zones: make(map[string]int)}
	for _, m := range slices.SortedFunc(slices.Values(members), func(a, b voteMember) int { return cmp.Compare(a.ID, b.ID) }) {
		if m.Voter {
			g.voters = append(g.voters, m)
			g.zones[m.Zone]++
		} else {
			g.spares = append(g.spares, m)
		}
	}
	return g
}

func (g *voteGroup) dead() *voteMember {
	for _, m := range g.voters {
		if !m.Healthy && !m.Leader && m.For >= replaceVoterAfter {
			return &m
		}
	}
	return nil
}

// spare returns the best member that has been healthy for long enough, in a zone with at most
// zoneMax voters; nil if there is none.
func (g *voteGroup) spare(p votePolicy, healthy time.Duration, zoneMax int) *voteMember {
	spares := slices.Clone(g.spares)
	slices.SortStableFunc(spares, func(a, b voteMember) int {
		return cmp.Or(cmp.Compare(g.zones[a.Zone], g.zones[b.Zone]), trueFirst(a.For >= p.Stable, b.For >= p.Stable))
	})
	for _, m := range spares {
		if m.Healthy && m.For >= healthy && g.zones[m.Zone] <= zoneMax && p.Staying(m.ID) {
			return &m
		}
	}
	return nil
}

// fill gives out the vacant votes. While the number of voters is even, a member need not be
// stable: one more voter leaves the majority as large as it is, so it can only help.
func (g *voteGroup) fill(p votePolicy) (promote []string) {
	for voters := len(g.voters); voters < p.Voters; voters++ {
		m := g.spare(p, p.Stable*time.Duration(voters%2), voters)
		if m == nil {
			break
		}
		promote = append(promote, m.ID)
		g.zones[m.Zone]++
		g.spares = slices.DeleteFunc(g.spares, func(x voteMember) bool { return x.ID == m.ID })
	}
	return promote
}

// surplus returns the voter that is needed least. It is never the leader.
func (g *voteGroup) surplus(p votePolicy) string {
	others := slices.DeleteFunc(slices.Clone(g.voters), func(m voteMember) bool { return m.Leader })
	return slices.MinFunc(others, func(a, b voteMember) int {
		return cmp.Or(trueFirst(!a.Healthy, !b.Healthy), cmp.Compare(g.zones[b.Zone], g.zones[a.Zone]), trueFirst(!p.Staying(a.ID), !p.Staying(b.ID)))
	}).ID
}

// trueFirst orders true before false.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// MajorityZone returns the zone that holds a majority of the voters, given the zone of each.
// It is empty if there is none. Voters without a zone are in none.
func MajorityZone(zones []string) string {
	voters := make(map[string]int)
	for _, zone := range zones {
		if voters[zone]++; voters[zone] > len(zones)/2 {
			return zone
		}
	}
	return ""
}
