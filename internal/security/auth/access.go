package auth

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/internal/limits/readquota"
	"github.com/wpd-io/wpd/wal/api"
)

// access is the part of an identity that an admin can change. It is replaced as a whole.
type access struct {
	version  uint64 // of the stored token
	grants   grants
	expires  time.Time        // zero: never
	quota    *byteQuota       // nil: no limit
	reads    *readquota.Quota // nil: the caller has no stored token
	logsMax  uint64           // 0: no limit. The metadata enforce it
	owner    string           // the stored token that logs, groups and transactional ids count against; empty: none
	tokens   []string         // the stored tokens that give a JWT its grants
	replaced chan struct{}    // closed once the identity has a newer one; nil: it never will
}

// newIdentity returns a caller of one of the kinds that the audit log has.
func newIdentity(kind, name string, x access) *identity {
	id := &identity{kind: kind, name: name}
	id.access.Store(&x)
	return id
}

func (id *identity) grants() grants     { return id.access.Load().grants }
func (id *identity) expires() time.Time { return id.access.Load().expires }

// updateAccess takes over a stored token's grants, expiry and quota. The caller must hold a.mu.
func (a *Authorizer) updateAccess(id *identity, t Token) {
	old := id.access.Load()
	if old != nil && old.version == t.Version {
		return
	}
	next := &access{version: t.Version, expires: t.Expires, quota: newByteQuota(t.AppendBytesPerSec), replaced: make(chan struct{})}
	next.logsMax = t.LogsMax
	next.owner = t.Name
	if old == nil {
		next.reads = readquota.New()
	} else {
		next.reads = old.reads
	}
	for _, s := range t.Allow {
		g, err := ParseGrant(s)
		if err != nil {
			a.cfg.Logger.Warn("ignored a grant that this version does not know", "token", t.Name, "err", err)
			continue
		}
		next.grants = append(next.grants, g)
	}
	if old != nil && old.quota != nil && old.quota.perSecond == t.AppendBytesPerSec {
		next.quota = old.quota // a new one would allow another burst
	}
	id.access.Store(next)
	if old != nil {
		close(old.replaced)
	}
}

// Changed returns a channel that is closed when the caller's grants, expiry or quota next change. It is for
// a handler that checks permissions itself and then waits. The handler must call it before those checks.
func (c *Call) Changed() <-chan struct{} {
	if c == nil {
		return nil
	}
	return c.who.access.Load().replaced
}

// While runs f if check allows it. It calls check again after each change of the caller's token.
// If that fails, it cancels f's context and returns check's error.
func (c *Call) While(ctx context.Context, check func() error, f func(context.Context) error) error {
	changed := c.Changed()
	if err := check(); err != nil {
		return err
	}
	if changed == nil {
		return f(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lost := make(chan error, 1)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			select {
			case <-changed:
				changed = c.Changed()
				err = check()
			case <-ctx.Done():
			}
		}
		cancel()
		lost <- err
	}()
	err := f(ctx)
	cancel()
	if denial := <-lost; denial != nil {
		return denial
	}
	return err
}

// applyRule runs the check of the log that the call's rule is about, and keeps that log for checkRule.
func (c *Call) applyRule(ctx context.Context, t target) (err error) {
	before := c.who.access.Load()
	if t.id != 0 {
		err = c.AllowID(ctx, c.rule.need, t.id)
	} else {
		err = c.allow(c.who.grants(), c.rule.need, t)
	}
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ruled = t
	c.checked.Store(before)
	return nil
}

// ruleIsChecked reports whether the caller's grants are those that the call's rule was last applied to.
func (c *Call) ruleIsChecked() bool {
	return c.rule.need == 0 || c.checked.Load() == c.who.access.Load()
}

// checkRule applies the call's rule again after a change of the caller's grants.
func (c *Call) checkRule() error {
	if c.ruleIsChecked() {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.who.access.Load()
	switch t := c.ruled; {
	case x.grants.allowEverywhere(c.rule.need):
	case c.rule.kind == kindCluster:
		return fmt.Errorf("%w: %s lacks the permission %s on the cluster", api.ErrNotAllowed, c.who, c.rule.need)
	case t != target{}:
		if meta := c.a.metadata(); t.id != 0 && meta != nil {
			name, deleted := meta.LogName(t.id)
			if deleted {
				return fmt.Errorf("log %d: %w", t.id, api.ErrDeleted)
			}
			t.name = c.governingName(c.rule.need, t.id, name)
		}
		if !x.grants.allowTarget(c.rule.need, t) {
			return c.lacks(c.rule.need, t)
		}
	}
	c.checked.Store(x)
	return nil
}
