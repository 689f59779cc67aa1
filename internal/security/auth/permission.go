package auth

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/wal/api"
)

// Permission is a set of permissions. Where a call needs one, any member of the set is enough.
type Permission uint16

// The permissions. Admin on a log includes the others on that log. Admin on all logs also
// covers the cluster, Metrics, Group and Transaction. The last two are about consumer groups and
// transactional ids, not logs. Describe shows the logs and the groups of a name, and allows nothing else.
// Cursor allows to change a log's cursors, which Read only shows.
const (
	Create Permission = 1 << iota
	Append
	Read
	Trim
	Delete
	Admin
	Metrics
	Group
	Transaction
	Describe
	Cursor

	// Any lets a caller see that a log exists, with its size and its settings.
	Any = Create | Append | Read | Trim | Delete | Admin | Describe | Cursor
)

var permissionNames = []string{"create", "append", "read", "trim", "delete", "admin", "metrics", "group", "transaction", "describe", "cursor"}

func (p Permission) String() string {
	var names []string
	for i, name := range permissionNames {
		if p&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

// Grant gives permissions on one log, or on all logs whose names have a prefix.
type Grant struct {
	permissions Permission
	name        string
	prefix      bool
}

var scopePattern = regexp.MustCompile(`^[A-Za-z0-9._/:@+=-]{0,255}\*?$`)

// ParseGrant reads a grant such as "read,append:orders/*", "admin" or "metrics". Errors: api.ErrInvalid.
func ParseGrant(s string) (Grant, error) {
	invalid := func(format string, args ...any) (Grant, error) {
		return Grant{}, fmt.Errorf("%w: grant %.300q: %s", api.ErrInvalid, s, fmt.Sprintf(format, args...))
	}
	list, scope, scoped := strings.Cut(s, ":")
	var g Grant
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(permissionNames, strings.TrimSpace(name))
		if i < 0 {
			return invalid("%.40q is no permission; want %s", name, strings.Join(permissionNames, ", "))
		}
		g.permissions |= 1 << i
	}
	if !scoped && g.permissions&^(Admin|Metrics) == 0 {
		scope = "*"
	}
	g.name, g.prefix = strings.CutSuffix(scope, "*")
	switch {
	case g.permissions&^(Group|Transaction) == 0 && (scope == "" || !scopePattern.MatchString(scope)):
		return invalid("want for example %[1]s:billing, %[1]s:team-a.* or %[1]s:*; only a prefix covers names with characters other than A-Z a-z 0-9 . _ / - : @ + =", g.permissions)
	case scope == "":
		return invalid("it names no log; want for example %[1]s:orders, %[1]s:orders/* or %[1]s:*", g.permissions&Any)
	case !scopePattern.MatchString(scope):
		return invalid("want a log's name, or the beginning of names and one * at the end")
	case strings.HasPrefix(scope, "/") || strings.HasSuffix(scope, "/") || strings.Contains(scope, "//"):
		return invalid("no log can have that name; a prefix ends with *")
	case g.permissions&Metrics != 0 && !g.everyLog():
		return invalid("metrics is not about single logs; give it as a grant of its own")
	}
	return g, nil
}

// String is the inverse of ParseGrant. It has no spaces.
func (g Grant) String() string {
	switch {
	case g.permissions == Metrics:
		return "metrics"
	case g.prefix:
		return g.permissions.String() + ":" + g.name + "*"
	}
	return g.permissions.String() + ":" + g.name
}

// Scope returns the name or the prefix that the grant covers.
func (g Grant) Scope() string { return g.name }

func (g Grant) everyLog() bool { return g.prefix && g.name == "" }

func (g Grant) has(need Permission) bool { return g.permissions&(need|Admin) != 0 }

func (g Grant) covers(name string) bool {
	return name == g.name || g.prefix && strings.HasPrefix(name, g.name)
}

type grants []Grant

var everything = grants{{permissions: Admin, prefix: true}}

// partitionSeparator follows a topic's name in the names of its partitions, and is in no grant.
const partitionSeparator = "~"

// withPartitions adds a prefix for the partitions of each name.
func (all grants) withPartitions() grants {
	more := slices.Clone(all)
	for _, g := range all {
		if !g.prefix {
			more = append(more, Grant{permissions: g.permissions, name: g.name + partitionSeparator, prefix: true})
		}
	}
	return more
}

func (all grants) allow(need Permission, name string) bool {
	topic, _, _ := strings.Cut(name, partitionSeparator)
	return slices.ContainsFunc(all, func(g Grant) bool { return g.has(need) && g.covers(topic) })
}

func (all grants) allowEverywhere(need Permission) bool {
	return slices.ContainsFunc(all, func(g Grant) bool { return g.has(need) && g.everyLog() })
}

// visible returns the names and prefixes that the caller may see below a prefix. They are
// sorted and do not overlap.
func (all grants) visible(prefix string) (scopes []Grant) {
	var within []Grant
	for _, g := range all {
		switch {
		case !g.has(Any):
		case g.prefix && g.covers(prefix):
			return []Grant{{name: prefix, prefix: true}}
		case strings.HasPrefix(g.name, prefix):
			within = append(within, g)
		}
	}
	slices.SortFunc(within, func(a, b Grant) int { return strings.Compare(a.name, b.name) })
	for _, g := range within {
		if last := len(scopes) - 1; last < 0 || !scopes[last].covers(g.name) {
			scopes = append(scopes, g)
		} else if g.prefix {
			scopes[last].prefix = true // it is one already, or has the same name
		}
	}
	return scopes
}
