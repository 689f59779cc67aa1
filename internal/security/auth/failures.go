package auth

import (
	"fmt"
	"hash/maphash"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// failureRate allows burst failed logins at once, and then one in each interval.
type failureRate struct {
	burst    int
	interval time.Duration
}

// No limit is on a user alone, or any client could lock that user out. The rate of an address is
// above that of one of its users, so one application with an old password never uses it up.
var (
	userAtAddress = failureRate{10, time.Second}
	wholeAddress  = failureRate{100, 100 * time.Millisecond}
)

// recentMax bounds each generation of a recent.
const recentMax = 1 << 14

// ThrottledError refuses a login, right or wrong, after too many failed ones. It is an api.ErrUnauthenticated.
type ThrottledError struct {
	RetryAfter time.Duration
	AllUsers   bool // the limit is that of the whole address
}

func (e *ThrottledError) Error() string {
	whose := "of this user from this address"
	if e.AllUsers {
		whose = "from this address"
	}
	return fmt.Sprintf("%v: too many failed logins %s; try again in %v", api.ErrUnauthenticated, whose, e.RetryAfter.Round(time.Millisecond))
}

func (*ThrottledError) Unwrap() error { return api.ErrUnauthenticated }

// failures limits failed logins with passwords. It never waits. The zero value is ready for use.
type failures struct {
	mu sync.Mutex
	// These two have the time at which a client's whole burst is available again.
	users, addresses recent
	// succeeded has the users that have logged in from an address. Failures under other names there do not limit them.
	succeeded recent
	// rotating takes the place of users and addresses while a password is being rotated.
	rotating recent
}

var clientSeed = maphash.MakeSeed()

// clientKeys returns the keys of a client's address, and of a user at that address.
func clientKeys(peer, user string) (address, pair uint64) {
	host, _, err := net.SplitHostPort(peer)
	if err != nil {
		host = peer
	}
	if ip, err := netip.ParseAddr(host); err == nil && ip.Unmap().Is6() {
		host = netip.PrefixFrom(ip, 64).Masked().String() // one machine may have all of these
	}
	return maphash.String(clientSeed, host), maphash.Comparable(clientSeed, [2]string{host, user})
}

// check returns a *ThrottledError if the client may not try that user now.
func (f *failures) check(peer, user string) error {
	address, pair := clientKeys(peer, user)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.checkLocked(address, pair)
}

func (f *failures) checkLocked(address, pair uint64) error {
	ofUser := userAtAddress.wait(f.users.get(pair))
	ofAddress := wholeAddress.wait(f.addresses.get(address))
	switch {
	case f.succeeded.get(pair).IsZero() && ofAddress > max(ofUser, 0):
		return &ThrottledError{RetryAfter: ofAddress, AllUsers: true}
	case ofUser > 0:
		return &ThrottledError{RetryAfter: ofUser}
	}
	return nil
}

// record counts the outcome of an attempt. It checks the limits again, and after an error the client must
// not learn the outcome. So attempts that began together get no more answers than consecutive ones.
func (f *failures) record(peer, user string, succeeded bool) error {
	address, pair := clientKeys(peer, user)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.checkLocked(address, pair); err != nil {
		return err
	}
	if succeeded {
		f.succeeded.put(pair, time.Now())
		return nil
	}
	f.users.put(pair, userAtAddress.charge(f.users.get(pair)))
	f.addresses.put(address, wholeAddress.charge(f.addresses.get(address)))
	return nil
}

// wait returns how long a client must wait whose burst is whole again at a time.
func (r failureRate) wait(whole time.Time) time.Duration {
	return max(time.Until(whole), 0) - time.Duration(r.burst-1)*r.interval
}

// charge moves that time by one failure.
func (r failureRate) charge(whole time.Time) time.Time {
	return time.Now().Add(max(time.Until(whole), 0) + r.interval)
}

// recent is a map that keeps at least the recentMax keys that were put last, and at most twice as many.
type recent struct{ young, old map[uint64]time.Time }

func (r *recent) get(key uint64) time.Time {
	if t, ok := r.young[key]; ok {
		return t
	}
	return r.old[key]
}

func (r *recent) put(key uint64, t time.Time) {
	if r.young == nil || len(r.young) >= recentMax {
		r.old = r.young
		r.young = make(map[uint64]time.Time)
	}
	r.young[key] = t
}
