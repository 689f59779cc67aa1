package journal

// Cluster is what a node's logs need to use journals.
type Cluster struct {
	// Store has this node's own journals.
	Store *Store
	// Copies is how many members a new chain gets: 1 or 3.
	Copies int
	// Member returns the member with a node identity: Store, or another node's. It does not block.
	Member func(identity string) Member
}

// Members returns the members with the given identities.
func (c *Cluster) Members(identities []string) []Member {
	members := make([]Member, len(identities))
	for i, identity := range identities {
		members[i] = c.Member(identity)
	}
	return members
}
