package offline

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
)

func TestReadLeavesOutOpenTransactionsUnlessCommitted(t *testing.T) {
	w := newWorld(t)
	l := w.create()
	w.append(l, "a b c d - a+ b! c")
	w.requireReads("a . . . - . . .", l)

	run, log := w.open(l)
	require.Len(t, log.Unmarked(), 2)
	log.Commit(log.Unmarked()[0])
	got, err := w.read(run, log)
	require.NoError(t, err)
	require.Equal(t, "a . c . - . . c", got)
}

func TestForkIsReadWithTheKeyAndMarkersOfItsSource(t *testing.T) {
	w := newWorld(t)
	source := w.createEncrypted()
	w.append(source, "- a b c a+ b! c+")
	fork := w.fork(source, 7)
	w.append(fork, "-")
	w.apply(fsm.NewTrim(fork.id, 2, fork.tail))
	w.requireReads("a . . . . -", fork)

	run, log := w.open(fork)
	require.NoError(t, run.CheckKeys(t.Context(), []*RunLog{log}))
	require.NoError(t, w.keys.Destroy(t.Context(), keys.ID(log.Shared()[0].Key)))
	require.ErrorIs(t, run.CheckKeys(t.Context(), []*RunLog{log}), keys.ErrMissing)
	_, err := w.read(run, log)
	require.ErrorIs(t, err, keys.ErrMissing, "a missing key is no loss")
}

func TestLostMarkerLosesTheEntriesThatNeedIt(t *testing.T) {
	w := newWorld(t)
	source := w.create()
	w.append(source, "a - a+ -")
	fork := w.fork(source, 5)
	require.True(t, w.mem.Lose(source.objects[3]))
	w.requireReads("a - ? -", source) // its state knows the outcome
	w.requireReads("? - ? -", fork)
}

func TestMissingObjectOfARunThatIsGoneIsNoLoss(t *testing.T) {
	w := newWorld(t)
	l := w.create()
	w.append(l, "- -")
	run, log := w.open(l)
	require.True(t, w.mem.Lose(l.objects[2]))
	w.check = errors.New("the run has left the copy")
	got, err := w.read(run, log)
	require.ErrorIs(t, err, w.check)
	require.Equal(t, "-", got)
}

func TestEntriesGoOnBehindALoss(t *testing.T) {
	w := newWorld(t)
	l := w.create()
	w.append(l, "- - - - -")
	require.True(t, w.mem.Lose(l.objects[3]))
	run, _ := w.open(l)
	var lsns []fragment.LSN
	for e, err := range run.Entries(t.Context(), l.id, 2, 5) {
		require.Equal(t, e.LSN == 0, err != nil)
		lsns = append(lsns, e.LSN)
	}
	require.Equal(t, []fragment.LSN{2, 0, 4}, lsns)
}

func TestSlicesShareARequestAcrossSmallGaps(t *testing.T) {
	at := func(offset uint32) *piece {
		return &piece{SliceRead: segment.SliceRead{Row: fragment.Row{Offset: offset, Length: 100}}}
	}
	pieces := []*piece{at(0), at(100), at(220), at(1000), at(1100)}
	require.Equal(t, [][]*piece{pieces[:3], pieces[3:]}, splitAtGaps(pieces))
}

func TestLossBeyondAForkPointHidesNoMarker(t *testing.T) {
	w := newWorld(t)
	source := w.create()
	w.append(source, "a -")
	fork := w.fork(source, 3) // it aborts a
	w.append(fork, "- -")
	second := w.fork(fork, 5)
	require.True(t, w.mem.Lose(fork.objects[3]))
	w.requireReads(". - ? -", second)
}

func TestOnlyAnAuthenticBatchIsSkippedOrDecides(t *testing.T) {
	w := newWorld(t)
	source := w.createEncrypted()
	w.append(source, "a")
	encrypter := source.encrypter
	source.encrypter = nil
	w.append(source, "a+")
	source.encrypter = encrypter
	w.append(source, "-")
	fork := w.fork(source, 4)

	w.requireReads("a ? -", source)
	w.requireReads("? ? -", fork)
}
