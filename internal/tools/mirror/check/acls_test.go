package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/topics"
)

// binding is an ACL as Kafka lists it.
type binding struct {
	deny            bool
	principal, host string
	op              kmsg.ACLOperation
	resource        kmsg.ACLResourceType
	name            string
	prefixed        bool
}

func tokensFor(bindings []binding, existing ...string) []Token {
	response := kmsg.NewPtrDescribeACLsResponse()
	for _, b := range bindings {
		r := kmsg.DescribeACLsResponseResource{ResourceType: b.resource, ResourceName: b.name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral}
		a := kmsg.DescribeACLsResponseResourceACL{Principal: b.principal, Host: b.host, Operation: b.op, PermissionType: kmsg.ACLPermissionTypeAllow}
		if b.prefixed {
			r.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
		}
		if b.deny {
			a.PermissionType = kmsg.ACLPermissionTypeDeny
		}
		r.ACLs = append(r.ACLs, a)
		response.Resources = append(response.Resources, r)
	}
	return tokensOf(aclsOf(response), map[kmsg.ACLResourceType][]string{topic: existing, group: existing})
}

// authorize is Kafka's authorizer, for the user a, who is in Group:g.
func authorize(bindings []binding, host string, op kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) (allowed, denied bool) {
	implying := map[kmsg.ACLOperation]operations{opDescribe: {opRead, opWrite, opDelete, opAlter}, opDescribeConfigs: {opAlterConfigs}}
	for _, b := range bindings {
		named := b.prefixed && strings.HasPrefix(name, b.name) || !b.prefixed && (b.name == name || b.name == "*")
		if b.resource != resource || !named || b.principal == "User:b" || b.host != "*" && b.host != host {
			continue
		}
		exact := b.op == op || b.op == opAll
		denied = denied || b.deny && exact
		allowed = allowed || !b.deny && (exact || slices.Contains(implying[op], b.op))
	}
	if resource == topic && op == opCreate {
		if anyTopic, _ := authorize(bindings, host, opCreate, cluster, "kafka-cluster"); anyTopic {
			return true, false
		}
	}
	return allowed && !denied, denied
}

// abilities are the Kafka operations that each of wpd's permissions makes possible.
var abilities = map[string]map[kmsg.ACLResourceType]operations{
	"read":        {topic: {opRead, opDescribe, opDescribeConfigs}},
	"append":      {topic: {opWrite, opDescribe, opDescribeConfigs}},
	"create":      {topic: {opCreate, opDescribe, opDescribeConfigs}},
	"trim":        {topic: {opDelete, opDescribe, opDescribeConfigs}},
	"delete":      {topic: {opDelete, opDescribe, opDescribeConfigs}},
	"admin":       {topic: {opRead, opWrite, opCreate, opDelete, opAlter, opAlterConfigs, opDescribe, opDescribeConfigs}},
	"describe":    {topic: {opDescribe, opDescribeConfigs}, group: {opDescribe}},
	"group":       {group: {opRead, opDescribe, opDelete}},
	"transaction": {transaction: {opWrite, opDescribe}},
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func TestGrantsAllowNoMoreThanTheACLs(t *testing.T) {
	names := []string{"a", "ab", "abc", "a.", "a..", "a..b", "a...b", "a/b", "a*", "a b", "b", "kafka-cluster"}
	probes := append([]string{"abcd", "a.b", "a..bc", "a/bc", "a*b", "c"}, names...)
	r := rand.New(rand.NewPCG(1, 2))
	seen := make(map[string]int)
	for range 3000 {
		bindings := make([]binding, 1+r.IntN(8))
		for i := range bindings {
			bindings[i] = binding{
				deny: r.IntN(4) == 0, principal: pick(r, "User:a", "User:a", "User:a", "User:*", "User:b", "Group:g"), host: pick(r, "*", "*", "*", "10.0.0.1"),
				op:       pick(r, opAll, opAll, opRead, opWrite, opCreate, opDelete, opAlter, opDescribe, opDescribeConfigs, opAlterConfigs),
				resource: pick(r, topic, topic, topic, group, group, transaction, cluster), name: pick(r, "*", pick(r, names...), pick(r, names...)), prefixed: r.IntN(3) == 0,
			}
		}
		for _, token := range tokensFor(bindings, names...) {
			for i, word := range token.Command {
				if token.Principal == "User:a" && word == "--allow" {
					requireWithinACLs(t, token.Command[i+1], bindings, probes, seen)
				}
			}
		}
	}
	require.Len(t, seen, len(abilities), "some permission was never granted")
}

func requireWithinACLs(t *testing.T, grant string, bindings []binding, probes []string, seen map[string]int) {
	_, err := auth.ParseGrant(grant)
	require.NoError(t, err)
	require.NotEqual(t, "admin:*", grant)
	permissions, covered, _ := strings.Cut(grant, ":")
	prefix, isPrefix := strings.CutSuffix(covered, "*")
	for permission := range strings.SplitSeq(permissions, ",") {
		seen[permission]++
		for resource, ops := range abilities[permission] {
			for _, name := range probes {
				inWPD := name
				if resource == topic {
					inWPD, _ = topics.LogName(name) // "" if no topic can have the name
				}
				if inWPD == "" || inWPD != covered && !(isPrefix && strings.HasPrefix(inWPD, prefix)) {
					continue
				}
				for _, op := range ops {
					// The report says that these come with other permissions, unless they are denied.
					comesAlong := resource == topic && (op == opDescribeConfigs || op == opDescribe && permission == "create") || resource == group && op == opDelete
					for _, host := range []string{"10.0.0.1", "10.0.0.2"} {
						if allowed, denied := authorize(bindings, host, op, resource, name); denied || !allowed && !comesAlong {
							t.Fatalf("%s allows %s on %s %q from %s, but the ACLs do not: %+v", grant, op, resource, name, host, bindings)
						}
					}
				}
			}
		}
	}
}

func TestTokenCommands(t *testing.T) {
	allow := func(principal string, op kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) binding {
		name, prefixed := strings.CutSuffix(name, "+")
		return binding{principal: principal, host: "*", op: op, resource: resource, name: name, prefixed: prefixed}
	}
	const a = "User:a"
	var many []binding
	for i := range grantsMax + 1 {
		many = append(many, allow(a, opRead, topic, fmt.Sprintf("t%02d", i)))
	}
	for name, c := range map[string]struct {
		acls          []binding
		command, note string // of the last principal
	}{
		"a consumer and producer": {
			[]binding{allow(a, opRead, topic, "x+"), allow(a, opRead, topic, "x1"), allow(a, opWrite, topic, "x1"), allow(a, opDescribe, topic, "x1"), allow(a, opRead, group, "g"), allow(a, opWrite, transaction, "tx-+")},
			"a --user a --allow group:g --allow transaction:tx-* --allow read:x* --allow append:x1", "",
		},
		"what everyone has": {[]binding{allow("User:*", opRead, topic, "x1"), allow(a, opWrite, topic, "a..b")}, "a --user a --allow append:a/b --allow read:x1", ""},
		"a monitor":         {[]binding{allow(a, opDescribe, topic, "*"), allow(a, opDescribe, group, "*")}, "a --user a --allow describe:*", ""},
		"only topics":       {[]binding{allow(a, opDescribe, topic, "*")}, "", "both the topics and the groups"},
		"all on a prefix":   {[]binding{allow(a, opAll, topic, "x+")}, "a --user a --allow admin:x*", ""},
		"all on all":        {[]binding{allow(a, opAll, topic, "*")}, "a --user a --allow create,append,read,trim,delete:*", "also manages tokens"},
		"a denial": {
			[]binding{allow(a, opRead, topic, "x+"), {deny: true, principal: "User:*", host: "10.0.0.1", op: opRead, resource: topic, name: "x2"}},
			"a --user a --allow read:x1", `DENY READ on topic "x2"`,
		},
		"one host":        {[]binding{{principal: a, host: "10.0.0.1", op: opRead, resource: topic, name: "x1"}}, "", `limited to the host "10.0.0.1"`},
		"a literal star":  {[]binding{allow(a, opRead, topic, "x*")}, "", "no grant can have that name"},
		"a certificate":   {[]binding{allow(`User:OU=Shop\, CN=x,CN=Order Service\2C EU`, opRead, topic, "x1")}, "Order-Service-EU --certificate Order Service, EU --allow read:x1", "only this name"},
		"one common name": {[]binding{allow("User:CN=x,OU=dev", opRead, topic, "x1"), allow("User:CN=x,OU=prod", opRead, topic, "x2")}, "", "the same common name"},
		"similar names":   {[]binding{allow("User:a b", opRead, topic, "x1"), allow("User:a'b", opRead, topic, "x2")}, "a-b-2 --user a'b --allow read:x2", ""},
		"two lines":       {[]binding{allow("User:a\nb", opRead, topic, "x1")}, "", "printable"},
		"too many":        {many, "…", "left out: read:t64"},
	} {
		t.Run(name, func(t *testing.T) {
			tokens := tokensFor(c.acls, "x1", "x2", "y")
			last := tokens[len(tokens)-1]
			if c.command != "…" {
				require.Equal(t, c.command, strings.TrimPrefix(strings.Join(last.Command, " "), "wpd token create "))
			}
			require.Contains(t, strings.Join(last.Notes, "\n"), c.note)
			require.Equal(t, c.note == "", len(last.Notes) == 0, last.Notes)
		})
	}
}

func TestPrefixCoversTopicsThatWpdNamesOtherwise(t *testing.T) {
	read := binding{principal: "User:a", host: "*", op: opRead, resource: topic, name: "d.x.", prefixed: true}
	token := tokensFor([]binding{read}, "d.x..y", "d.x.z", "d.y..x")[0]
	require.Equal(t, "wpd token create a --user a --allow read:d.x.* --allow read:d.x/y", strings.Join(token.Command, " "))
	require.Len(t, token.Notes, 1)
	require.Contains(t, token.Notes[0], `"d.x..y"`)
}
