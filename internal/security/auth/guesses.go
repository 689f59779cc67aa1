package auth

import (
	"hash/maphash"
	"sync"
	"time"
)

// guesses has the wrong passwords that were counted as failed logins. Trying one again tells a client nothing new, so it
// does not count again. Clients that keep sending an old or mistyped password then keep no other client out.
// The zero value is ready for use.
type guesses struct {
	mu      sync.Mutex
	counted recent
}

// guessKey includes the verifier, because a wrong password may become the right one.
func (l *PasswordLogin) guessKey(password string) uint64 {
	_, pair := clientKeys(l.peer, l.user)
	type guess struct {
		pair               uint64
		verifier, password string
	}
	return maphash.Comparable(clientSeed, guess{pair, string(l.Verifier), password})
}

func (g *guesses) has(key uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.counted.get(key).IsZero()
}

// count records the failure of a login, unless its guess was counted before. Errors: *ThrottledError.
// A throttled guess is not remembered, or its repetition would get an answer that was never counted.
func (g *guesses) count(key uint64, l *PasswordLogin) (repeated bool, _ error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.counted.get(key).IsZero() {
		return true, l.limit().check(l.peer, l.user)
	}
	if err := l.limit().record(l.peer, l.user, false); err != nil {
		return false, err
	}
	g.counted.put(key, time.Now())
	return false, nil
}
