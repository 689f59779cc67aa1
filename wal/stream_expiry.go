package wal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/retention"
	"github.com/wpd-io/wpd/wal/streams"
)

// ttlState is what a log's writer knows of its time to live, beyond what is stored. Guarded by log.mu.
type ttlState struct {
	used    fragment.Micros     // when it was last renewed
	usedIn  fragment.Attachment // the attachment for which used and expired are valid
	expired bool                // the log is being deleted, and nothing renews it

	keptUntil fragment.Micros // of the attributes for which expired is valid
}

// expire deletes the log if it has expired, and then returns api.ErrDeleted. Deleting it keeps it from reappearing on a
// writer whose clock is behind. Otherwise expire returns when the log will expire.
func (w streamWriter) expire(ctx context.Context, l *log, renew bool) (fragment.Micros, error) {
	m, err := w.s.meta.Log(l.id)
	if err != nil || !streams.MayExpire(m.Config.Attributes) {
		return 0, err
	}
	a, err := streams.ParseAttributes(m.Config.Attributes)
	if err != nil {
		return 0, err
	}
	_, held := m.LowestHold()
	at := a.Expiry(0)
	expired := !held && at <= fragment.Micros(time.Now().UnixMicro())
	if a.TTL != nil && !renew {
		if stored, err := w.storedExpiry(ctx, l, m, a); stored != 0 || err != nil {
			return stored, err
		}
	}
	if a.TTL != nil {
		if at, expired, err = w.use(ctx, l, m, a, renew); err != nil {
			return 0, err
		}
	}
	if !expired {
		return at, nil
	}
	// The metadata were confirmed after m was read.
	if now, err := w.s.meta.Log(l.id); err == nil && now.Config.Attributes != m.Config.Attributes {
		return w.expire(ctx, l, renew)
	}
	err = deleteLog(ctx, w.s, l.id, w.s.trash.forExpiry(m))
	changelog.Expired(ctx, w.s.cfg.Logger, infoOf(m), err)
	switch {
	case errs.Has[*api.HeldError](err):
		return at, nil
	case err != nil && !errors.Is(err, api.ErrNotFound):
		return 0, metadata.Harmless(err)
	}
	return 0, fmt.Errorf("log %q has expired: %w", l.name, api.ErrDeleted)
}

// storedExpiry returns when the time to live of a log without a writer ends, so that an idle log is not attached
// before then. It returns 0 if the log has a writer or may have expired.
func (w streamWriter) storedExpiry(ctx context.Context, l *log, m *fsm.Log, a streams.Attributes) (fragment.Micros, error) {
	if at, err := w.s.chains.Locate(l.id); err != nil || at.Chain != nil {
		return 0, err
	}
	if err := w.s.current(ctx, l); err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := fragment.Micros(time.Now().UnixMicro())
	stored := max(m.Created, l.time, l.protocols.Renewed())
	if l.chain != nil || !l.loaded || retention.TimeAhead(stored, now) || now >= a.Expiry(stored) {
		return 0, nil
	}
	return a.Expiry(stored), nil
}

// use checks a log's time to live, which only its writer knows, and renews it if renew is set.
func (w streamWriter) use(ctx context.Context, l *log, m *fsm.Log, a streams.Attributes, renew bool) (at fragment.Micros, expired bool, err error) {
	handovers := l.handoverCount()
	c, err := w.s.attached(ctx, l, handovers)
	if err != nil {
		return 0, false, err
	}
	at, expired, n, err := l.use(c, m, a, renew)
	switch {
	case err != nil:
	case expired: // confirm first: after a takeover, this node misses later renewals
		var sure bool
		if sure, err = w.s.confirmed(ctx, l, c, w.s.meta.Now()); err == nil && !sure {
			err = errLogMoving
		}
	case n != 0:
		err = committed(ctx, c, n)
	}
	return at, expired, err
}

// use returns in n the fragment that stores the renewal, or 0 if nothing had to be stored.
func (l *log) use(c *chains.Chain, m *fsm.Log, a streams.Attributes, renew bool) (at fragment.Micros, expired bool, n uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.chain != c || l.blocked != nil {
		return 0, false, 0, errLogMoving
	}
	s, now := &l.ttl, fragment.Micros(time.Now().UnixMicro())
	stored := max(m.Created, l.time, l.protocols.Renewed())
	if s.usedIn != l.attachment {
		s.used, s.usedIn, s.expired = min(now, stored+a.RenewalStep()), l.attachment, false
	}
	if s.keptUntil != a.KeptUntil { // the time to live was changed
		s.keptUntil = a.KeptUntil
		s.expired = false
	}
	appended := l.time
	if retention.TimeAhead(appended, now) {
		appended = now - fragment.Micros(time.Since(l.load.at).Microseconds())
	}
	at = a.Expiry(max(s.used, appended))
	if s.expired = len(m.Holds) == 0 && (s.expired || now > at); s.expired || !renew {
		return at, s.expired, 0, nil
	}
	if now > stored+a.RenewalStep() {
		record := fragment.LogState{Log: l.id, Attachment: l.attachment, End: l.assigned, Time: l.time, Stream: &fragment.StreamState{Used: now}}
		n, err = c.Writer.Note(nil, record)
		if err != nil {
			return 0, false, 0, errLogMoving
		}
		l.protocols.Apply(&record) // a renewal closes nothing
		l.last = n
	}
	s.used = now
	return a.Expiry(now), false, n, nil
}
