package oidc

import (
	"context"
	"crypto"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// refreshEvery bounds how long a key counts after a reachable issuer has withdrawn it.
	refreshEvery = 5 * time.Minute
	// After a burst, a node fetches the keys at most once in fetchPause, whatever tokens arrive.
	fetchBurst   = 3
	fetchPause   = 5 * time.Second
	fetchTimeout = 10 * time.Second

	// A verification that waits for a key holds a place among its front end's calls or logins, which all callers share.
	waitMax    = 2 * time.Second
	waitersMax = 8

	missingMax = 1024
)

// errNoKey leaves out the cause, which may name internal addresses.
var errNoKey = fmt.Errorf("%w: this node does not have the key of the OIDC token, and cannot get the issuer's keys right now; try again, and see the node's log if this lasts", api.ErrUnavailable)

// key is a public key of the issuer. It is the same object for as long as the issuer publishes it.
type key struct {
	jose.JSONWebKey
	withdrawn atomic.Bool
}

func (k *key) is(other jose.JSONWebKey) bool {
	public, ok := k.Key.(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(other.Key) && k.KeyID == other.KeyID && k.Algorithm == other.Algorithm
}

// keySet keeps the issuer's keys current. The last ones stay in use while it cannot fetch them.
type keySet struct {
	source *source
	logger *slog.Logger
	wanted chan struct{} // a token needs a key that the set lacks

	waiters atomic.Int32

	mu      sync.Mutex
	keys    []*key        // read-only; a fetch makes a new slice
	begun   uint64        // the number of the last fetch that has begun
	fetched uint64        // the number of the fetch that gave the keys
	failing bool          // the last fetch has failed
	ended   chan struct{} // closed when the next fetch ends
	// missing has, by the hash of a key id, the first fetch that began after a token had that id.
	// Only that fetch shows that the key does not exist: the issuer may just have added it.
	// Where the id cannot tell a new key from the present ones, the token's signature takes its place.
	missing map[[sha256.Size]byte]uint64

	fetches     *prometheus.CounterVec
	count       prometheus.Gauge
	lastSuccess prometheus.Gauge

	stop context.CancelFunc
	wg   sync.WaitGroup
}

func newKeySet(from *source, logger *slog.Logger, metrics *telemetry.Metrics) *keySet {
	s := &keySet{
		source: from, logger: logger, wanted: make(chan struct{}, 1), ended: make(chan struct{}), missing: map[[sha256.Size]byte]uint64{},
		fetches:     metrics.CounterVec("wpd_oidc_key_fetches_total", "Attempts to get the OIDC issuer's keys, by result: ok or failed.", "result"),
		count:       metrics.Gauge("wpd_oidc_keys", "Keys of the OIDC issuer that the node has. With 0, it accepts no OIDC token."),
		lastSuccess: metrics.Gauge("wpd_oidc_keys_timestamp_seconds", "When the node last got the OIDC issuer's keys, in seconds since 1970; 0: never. It tries at least every 5 minutes."),
	}
	s.fetches.WithLabelValues("failed") // so that the first failure shows as a rise
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.wg.Go(func() { s.keepCurrent(ctx) })
	return s
}

func (s *keySet) close() {
	s.stop()
	s.wg.Wait()
}

func (s *keySet) keepCurrent(ctx context.Context) {
	limit := rate.NewLimiter(rate.Every(fetchPause), fetchBurst)
	for limit.Wait(ctx) == nil {
		if !s.fetch(ctx) {
			continue
		}
		select {
		case <-s.wanted:
		case <-time.After(refreshEvery):
		case <-ctx.Done():
		}
	}
}

func (s *keySet) fetch(ctx context.Context) (succeeded bool) {
	s.mu.Lock()
	s.begun++
	select {
	case <-s.wanted: // this fetch answers it
	default:
	}
	s.mu.Unlock()

	limited, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	set, err := s.source.read(limited)
	if ctx.Err() != nil {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.ended)
	s.ended = make(chan struct{})
	if err != nil {
		s.failLocked(err)
		return false
	}
	s.replaceLocked(set)
	return true
}

// failLocked logs the first failure of a series, and then one in about five minutes.
func (s *keySet) failLocked(err error) {
	s.fetches.WithLabelValues("failed").Inc()
	if (s.begun-s.fetched)%uint64(refreshEvery/fetchPause) == 1 {
		s.logger.Warn("cannot get the OIDC issuer's keys; the previous ones stay in use", "keys", len(s.keys), "err", err)
	}
	s.failing = true
}

func (s *keySet) replaceLocked(set published) {
	var next []*key
	for _, p := range set.keys {
		if i := slices.IndexFunc(s.keys, func(k *key) bool { return k.is(p) }); i >= 0 {
			next = append(next, s.keys[i])
		} else {
			next = append(next, &key{JSONWebKey: p})
		}
	}
	changed := len(next) != len(s.keys)
	for _, k := range s.keys {
		if !slices.Contains(next, k) {
			k.withdrawn.Store(true)
			s.noteMissingLocked(k.KeyID, s.begun)
			changed = true
		}
	}
	news := changed || s.failing || s.fetched == 0
	if news && len(next) == 0 {
		s.logger.Warn("the OIDC issuer publishes no key for signatures, so all its tokens are refused", "reason", set.whyEmpty())
	} else if news {
		s.logger.Info("got the OIDC issuer's keys", "keys", len(next), "ignored", set.reasons())
	}
	s.keys = next
	s.fetched = s.begun
	s.failing = false
	s.fetches.WithLabelValues("ok").Inc()
	s.count.Set(float64(len(next)))
	s.lastSuccess.SetToCurrentTime()
}

// signerOf returns the key that has signed a token. Errors: api.ErrUnauthenticated; errNoKey while the key may be new.
func (s *keySet) signerOf(ctx context.Context, token *jose.JSONWebSignature) (*key, error) {
	signer, next, err := s.look(token)
	if next == nil {
		return signer, err
	}
	defer s.waiters.Add(-1)
	if s.waiters.Add(1) > waitersMax {
		return nil, errNoKey
	}
	ctx, cancel := context.WithTimeout(ctx, waitMax)
	defer cancel()
	for next != nil {
		select {
		case <-next:
			signer, next, err = s.look(token)
		case <-ctx.Done():
			return nil, errNoKey
		}
	}
	return signer, err
}

// look tries the present keys. If a fetch may soon tell more, it returns the channel to wait for.
func (s *keySet) look(token *jose.JSONWebSignature) (_ *key, next <-chan struct{}, _ error) {
	s.mu.Lock()
	keys := s.keys
	fetched := s.fetched
	ended := s.ended
	s.mu.Unlock()

	header := token.Signatures[0].Header
	knownID := false
	for _, k := range keys {
		if header.KeyID != "" && header.KeyID != k.KeyID {
			continue
		}
		knownID = header.KeyID != ""
		if k.Algorithm != "" && k.Algorithm != header.Algorithm {
			continue
		}
		if _, err := token.Verify(k.Key); err == nil {
			return k, nil, nil
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fetched != fetched {
		return nil, ended, nil // it is closed, so the caller looks again
	}
	id := header.KeyID
	bySignature := knownID || id == "" // some issuers give a new key the id of the old one, or none
	if bySignature {
		id = string(token.Signatures[0].Signature)
	}
	absent := s.fetched >= s.noteMissingLocked(id, s.begun+1)
	if !absent || !bySignature { // the issuer may yet add a key with that id
		select {
		case s.wanted <- struct{}{}:
		default:
		}
	}
	switch {
	case knownID && (absent || s.failing):
		return nil, nil, refusal("has a wrong signature, or an algorithm that is not that of key %.100q", header.KeyID)
	case absent:
		return nil, nil, refusal("is not signed with one of the issuer's keys; its key id is %.100q", header.KeyID)
	case s.failing:
		return nil, nil, errNoKey
	}
	return nil, s.ended, nil
}

// noteMissingLocked records the fetch whose keys would have an id if it existed, unless an earlier one is recorded. It returns the recorded one.
func (s *keySet) noteMissingLocked(id string, fetch uint64) uint64 {
	hash := sha256.Sum256([]byte(id))
	if s.missing[hash] == 0 {
		if len(s.missing) >= missingMax {
			clear(s.missing)
		}
		s.missing[hash] = fetch
	}
	return s.missing[hash]
}
