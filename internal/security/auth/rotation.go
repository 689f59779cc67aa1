package auth

import "time"

// After a change of a password, the clients that still have the old one would use up their user's failed logins, and
// keep out the clients with the new one. SCRAM does not show which wrong password a client has. So for a while the
// user has a higher limit, but only at addresses from which it has logged in. Only an admin can begin that time.
const (
	rotationLasts = 15 * time.Minute
	// refusalDelay comes before each refusal. A client that tries again at once then still fails only once a second.
	refusalDelay = time.Second
)

var userInRotation = failureRate{100, 20 * time.Millisecond}

// loginLimit limits failed logins, as failures does.
type loginLimit interface {
	check(peer, user string) error
	record(peer, user string, succeeded bool) error
}

// inRotation reports whether a login from peer has the higher limit. who may be nil.
func (f *failures) inRotation(who *identity, peer, user string) bool {
	_, pair := clientKeys(peer, user)
	f.mu.Lock()
	defer f.mu.Unlock()
	knownThere := !f.succeeded.get(pair).IsZero()
	return knownThere && who != nil && time.Since(who.rotated) < rotationLasts
}

// rotationLimit is the higher limit. Its failures do not count against the address, whose rate is lower.
type rotationLimit struct{ f *failures }

func (l rotationLimit) check(peer, user string) error { return l.record(peer, user, true) }

func (l rotationLimit) record(peer, user string, succeeded bool) error {
	_, pair := clientKeys(peer, user)
	l.f.mu.Lock()
	defer l.f.mu.Unlock()
	whole := l.f.rotating.get(pair)
	if wait := userInRotation.wait(whole); wait > 0 {
		return &ThrottledError{RetryAfter: wait}
	}
	if !succeeded {
		l.f.rotating.put(pair, userInRotation.charge(whole))
	}
	return nil
}
