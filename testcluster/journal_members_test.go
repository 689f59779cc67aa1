package testcluster

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
)

// journalPeers returns the nodes other than the writer that keep the log's journals.
func (x *journaled) journalPeers() (peers []int) {
	x.Helper()
	members := x.chain().Journals
	for _, i := range x.Up()[1:] {
		s, err := x.Node(i).Node().Status(x.soon())
		require.NoError(x, err)
		if slices.Contains(members, s.GetIdentity()) {
			peers = append(peers, i)
		}
	}
	require.Len(x, peers, 2)
	return peers
}

// No upload makes room on a full disk, and the fragment with the waiting record is not
// uploaded before that record commits. So the chain must end.
func TestJournalFallsBackWhenPeersDisksAreFull(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(2, wpd.DurabilityJournal)
		first := x.chain().Epoch
		x.Node(1).Disk.SetFree(0)
		x.Node(2).Disk.SetFree(0)
		lsn, err := x.writer.Append(x.soon(), make([]byte, 600<<10)) // the files must grow
		require.NoError(x, err)
		require.EqualValues(x, 3, lsn)
		require.NotEqual(x, first, x.chain().Epoch)
		require.Equal(x, 3, x.inBucket())
	})
}

// A chain without appends replaces a lost member too. Otherwise disks that fail months apart
// would add up to too few journals.
func TestIdleJournalChainReplacesLostMember(t *testing.T) {
	t.Parallel()
	inJournaled(t, 5, nil, func(x *journaled) {
		x.put(2, wpd.DurabilityJournal)
		require.NoError(x, x.log.WaitUploaded(x.soon(), 2))
		time.Sleep(time.Second) // all members have every record
		first, peer := x.chain().Epoch, x.journalPeers()[0]
		x.Kill(peer)
		x.Wipe(peer)
		x.Await("the end of the chain", func() bool {
			c := x.chain()
			return c.Epoch != first || c.State == fsm.ChainSealed
		})
		x.Kill(0)
		x.Wipe(0)
		x.put(1, wpd.DurabilityJournal)
		x.requireAll(x.log, wpd.Linearizable())
	})
}
