package node_test

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// securedSite is a stateless node with three journal buckets, set up as docs/operations/checklist.md advises.
type securedSite struct {
	*statelessBucket
	zones    []*zonalBucket
	keyStore *blobtest.Faults
	in       *instance
	network  testcluster.Network
	secret   string // of the token "app"
}

func newSecuredSite(t *testing.T) *securedSite {
	s := &securedSite{statelessBucket: newStatelessBucket(t), zones: newZonalBuckets(3), keyStore: blobtest.NewFaults(blobtest.NewMem())}
	s.secure()
	s.config.Encryption.Store = blobstore.New(s.keyStore, blobstore.Options{})
	s.config.Auth.AuditLog = filepath.Join(t.TempDir(), "audit")
	s.config.RequestBudget = 100
	s.config.GC.Interval = 30 * time.Second
	s.config.Listener = s.network.Listen()
	s.in = s.startWithZones(s.zones...)
	s.config.Listener = nil
	t.Cleanup(s.in.kill)
	_, err := s.in.Client().Create(t.Context(), "fast", wpd.LogConfig{Durability: wpd.DurabilityJournal, RetentionAge: time.Minute})
	require.NoError(t, err)
	_, s.secret, err = s.in.Client().CreateToken(t.Context(), "app", wpd.TokenConfig{Allow: []string{"read:fast", "append:fast"}})
	require.NoError(t, err)
	return s
}

// dial opens the log on a new connection with the token.
func (s *securedSite) dial() *wpd.Log {
	return openLog(s.t, dialInMemory(s.t, &s.network, wpd.WithToken(s.secret)), "fast")
}

// tryToken makes a call that needs nothing but a valid token.
func (s *securedSite) tryToken(c *wpd.Client) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	defer cancel()
	return errOf(c.Log(ctx, "fast"))
}

func TestSecuredNodeBridgesOutageOfMainBucket(t *testing.T) {
	for name, fault := range map[string]blobtest.Fault{
		"requests hang": {Hang: true},
		"requests fail": {Before: blobtest.ErrFault},
		"creates fail":  {Kind: blobtest.Create, Before: blobtest.ErrFault},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newSecuredSite(t)
				log := s.dial()
				w, err := log.Writer(t.Context())
				require.NoError(t, err)
				follower := followLog(t, dialInMemory(t, &s.network, wpd.WithToken(s.secret)), "fast")
				appendFor := func(seconds int) {
					for i := range seconds {
						ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
						_, err := w.Append(ctx, fmt.Append(nil, i))
						cancel()
						require.NoError(t, err, "after %d s", i)
						follower.expect(t, fmt.Sprint(i))
						time.Sleep(time.Second)
					}
				}
				appendFor(40)

				// The key store is often at the same provider.
				outages := []*blobtest.Rule{s.in.faults.Add(fault), s.keyStore.Add(fault)}
				backup := make(chan error, 1)
				go func() {
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					defer cancel()
					backup <- errOf(node.Backup(ctx, s.in.Node, node.BackupConfig{ToStore: blobstore.New(blobtest.NewMem(), blobstore.Options{})}))
				}()
				appendFor(120)
				require.Error(t, <-backup)
				s.zones[0].lost.Store(true)
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				w, err = s.dial().Writer(ctx)
				require.NoError(t, err)
				appendFor(120)
				require.NoError(t, s.in.Ready(t.Context()))
				require.Greater(t, node.Journals(s.in.Node).Stats().OldestAge, 4*time.Minute)

				for _, rule := range outages {
					rule.Remove()
					rule.Release()
				}
				appendFor(10)
			})
		})
	}
}

func TestOnlyStaleReadsGoOnWithoutMainBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSecuredSite(t)
		s.in.put(t, "fast", "1")
		log := openLog(t, s.in.Client(), "fast")
		defer s.in.pause()()
		require.NoError(t, errOf(log.Tail(t.Context(), wpd.AllowStale())))
		_, err := log.Tail(t.Context())
		require.ErrorIs(t, err, wpd.ErrUnavailable)
		require.ErrorContains(t, err, "main bucket")
	})
}

func TestCutOffInstanceRefusesTokenThatItsSuccessorRevoked(t *testing.T) {
	for name, reached := range map[string]int{"all journals are fenced": 3, "one journal has no fence": 2} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newSecuredSite(t)
				s.in.put(t, "fast", "1")
				client := dialInMemory(t, &s.network, wpd.WithToken(s.secret))
				time.Sleep(10 * time.Second) // an idle writer does not meet the fence
				defer s.in.pause()()
				time.Sleep(10 * time.Second)
				require.NoError(t, s.tryToken(client))

				next := s.startWithZones(s.zones[:reached]...)
				defer next.kill()
				require.NoError(t, next.Client().RevokeToken(t.Context(), "app"))
				time.Sleep(5 * time.Second)
				require.ErrorContains(t, s.tryToken(client), "cannot tell whether the token is valid")
				require.NoError(t, s.in.Err(), "it has not seen its successor")

				for _, key := range s.zones[0].keys(t, "") {
					require.NoError(t, s.zones[0].mem.Delete(t.Context(), key))
				}
				require.ErrorContains(t, s.tryToken(client), "cannot tell whether the token is valid", "an emptied bucket proves nothing")
			})
		})
	}
}

func TestJournalsWithoutLogsConfirmNoToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSecuredSite(t)
		client := dialInMemory(t, &s.network, wpd.WithToken(s.secret))
		defer s.in.pause()()
		time.Sleep(5 * time.Second)
		require.ErrorContains(t, s.tryToken(client), "cannot tell whether the token is valid")
	})
}

func TestTokensCostHealthyJournalBucketsNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSecuredSite(t)
		s.in.put(t, "fast", "1")
		time.Sleep(10 * time.Second)
		before := s.config.JournalStores[0].Requests()
		time.Sleep(15 * time.Second)
		require.Equal(t, before, s.config.JournalStores[0].Requests())
	})
}
