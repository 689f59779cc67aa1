package auth

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/certs"
)

// A revocation that was committed after a confirmation began is unknown to the node for at
// most trustFor, and an idle stream notices within sweepEvery. Together they are below the
// promised 5 s. A leader election fits between two confirmations.
const (
	trustFor       = 4500 * time.Millisecond
	sweepEvery     = 250 * time.Millisecond
	confirmEvery   = 500 * time.Millisecond
	confirmTimeout = 2 * time.Second
	filesEvery     = time.Second
)

// followerTrustFor is trustFor on a read-only instance. It finds a revocation within about a second, but confirms that
// there is none less often, because that costs a listing.
const followerTrustFor = 30 * time.Second

// Mode says which calls need credentials.
type Mode int

// The modes.
const (
	// Required denies calls without credentials.
	Required Mode = iota
	// Optional checks the credentials that a call has, and allows every call that has none.
	// It is for the rolling move from a plain cluster.
	Optional
	// Off ignores credentials, and only writes the audit log.
	Off
)

// Config configures an Authorizer.
type Config struct {
	Mode          Mode
	RootTokenFile string // empty: there is no root token
	AuditLog      string // empty: there is none
	Issuer        Issuer // nil: OIDC tokens are refused
	Logger        *slog.Logger
	// ConfirmEvery is the pause between two confirmations of the metadata, at most 2 s; 0: half a second.
	ConfirmEvery time.Duration
}

// Metadata is the cluster's metadata as this node has it.
type Metadata interface {
	// Tokens returns the stored tokens if they have changed since the last call. Calls do not overlap.
	Tokens() (all []Token, changed bool)
	// ClusterID returns the cluster's UUID.
	ClusterID() string
	// LogName finds a log by id. If there is none, deleted says whether there was one.
	LogName(id fragment.LogID) (name string, deleted bool)
	// Confirm returns nil once the metadata has all that was committed before the call.
	Confirm(ctx context.Context) error
	// Confirmed returns a time by which nothing was committed that the metadata lack. It is zero unless they keep
	// themselves confirmed, as those of a read-only instance do.
	Confirmed() time.Time
	// SnapshotLogs returns the names of the logs that have a snapshot with that data log. For an unfinished
	// snapshot, it is the log that the snapshot was begun for. It returns none for any other log.
	SnapshotLogs(data fragment.LogID) (names []string, committed bool)
}

// Authorizer authorizes the calls of one node. Safe for concurrent use.
type Authorizer struct {
	cfg     Config
	audit   *auditLog // nil: there is none
	metrics *metrics

	started      time.Time
	trustedUntil atomic.Int64 // nanoseconds after started

	mu     sync.Mutex
	meta   Metadata             // nil until Attach
	roots  map[string]*identity // by hash
	stored map[string]*identity // by Token.key
	// linkSigners has the stored tokens that can sign links, by Token.LinkKey.
	linkSigners map[string]*identity
	// jwts has the callers with an OIDC token, by its hash. The pointers are weak: an entry gets the changes of the
	// stored tokens for as long as any call uses it, and is dropped after that, however many subjects there are.
	jwts     map[string]weak.Pointer[identity]
	watches  map[*Call]func(error)
	decoyKey string // see Token.DecoyKey

	failures failures // of logins with passwords
	guesses  guesses

	reloading sync.Mutex
	rootsOnce bool   // there is no file, or it is a pipe
	rootError string // the last one that was logged

	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup
}

// New reads the root tokens and opens the audit log. Until Attach, only root tokens and
// nodes are accepted. Close must follow.
func New(c Config) (_ *Authorizer, err error) {
	a := &Authorizer{cfg: c, started: time.Now(), watches: make(map[*Call]func(error)), jwts: make(map[string]weak.Pointer[identity])}
	a.metrics = newMetrics()
	if err := a.loadRoots(); err != nil {
		return nil, &RootTokenError{err}
	}
	a.rootsOnce = !certs.Rereadable(c.RootTokenFile)
	if c.AuditLog != "" {
		if a.audit, err = openAuditLog(c.AuditLog, c.Logger); err != nil {
			return nil, &AuditLogError{err}
		}
	}
	a.ctx, a.stop = context.WithCancel(context.Background())
	a.every(filesEvery, func() { _ = a.Reload() }) // it logs its errors
	if c.Mode != Off {
		a.every(sweepEvery, a.sweep)
		a.every(cmp.Or(a.cfg.ConfirmEvery, confirmEvery), a.keepConfirmed)
	}
	return a, nil
}

// RootTokenError is the error of New for a root token file that cannot be used.
type RootTokenError struct{ error }

func (e *RootTokenError) Unwrap() error { return e.error }

// AuditLogError is the error of New for an audit log that cannot be opened.
type AuditLogError struct{ error }

func (e *AuditLogError) Unwrap() error { return e.error }

// Attach gives the authorizer the metadata, once the node has it.
func (a *Authorizer) Attach(m Metadata) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.meta = m
}

// Close stops the background work and closes the audit log.
func (a *Authorizer) Close() error {
	a.stop()
	a.wg.Wait()
	return a.audit.close()
}

func (a *Authorizer) every(d time.Duration, f func()) {
	a.wg.Go(func() {
		tick := time.NewTicker(d)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				f()
			case <-a.ctx.Done():
				return
			}
		}
	})
}

func (a *Authorizer) metadata() Metadata {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.meta
}

// keepConfirmed asks the leader only while there are tokens that could be revoked.
func (a *Authorizer) keepConfirmed() {
	a.mu.Lock()
	n := len(a.stored)
	a.mu.Unlock()
	if n == 0 {
		return
	}
	if confirmed := a.metadata().Confirmed(); !confirmed.IsZero() {
		a.trustUntil(confirmed.Add(followerTrustFor))
		return
	}
	if err := a.confirm(a.ctx); err != nil {
		a.cfg.Logger.Debug("confirm the tokens", "err", err)
	}
}

// confirm brings the metadata and the tokens up to date.
func (a *Authorizer) confirm(ctx context.Context) error {
	meta := a.metadata()
	if meta == nil {
		return errUnconfirmed
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	until := time.Now().Add(trustFor)
	if err := meta.Confirm(ctx); err != nil {
		return err
	}
	a.trustUntil(until)
	return nil
}

func (a *Authorizer) trustUntil(t time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.syncLocked() // first: the trust is in the tokens as they are now
	a.trustedUntil.Store(max(int64(t.Sub(a.started)), a.trustedUntil.Load()))
}

// sweep ends the open calls whose credentials are no longer valid, or that have lost their permission.
func (a *Authorizer) sweep() {
	var suspects []*Call
	a.mu.Lock()
	a.syncLocked()
	a.sweepJWTsLocked()
	for c := range a.watches {
		if c.checkCredentials() != nil || !c.ruleIsChecked() {
			suspects = append(suspects, c)
		}
	}
	a.mu.Unlock()
	for _, c := range suspects {
		err := c.Valid() // it may take a.mu
		if err == nil {
			continue
		}
		a.mu.Lock()
		end := a.watches[c]
		delete(a.watches, c)
		a.mu.Unlock()
		if end != nil {
			end(err)
		}
	}
}
