package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

// Call is one RPC or HTTP request, and its caller. Safe for concurrent use.
type Call struct {
	a           *Authorizer
	action      string
	rule        rule
	who         *identity
	link        *secret.Link // narrows what who may do; nil: the call has none
	peer        string
	forwarded   bool
	certExpires time.Time     // of the client certificate that who stands for; zero: there is none
	grace       time.Duration // see SetGrace

	checked atomic.Pointer[access] // what the rule was last applied to

	mu      sync.Mutex
	ruled   target // the log that the rule has allowed; zero: none yet
	target  target
	request map[string]any // of an administrative call
	audited bool           // although its rule is not administrative
	denial  error          // the last one that the audit log has
}

// target is the log that a call is about, as far as that is known.
type target struct {
	name   string
	id     fragment.LogID
	prefix bool // the call is about all logs whose names begin with name
}

type callKey struct{}

// With returns a context in which From finds the call.
func With(ctx context.Context, c *Call) context.Context { return context.WithValue(ctx, callKey{}, c) }

// From returns the call of a handler's context. It is nil if the node checks nothing.
func From(ctx context.Context) *Call {
	c, _ := ctx.Value(callKey{}).(*Call)
	return c
}

// Tenant names the caller for a fair share of a resource: see package fairqueue. It is empty if the node checks nothing.
func (c *Call) Tenant() string {
	if c == nil || c.who == nil {
		return ""
	}
	return c.who.name
}

// Begin authenticates a call, and applies its rule as far as that needs no request. action is
// the RPC's full name or the route's pattern. End must follow, also after an error. Errors:
// api.ErrUnauthenticated, api.ErrNotAllowed, api.ErrUnavailable.
func (a *Authorizer) Begin(ctx context.Context, action string, cred Credentials) (_ *Call, err error) {
	r := ruleOf(action)
	if a == nil || r.kind == kindOpen {
		return nil, nil
	}
	c := &Call{a: a, action: action, rule: r, peer: cred.Peer, forwarded: cred.Forwarded}
	if jwt, ok := a.linkIn(cred.Authorization); ok {
		err = c.beginByLink(ctx, jwt)
	} else {
		c.who, err = a.authenticate(ctx, cred)
	}
	if err != nil || c.who == anonymous {
		a.metrics.countFailure(cred, err)
		return c, err
	}
	if c.who.kind == byCertificate {
		c.certExpires = cred.Certificate.Expires
	}
	switch {
	case r.kind == kindNone:
		return c, fmt.Errorf("%w: %s has no authorization rule", api.ErrNotAllowed, action)
	case (r.kind == kindNodes || cred.Forwarded) && c.who.kind != byNode:
		return c, fmt.Errorf("%w: only a node's certificate allows peer calls and forwarded calls", api.ErrNotAllowed)
	}
	return c, c.Valid()
}

// Valid returns an error once the caller's credentials have ended, its grants do not allow what
// the call's rule needs, or this node cannot tell. It normally costs one reading of the clock.
func (c *Call) Valid() error {
	if c == nil {
		return nil
	}
	if err := c.checkCredentials(); err != nil {
		return err
	}
	return c.checkRule()
}

// checkCredentials takes no lock.
func (c *Call) checkCredentials() error {
	now := time.Now()
	if c.linkHasExpired(now) {
		return errLinkExpired
	}
	if !c.certExpires.IsZero() && now.After(c.certExpires.Add(c.grace)) {
		return fmt.Errorf("%w: the client %s expired at %s", api.ErrUnauthenticated, c.who, c.certExpires.UTC().Format(time.RFC3339))
	}
	return c.a.check(c.who, now, c.grace)
}

// Waits reports whether a unary call should be watched like a stream.
func (c *Call) Waits() bool { return c != nil && c.rule.waits }

// Watch calls end once when Valid begins to fail, until stop is called. end must not block.
func (c *Call) Watch(end func(error)) (stop func()) {
	if c == nil || !c.who.stored() && c.who.kind != byRoot {
		return func() {}
	}
	c.a.mu.Lock()
	defer c.a.mu.Unlock()
	c.a.watches[c] = end
	return func() {
		c.a.mu.Lock()
		defer c.a.mu.Unlock()
		delete(c.a.watches, c)
	}
}

// Request applies the call's rule to a request, before the handler sees it.
func (c *Call) Request(ctx context.Context, request any) error {
	if c == nil || c.rule.kind != kindLog && c.rule.kind != kindCluster {
		return nil
	}
	message, ok := request.(proto.Message)
	if !ok {
		return fmt.Errorf("%w: the rule of %s does not fit its request", api.ErrNotAllowed, c.action)
	}
	m := message.ProtoReflect()
	if c.continues(m) {
		return nil
	}
	if c.a.audit != nil && c.rule.administrative() {
		c.note(m)
	}
	if c.rule.kind == kindCluster {
		return nil
	}
	if f := m.Descriptor().Fields().ByName(protoreflect.Name(c.rule.lenient)); f != nil && m.Has(f) {
		c.rule.need = Any
	}
	for _, name := range c.rule.fields {
		switch f := m.Descriptor().Fields().ByName(protoreflect.Name(name)); {
		case f != nil && c.rule.prefix:
			return c.applyRule(ctx, target{name: m.Get(f).String(), prefix: true})
		case f == nil || !m.Has(f):
		case f.Kind() == protoreflect.StringKind:
			return c.applyRule(ctx, target{name: m.Get(f).String()})
		default:
			return c.applyRule(ctx, target{id: fragment.LogID(m.Get(f).Uint())})
		}
	}
	if c.who.grants().allowEverywhere(c.rule.need) {
		return nil // the handler has the usual error
	}
	return fmt.Errorf("%w: the request names no log", api.ErrInvalid)
}

// continues reports whether a message names no log, and follows one whose log the rule has allowed.
func (c *Call) continues(m protoreflect.Message) bool {
	c.mu.Lock()
	allowed := c.ruled != target{}
	c.mu.Unlock()
	return allowed && !slices.ContainsFunc(c.rule.fields, func(name string) bool {
		f := m.Descriptor().Fields().ByName(protoreflect.Name(name))
		return f != nil && m.Has(f)
	})
}

// Allow returns an error unless the caller has one of the permissions on the log of that name.
// A denial goes to the audit log.
func (c *Call) Allow(need Permission, name string) error {
	if c == nil {
		return nil
	}
	return c.allow(c.who.grants(), need, target{name: name})
}

// AllowID is Allow for a log's id. Further errors: api.ErrDeleted, api.ErrNotFound.
func (c *Call) AllowID(ctx context.Context, need Permission, id fragment.LogID) error {
	if c == nil {
		return nil
	}
	have := c.who.grants() // once: narrower grants would need the name, which may not be looked up
	everywhere := have.allowEverywhere(need)
	if everywhere && !c.rule.administrative() {
		return c.allow(have, need, target{id: id})
	}
	name, err := c.a.logName(ctx, id)
	if err != nil && !everywhere {
		// The handler must not see the id: another caller may create that log meanwhile.
		return err
	}
	return c.allow(have, need, target{name: c.governingName(need, id, name), id: id})
}

func (a *Authorizer) logName(ctx context.Context, id fragment.LogID) (string, error) {
	meta := a.metadata()
	if meta == nil {
		return "", errUnconfirmed
	}
	for confirmed := false; ; confirmed = true {
		switch name, deleted := meta.LogName(id); {
		case name != "":
			return name, nil
		case deleted:
			return "", fmt.Errorf("log %d: %w", id, api.ErrDeleted)
		case confirmed:
			return "", fmt.Errorf("log %d: %w", id, api.ErrNotFound)
		case a.confirm(ctx) != nil:
			return "", errUnconfirmed
		}
	}
}

func (c *Call) allow(have grants, need Permission, t target) error {
	err := cmp.Or(c.Valid(), c.checkLinkScope(t))
	if err == nil && !have.allowTarget(need, t) {
		err = c.lacks(need, t)
	}
	denied := errors.Is(err, api.ErrNotAllowed)
	if denied || c.rule.kind == kindLog {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.target = t
	}
	if denied {
		c.denial = err
		c.auditLocked(err)
	}
	return err
}

// lacks returns the denial of a permission on a log.
func (c *Call) lacks(need Permission, t target) error {
	if t.prefix {
		return c.lacksOnPrefix(need, t.name)
	}
	what, log := "lacks the permission "+need.String(), fmt.Sprintf("%.300q", t.name)
	if need == Any {
		what = "has no permission"
	}
	if t.id != 0 && !c.Sees(t.name) {
		log = fmt.Sprint(uint64(t.id)) // the name is a secret from this caller
	}
	return fmt.Errorf("%w: %s %s on log %s", api.ErrNotAllowed, c.who, what, log)
}

// Sees reports whether the caller may know of a log.
func (c *Call) Sees(name string) bool {
	return c == nil || c.who.grants().allow(Any, name) && c.checkLinkScope(target{name: name}) == nil
}

// IsAdmin reports whether the caller may see everything, such as texts that may name any log.
func (c *Call) IsAdmin() bool {
	return c == nil || c.link == nil && c.who.grants().allowEverywhere(Admin)
}

// Creator returns the token whose quota a new log counts against; empty: none.
func (c *Call) Creator() string {
	if c == nil {
		return ""
	}
	return c.who.access.Load().owner
}

// End writes an administrative or a denied call to the audit log, with its result.
func (c *Call) End(err error) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.denial != nil && (errors.Is(err, c.denial) || errors.Is(err, statusError(http.StatusForbidden))) {
		return
	}
	if c.rule.administrative() || c.audited || errors.Is(err, api.ErrNotAllowed) {
		c.auditLocked(err)
	}
}
