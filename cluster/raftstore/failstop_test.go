package raftstore_test

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// member is the owner of a FailStop.
type member struct {
	*raftstore.FailStop
	stores   *raftstore.Stores
	fault    func() error // runs in place of the next write, unless it is nil
	writing  int          // writes that have begun and not ended
	failures []error
	closing  chan struct{}
}

func newMember(t *testing.T) *member {
	m := &member{stores: raftstore.InMemory(), closing: make(chan struct{})}
	disk := func(write func() error) error {
		require.Equal(t, 1, m.writing)
		if m.fault != nil {
			write = m.fault
			m.fault = nil
		}
		return write()
	}
	begin := func() func() {
		m.writing++
		return func() { m.writing-- }
	}
	fail := func(err error) { m.failures = append(m.failures, err) }
	m.FailStop = raftstore.NewFailStop(m.stores, disk, begin, fail, m.closing)
	return m
}

func requireLog(t *testing.T, logs raft.LogStore, wantFirst, wantLast uint64) {
	t.Helper()
	first, err := logs.FirstIndex()
	require.NoError(t, err)
	last, err := logs.LastIndex()
	require.NoError(t, err)
	require.Equal(t, [2]uint64{wantFirst, wantLast}, [2]uint64{first, last}, "the first and the last index")
}

func TestFailStopPassesWritesOn(t *testing.T) {
	m := newMember(t)
	require.NoError(t, m.StoreLog(command(1, 1)))
	require.NoError(t, m.StoreLogs([]*raft.Log{command(2, 1), command(3, 1)}))
	require.NoError(t, m.DeleteRange(0, 1))
	require.NoError(t, m.SetUint64(raftstore.KeyTerm, 5))

	requireLog(t, m.stores.Logs, 2, 3)
	term, err := m.stores.Stable.GetUint64(raftstore.KeyTerm)
	require.NoError(t, err)
	require.EqualValues(t, 5, term)
	require.Empty(t, m.failures)
	require.Zero(t, m.writing)
}

func TestFailStopWritesNothingAfterAFailure(t *testing.T) {
	for name, fault := range map[string]func() error{
		"error": func() error { return errDisk },
		"panic": func() error { panic(errDisk) },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMember(t)
			require.NoError(t, m.StoreLog(command(1, 1)))
			m.fault = fault
			first := m.StoreLog(command(2, 1))
			require.ErrorContains(t, first, errDisk.Error())

			require.Equal(t, first, m.StoreLog(command(2, 1)))
			require.Equal(t, first, m.StoreLogs([]*raft.Log{command(2, 1)}))
			require.Equal(t, first, m.DeleteRange(1, 1))
			requireLog(t, m.stores.Logs, 1, 1)
			require.Equal(t, []error{first}, m.failures)
		})
	}
}

// Raft would panic on an error, and would send a vote that is not stored after a success.
func TestFailedVoteBlocksUntilTheMemberCloses(t *testing.T) {
	for name, vote := range map[string]func(*member) error{
		"term":      func(m *member) error { return m.SetUint64(raftstore.KeyVoteTerm, 2) },
		"candidate": func(m *member) error { return m.Set([]byte("LastVoteCand"), []byte("n2")) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				m := newMember(t)
				m.fault = func() error { return errDisk }
				done := make(chan error, 1)
				go func() { done <- vote(m) }()
				synctest.Wait()
				require.Empty(t, done)
				require.Len(t, m.failures, 1)
				require.ErrorIs(t, m.StoreLog(command(1, 1)), errDisk)
				close(m.closing)
				require.NoError(t, <-done)
			})
		})
	}
}
