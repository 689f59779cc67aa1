package check

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	topic       = kmsg.ACLResourceTypeTopic
	group       = kmsg.ACLResourceTypeGroup
	transaction = kmsg.ACLResourceTypeTransactionalId
	cluster     = kmsg.ACLResourceTypeCluster

	opAll             = kmsg.ACLOperationAll
	opRead            = kmsg.ACLOperationRead
	opWrite           = kmsg.ACLOperationWrite
	opCreate          = kmsg.ACLOperationCreate
	opDelete          = kmsg.ACLOperationDelete
	opAlter           = kmsg.ACLOperationAlter
	opDescribe        = kmsg.ACLOperationDescribe
	opDescribeConfigs = kmsg.ACLOperationDescribeConfigs
	opAlterConfigs    = kmsg.ACLOperationAlterConfigs

	everyone = "User:*"
)

type operations = []kmsg.ACLOperation

// scope is one name, or all names with a prefix. Kafka's wildcard is the empty prefix.
type scope struct {
	name   string
	prefix bool
}

func (s scope) contains(other scope) bool {
	return s == other || s.prefix && strings.HasPrefix(other.name, s.name)
}

func (s scope) String() string {
	switch {
	case s.prefix && s.name == "":
		return "*"
	case s.prefix:
		return fmt.Sprintf("prefix %q", s.name)
	}
	return fmt.Sprintf("%q", s.name)
}

type acl struct {
	principal string
	host      string
	resource  kmsg.ACLResourceType
	scope     scope
	operation kmsg.ACLOperation
	deny      bool
}

func aclsOf(response *kmsg.DescribeACLsResponse) (all []acl) {
	for _, r := range response.Resources {
		s := scope{r.ResourceName, r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed}
		if s == (scope{name: "*"}) {
			s = scope{prefix: true}
		}
		for _, a := range r.ACLs {
			all = append(all, acl{a.Principal, a.Host, r.ResourceType, s, a.Operation, a.PermissionType != kmsg.ACLPermissionTypeAllow})
		}
	}
	return all
}

func (a acl) String() string {
	return fmt.Sprintf("%s on %s %s", a.operation, strings.ToLower(a.resource.String()), a.scope)
}

// allows includes the operations that Kafka implies. A denial implies none.
func (a acl) allows(op kmsg.ACLOperation) bool {
	implied := op == opDescribe && slices.Contains(operations{opRead, opWrite, opDelete, opAlter}, a.operation) ||
		op == opDescribeConfigs && a.operation == opAlterConfigs
	return !a.deny && a.host == "*" && (a.operation == op || a.operation == opAll || implied)
}

// A mapping says when a principal gets one of wpd's permissions.
type mapping struct {
	permission auth.Permission
	resource   kmsg.ACLResourceType
	needs      operations // the ACLs must allow all of these
	// includes are what wpd cannot separate from the permission. The ACLs must deny none of them.
	includes operations
}

var seeTopic = operations{opDescribe, opDescribeConfigs}

// admin comes first, because it makes the other permissions on a topic needless.
var mappings = []mapping{
	{auth.Admin, topic, operations{opRead, opWrite, opCreate, opDelete, opAlter, opAlterConfigs}, seeTopic},
	{auth.Read, topic, operations{opRead}, seeTopic},
	{auth.Append, topic, operations{opWrite}, seeTopic},
	{auth.Create, topic, operations{opCreate}, seeTopic},
	{auth.Delete | auth.Trim, topic, operations{opDelete}, seeTopic},
	{auth.Group, group, operations{opRead}, operations{opDescribe, opDelete}},
	{auth.Transaction, transaction, operations{opWrite}, operations{opDescribe}},
	{auth.Describe, topic, operations{opDescribe}, seeTopic},
	{auth.Describe, group, operations{opDescribe}, nil},
}

// inseparable tells the operator about mapping.includes.
const inseparable = "In wpd, any permission on a topic also shows the topic and its settings, and the permission on a group also allows deleting it. " +
	"The commands accept that, unless an ACL denies it."

// translation turns the ACLs of one principal into grants.
type translation struct {
	acls     []acl
	existing map[kmsg.ACLResourceType][]string
	granted  map[kmsg.ACLResourceType]map[scope]auth.Permission
	notes    []string
}

// grantsOf returns grants that allow no more than the ACLs do, and notes on what they leave out.
// existing has the names of the source's topics and groups.
func grantsOf(principal string, all []acl, existing map[kmsg.ACLResourceType][]string) (grants, notes []string) {
	t := &translation{existing: existing, granted: map[kmsg.ACLResourceType]map[scope]auth.Permission{topic: {}, group: {}, transaction: {}}}
	for _, a := range all {
		// The user may be a member of a principal such as Group:interns. A token works from every
		// host, so a denial for one host counts for all.
		mayApply := a.deny && !strings.HasPrefix(a.principal, "User:")
		if a.principal != principal && a.principal != everyone && !mayApply {
			continue
		}
		t.acls = append(t.acls, a)
		if a.resource == cluster && a.scope.contains(scope{name: "kafka-cluster"}) && a.allows(opCreate) && !deniesClusterCreate(principal, all) {
			t.acls = append(t.acls, acl{a.principal, a.host, topic, scope{prefix: true}, opCreate, false})
		}
	}
	for _, m := range mappings {
		t.apply(m)
	}
	grants = t.grants()
	t.noteLeftOut()
	slices.Sort(t.notes)
	return grants, slices.Compact(t.notes)
}

func deniesClusterCreate(principal string, all []acl) bool {
	return slices.ContainsFunc(all, func(a acl) bool {
		applies := a.principal == principal || a.principal == everyone || !strings.HasPrefix(a.principal, "User:")
		return a.deny && applies && a.resource == cluster && (a.operation == opCreate || a.operation == opAll)
	})
}

func (t *translation) notef(format string, args ...any) {
	t.notes = append(t.notes, fmt.Sprintf(format, args...))
}

// allowed reports whether ACLs allow each of the operations on all of a scope, denials aside.
func (t *translation) allowed(resource kmsg.ACLResourceType, s scope, ops operations) bool {
	return !slices.ContainsFunc(ops, func(op kmsg.ACLOperation) bool {
		return !slices.ContainsFunc(t.acls, func(a acl) bool { return a.resource == resource && a.allows(op) && a.scope.contains(s) })
	})
}

// denial returns an ACL that denies one of the operations on some of a scope.
func (t *translation) denial(resource kmsg.ACLResourceType, s scope, ops operations) (acl, bool) {
	for _, a := range t.acls {
		overlaps := a.scope.contains(s) || s.contains(a.scope)
		if a.deny && a.resource == resource && overlaps && (a.operation == opAll || slices.Contains(ops, a.operation)) {
			return a, true
		}
	}
	return acl{}, false
}

// permits reports whether the ACLs allow all that a permission would give on a scope.
func (t *translation) permits(m mapping, s scope) bool {
	for _, other := range mappings { // describe is on the topics and on the groups of a name
		if other.permission != m.permission {
			continue
		}
		if _, denied := t.denial(other.resource, s, slices.Concat(other.needs, other.includes)); denied || !t.allowed(other.resource, s, other.needs) {
			return false
		}
	}
	return true
}

func (t *translation) apply(m mapping) {
	var candidates []scope
	for _, a := range t.acls {
		if !a.deny && a.resource == m.resource && t.allowed(m.resource, a.scope, m.needs) {
			candidates = append(candidates, a.scope)
		}
	}
	slices.SortFunc(candidates, widestFirst)
	for _, s := range slices.Compact(candidates) {
		if t.permits(m, s) {
			t.grant(m, s)
			continue
		}
		denial, denied := t.denial(m.resource, s, slices.Concat(m.needs, m.includes))
		if !denied || m.permission == auth.Admin {
			continue
		}
		t.notef("DENY %s for %q from host %q: wpd has no denials, so a grant that it overlaps is left out, or lists the other names that exist now", denial, denial.principal, denial.host)
		for _, name := range t.existing[m.resource] {
			if one := (scope{name: name}); s.contains(one) && t.permits(m, one) {
				t.grant(m, one)
			}
		}
	}
}

// widestFirst puts a scope before those that it contains.
func widestFirst(a, b scope) int {
	if a.name == b.name && a.prefix != b.prefix {
		if a.prefix {
			return -1
		}
		return 1
	}
	return cmp.Compare(a.name, b.name)
}

// has reports whether a grant so far gives one of the permissions on all of a scope.
func (t *translation) has(resource kmsg.ACLResourceType, s scope, p auth.Permission) bool {
	granted := t.granted[resource]
	for n := range len(s.name) + 1 {
		if granted[scope{s.name[:n], true}]&p != 0 {
			return true
		}
	}
	return granted[s]&p != 0
}

func (t *translation) grant(m mapping, s scope) {
	enough := m.permission | auth.Admin
	if m.permission == auth.Describe {
		enough = auth.Any | auth.Group
	}
	switch {
	case t.has(m.resource, s, enough):
	case m.permission == auth.Admin && s == scope{prefix: true}: // admin:* would also manage tokens and the cluster
	case textOf(m.resource, s, m.permission) == "":
	default:
		t.granted[m.resource][s] |= m.permission
	}
}

var (
	topicCharacters = regexp.MustCompile(`^[A-Za-z0-9._-]*$`)
	grantCharacters = regexp.MustCompile(`^[A-Za-z0-9._/-]*$`)
)

// textOf returns a grant as wpd token takes it, or "" if no grant has exactly that meaning.
func textOf(resource kmsg.ACLResourceType, s scope, p auth.Permission) string {
	name := s.name
	switch {
	case !grantCharacters.MatchString(name):
		return ""
	case p&auth.Describe != 0 && (strings.Contains(name, "..") || strings.Contains(name, "/")):
		return "" // it would mean one name among the topics, and another among the groups
	case resource != topic:
	case !topicCharacters.MatchString(name):
		return ""
	case s.prefix:
		name = strings.ReplaceAll(name, "..", "/")
	default:
		var err error
		if name, err = topics.LogName(name); err != nil {
			return ""
		}
	}
	if s.prefix {
		name += "*"
	}
	text := p.String() + ":" + name
	if _, err := auth.ParseGrant(text); err != nil {
		return ""
	}
	return text
}

// What one token can hold.
const (
	grantsMax     = 64
	grantBytesMax = 3 << 10
)

func (t *translation) grants() (all []string) {
	var renamed []string
	// Consumers and transactions stop without their few grants, so those come first.
	for _, resource := range []kmsg.ACLResourceType{group, transaction, topic} {
		for _, s := range slices.SortedFunc(maps.Keys(t.granted[resource]), widestFirst) {
			if text := textOf(resource, s, t.granted[resource][s]); !slices.Contains(all, text) {
				all = append(all, text)
			}
			if resource == topic && s.prefix {
				renamed = append(renamed, t.grantsOfRenamed(s)...)
			}
		}
	}
	slices.Sort(renamed)
	all = append(all, slices.Compact(renamed)...)
	fit := min(len(all), grantsMax)
	for len(strings.Join(all[:fit], " ")) >= grantBytesMax {
		fit--
	}
	if fit < len(all) {
		t.notef("a token has at most %d grants, of %d bytes in all, so these are left out: %s", grantsMax, grantBytesMax, strings.Join(all[fit:], " "))
	}
	return all[:fit]
}

// grantsOfRenamed returns grants for the existing topics that have a granted prefix in Kafka, but not in wpd. For
// example, a..b begins with "a.", and its name in wpd is a/b.
func (t *translation) grantsOfRenamed(s scope) (grants []string) {
	p := t.granted[topic][s]
	for _, name := range t.existing[topic] {
		log, err := topics.LogName(name)
		if err != nil || !s.contains(scope{name: name}) || strings.HasPrefix(log, strings.ReplaceAll(s.name, "..", "/")) {
			continue
		}
		outcome := "no grant can have that name"
		if text := textOf(topic, scope{name: name}, p); text != "" {
			grants = append(grants, text)
			outcome = "it gets a grant of its own"
		}
		t.notef("the topic %s does not cover %q, whose name in wpd is %s: %s", s, name, log, outcome)
	}
	return grants
}

// equivalents are the permissions that stand for an operation. Idempotent writes need none.
var equivalents = map[kmsg.ACLResourceType]map[kmsg.ACLOperation]auth.Permission{
	topic: {
		opRead: auth.Read, opWrite: auth.Append, opCreate: auth.Create, opDelete: auth.Delete,
		opDescribe: auth.Any, opDescribeConfigs: auth.Any, opAlter: auth.Admin, opAlterConfigs: auth.Admin, opAll: auth.Admin,
	},
	group:       {opRead: auth.Group, opDelete: auth.Group, opAll: auth.Group, opDescribe: auth.Group | auth.Describe},
	transaction: {opWrite: auth.Transaction, opDescribe: auth.Transaction, opAll: auth.Transaction},
}

// noteLeftOut names each allowing ACL that the grants do not give in full.
func (t *translation) noteLeftOut() {
	for _, a := range t.acls {
		p := equivalents[a.resource][a.operation]
		needless := a.resource == cluster && slices.Contains(operations{kmsg.ACLOperationIdempotentWrite, opDescribe, opDescribeConfigs, opCreate}, a.operation)
		described := p&auth.Describe != 0 && (t.has(topic, a.scope, auth.Describe) || t.has(group, a.scope, auth.Describe))
		if a.deny || needless && a.host == "*" || described || p != 0 && t.has(a.resource, a.scope, p|auth.Admin) {
			continue
		}
		ops := operations{a.operation}
		if a.operation == opAll {
			ops = mappings[0].needs
		}
		_, denied := t.denial(a.resource, a.scope, ops)
		reason := "wpd's closest permission would allow more"
		switch {
		case a.host != "*":
			reason = fmt.Sprintf("it is limited to the host %q, and a token is not", a.host)
		case p == 0:
			reason = "wpd has no such permission"
		case textOf(a.resource, a.scope, p&^auth.Describe) == "":
			reason = "no grant can have that name"
		case denied:
			reason = "a DENY overlaps it"
		case p == auth.Admin && a.scope == scope{prefix: true}:
			reason = "changing the settings of all topics needs admin:*, which also manages tokens and the cluster"
		case p&auth.Describe != 0:
			reason = "describe shows both the topics and the groups of a name"
		}
		t.notef("not granted in full: %s: %s", a, reason)
	}
}
