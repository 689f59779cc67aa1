package auth

import "slices"

// Caller describes a caller to itself, so that a page can leave out what it may not do.
type Caller struct {
	Kind    string   `json:"kind"` // none, root, token, certificate, oidc or node
	Name    string   `json:"name"`
	Grants  []string `json:"grants"`
	Admin   bool     `json:"admin"`   // on the cluster
	Metrics bool     `json:"metrics"` // on the cluster
	Create  bool     `json:"create"`  // on some name
	Can     []string `json:"can"`     // the permissions on one log
	Group   bool     `json:"group"`   // it may change the consumer group that has the name of that log
}

// Describe returns who calls, and its permissions on the cluster and on the log of that name,
// which need not exist.
func (c *Call) Describe(log string) Caller {
	who := anonymous
	if c != nil {
		who = c.who
	}
	d := Caller{
		Kind: who.kind, Name: who.name, Grants: []string{}, Can: []string{},
		Admin: who.grants().allowEverywhere(Admin), Metrics: who.grants().allowEverywhere(Metrics),
		Create: slices.ContainsFunc(who.grants(), func(g Grant) bool { return g.has(Create) }),
		Group:  c.UsesGroup(log),
	}
	for _, g := range who.grants() {
		d.Grants = append(d.Grants, g.String())
	}
	for _, p := range []Permission{Create, Append, Read, Trim, Delete, Admin, Cursor} {
		if who.grants().allow(p, log) {
			d.Can = append(d.Can, p.String())
		}
	}
	return d
}
