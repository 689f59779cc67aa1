package auth

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/wal/api"
)

// onPrefix needs one grant that gives one of the permissions on every name that begins with a prefix, so that it also
// covers the logs that are created during the call. The request's field has the prefix. For an HTTP route, the field is
// a wildcard of its pattern, or else a parameter of the query. Without a prefix, the call is about all logs.
func onPrefix(need Permission, field string) rule {
	r := onLog(need, field)
	r.prefix = true
	return r
}

// targetIn returns what an HTTP request names for a rule of the kind kindLog.
func (r rule) targetIn(request *http.Request) target {
	field := r.fields[0]
	t := target{name: request.PathValue(field), prefix: r.prefix}
	hasWildcard := strings.Contains(request.Pattern, "{"+field)
	if r.prefix && !hasWildcard {
		t.name = request.URL.Query().Get(field)
	}
	return t
}

func (all grants) allowTarget(need Permission, t target) bool {
	// Under a prefix with the separator there are only the partitions of one topic.
	oneName := !t.prefix || strings.Contains(t.name, partitionSeparator)
	if oneName {
		return all.allow(need, t.name)
	}
	return slices.ContainsFunc(all, func(g Grant) bool { return g.has(need) && g.prefix && g.covers(t.name) })
}

// lacksOnPrefix returns the denial of a permission on a prefix, with the narrowest grant that would allow it.
func (c *Call) lacksOnPrefix(need Permission, prefix string) error {
	name, _, ofTopic := strings.Cut(prefix, partitionSeparator)
	wanted := Grant{permissions: need, name: name, prefix: !ofTopic}
	return fmt.Errorf("%w: %s lacks the permission %s on the whole prefix %.300q; it needs the grant %.300q, or a wider one",
		api.ErrNotAllowed, c.who, need, prefix, wanted)
}

// AllowPrefix is Allow for every name that begins with a prefix, by the rule of onPrefix.
func (c *Call) AllowPrefix(need Permission, prefix string) error {
	if c == nil {
		return nil
	}
	return c.allow(c.who.grants(), need, target{name: prefix, prefix: true})
}

// Reads reports whether the caller may read a log, or all logs under a prefix. The audit log gets no denial.
func (c *Call) Reads(name string, isPrefix bool) bool {
	t := target{name: name, prefix: isPrefix}
	return c == nil || c.who.grants().allowTarget(Read, t) && c.checkLinkScope(t) == nil
}
