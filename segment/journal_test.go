package segment

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// handJournal keeps every record, and commits when the test says so.
type handJournal struct {
	commit func(record uint64)

	mu      sync.Mutex
	records []journal.Record
}

func (j *handJournal) start(commit func(uint64)) Journal {
	j.commit = commit
	return j
}

func (j *handJournal) Append(n uint64, head, body []byte) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.records = append(j.records, journal.Record{Seq: uint64(len(j.records) + 1), Fragment: n, Head: head, Body: body})
}

func (j *handJournal) Uploaded(uint64) {}
func (j *handJournal) Close()          {}

func (j *handJournal) last() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return uint64(len(j.records))
}

// tail is that of a member that has the records up to a number.
func (j *handJournal) tail(last uint64, intact bool) *Tail {
	j.mu.Lock()
	defer j.mu.Unlock()
	return TailOf(journal.Held{Intact: intact, Last: last, Records: slices.Clone(j.records[:last])})
}

func TestJournalCommitComesBeforeAckAndUpload(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, j, lease := newStore(), &handJournal{}, true
		w := create(t, s, Options{Journal: j.start, Lease: func() bool { return lease }})
		a := newAppender(t, w)
		first, n := a.add(1, 10)
		retry := newAck(t)
		settled, err := w.AfterCommit(n, retry)
		require.NoError(t, err)
		require.False(t, settled)
		time.Sleep(time.Minute)
		require.False(t, first.settled() || retry.settled())
		_, uploaded := s.mem.Object(chainKey(n))
		require.False(t, uploaded, "its record is not committed")

		j.commit(j.last())
		require.NoError(t, first.wait())
		require.NoError(t, retry.wait())
		synctest.Wait()
		require.Equal(t, n, w.Durable())
		require.EqualValues(t, fragment.OpeningJournal, whole(t, s, 0).Directory.Opening.Type)

		lease = false
		sent := j.last()
		second, _ := a.add(1, 10)
		require.Equal(t, sent, j.last(), "no record leaves without the lease")
		lease = true
		w.Wake()
		require.Equal(t, sent+1, j.last())

		w.SealedAt(n + 5)
		j.commit(j.last())
		require.ErrorIs(t, second.wait(), ErrSealed, "a seal does not say which records it counted")
		require.NoError(t, w.Close(t.Context()))
		requireRoom(t, w)
	})
}

// Execution 14: sealers with different tails race each other and the old writer's uploads. In
// some rounds one or both have too few journals, and the loss is accepted.
func TestJournalSealersRace(t *testing.T) {
	rnd, _ := newRand(t)
	seen := map[string]int{}
	for range testenv.Pick(300, 5000) {
		seed := rnd.Uint64()
		bubble.Test(t, func(t *testing.T) { raceSealers(t, rand.New(rand.NewPCG(seed, 2)), seen) })
	}
	for _, what := range []string{"final", "complete", "writer's behind a recovered one", "gap"} {
		require.Positive(t, seen[what], what)
	}
}

func raceSealers(t *testing.T, rnd *rand.Rand, seen map[string]int) {
	mem, j := blobtest.NewMem(), &handJournal{}
	var mu sync.Mutex
	pause := func(most time.Duration) time.Duration {
		mu.Lock()
		defer mu.Unlock()
		return time.Duration(rnd.Int64N(int64(most)))
	}
	slow := func(most time.Duration) *store {
		s := onMem(mem)
		s.Hook(func(_ context.Context, op blobtest.Op) error {
			if op.Kind == blobtest.Create {
				time.Sleep(pause(most))
			}
			return nil
		})
		return s
	}
	w := create(t, slow(40*time.Millisecond), Options{Journal: j.start, FragmentBytes: 1500, FlushInterval: time.Hour})
	a := newAppender(t, w)
	stays := []Stay{{Log: 1, Attachment: 1, First: 1}, {Log: 2, Attachment: 2, First: 1}}
	for _, k := range stays {
		_, err := w.Note(&fragment.Attached{Log: k.Log, Attachment: k.Attachment, First: 1}, fragment.LogState{Log: k.Log, Attachment: k.Attachment, End: 1})
		require.NoError(t, err)
	}
	acks := map[fragment.LogID][]*ack{}
	for range 1 + pause(25) {
		log := fragment.LogID(1 + pause(2))
		x, _ := a.add(log, 200)
		acks[log] = append(acks[log], x)
	}
	upTo := func(from uint64) uint64 { return from + uint64(pause(time.Duration(j.last()-from+1))) }
	committed := upTo(0)
	tails := []*Tail{j.tail(upTo(committed), true), j.tail(upTo(committed), true)}
	lossy := pause(2) == 0
	if lossy {
		tails[1] = j.tail(upTo(0), false)
		if pause(2) == 0 {
			tails[0] = j.tail(upTo(0), false)
		}
	}
	j.commit(committed)

	results, errs := make([]Sealed, len(tails)), make([]error, len(tails))
	var wg sync.WaitGroup
	for i, tail := range tails {
		wg.Go(func() {
			sealer := testSealer
			sealer.Nonce[1] = byte(i)
			results[i], errs[i] = Seal(t.Context(), slow(20*time.Millisecond), SealRequest{Chain: testChain, Sealer: sealer, Attached: stays, Tail: tail})
		})
	}
	wg.Wait()
	time.Sleep(time.Second) // the writer's last creates land
	w.Stop()
	require.NoError(t, w.Close(t.Context()))
	require.Equal(t, []error{nil, nil}, errs)
	require.Equal(t, results[0].At, results[1].At)
	require.Equal(t, results[0].Index, results[1].Index)

	stored, gap, recovered := map[fragment.LogID][]fragment.Batch{}, false, false
	for n := uint64(1); n < results[0].At; n++ {
		f := whole(t, onMem(mem), n)
		switch r := f.Directory.Recovered; {
		case f.Head.Kind == fragment.KindGap:
			require.True(t, lossy)
			gap = true
			seen["gap"]++
		case r != nil && r.Final:
			require.True(t, results[0].At == n+1 || whole(t, onMem(mem), n+1).Head.Kind == fragment.KindGap, "a fragment follows a final one")
			seen["final"]++
		case r != nil:
			recovered = true
			seen["complete"]++
		case recovered:
			seen["writer's behind a recovered one"]++
		}
		for i, s := range f.Directory.Slices {
			stored[s.Log] = append(stored[s.Log], f.Batches[i]...)
		}
	}
	for log, all := range acks {
		state, _ := results[0].Content.State(log)
		for i, b := range stored[log] {
			require.Equal(t, a.sent[log][b.From()-1].Bytes(), b.Bytes())
			require.True(t, gap || b.From() == fragment.LSN(i+1), "LSN %d is missing", i+1)
		}
		for i, x := range all {
			if x.wait() == nil {
				require.Greater(t, state.End, fragment.LSN(i+1), "an acknowledged LSN would be used again")
				require.True(t, gap || i < len(stored[log]), "an acknowledged entry is missing")
				require.True(t, indexed(results[0].Content, log, fragment.LSN(i+1)), "an acknowledged entry is neither stored nor reported as lost")
			}
		}
	}
}

// indexed reports whether a row, lost or not, has an LSN.
func indexed(x *fragment.Index, log fragment.LogID, lsn fragment.LSN) bool {
	return slices.ContainsFunc(x.Logs, func(l fragment.IndexLog) bool {
		return l.Log == log && slices.ContainsFunc(l.Rows, func(r fragment.Row) bool { return r.First <= lsn && lsn < r.End() })
	})
}

// The only journal that is left has three of four entries. Its sealer stops at each of its
// creates in turn, and another sealer finishes.
func TestJournalLossKeepsWhatIsLeft(t *testing.T) {
	var records []journal.Record
	for lsn := range fragment.LSN(4) {
		records = append(records, journal.Record{Fragment: 1, Head: batchRecordHead(1), Body: makeBatch(1, 1, uint64(lsn+1), lsn+1, 1, 10).Bytes()})
	}
	short, intact := TailOf(journal.Held{Records: records[:3]}), TailOf(journal.Held{Intact: true, Records: records})
	for _, window := range []uint64{1, 2, 8} {
		for creates := range 4 {
			for _, second := range []*Tail{short, intact} {
				mem := blobtest.NewMem()
				r := SealRequest{Chain: testChain, Sealer: testSealer, Attached: []Stay{{Log: 1, Attachment: 1, First: 1}}, Tail: short}
				r.Chain.Window = window
				stopping, left := onMem(mem), creates
				ctx, stop := context.WithCancel(t.Context())
				stopping.Hook(func(_ context.Context, op blobtest.Op) error {
					if op.Kind == blobtest.Create {
						if left--; left < 0 {
							stop()
							return ctx.Err()
						}
					}
					return nil
				})
				_, err := Seal(ctx, stopping, r)
				require.ErrorIs(t, err, context.Canceled)
				stop()

				r.Tail = second
				sealed, err := Seal(t.Context(), onMem(mem), r)
				require.NoError(t, err)
				kept, end := fragment.LSN(3), fragment.LSN(4+lostUnknown)
				if second == intact && creates < 3 {
					kept, end = 4, end+1
				}
				if second == intact && creates == 0 {
					end = 5
				}
				first := sealed.Content.Logs[0].Rows[0]
				state, _ := sealed.Content.State(1)
				require.Equal(t, []any{false, kept + 1, end}, []any{first.Lost, first.End(), state.End}, "window %d, after %d creates", window, creates)
			}
		}
	}
}

func TestJournalWithABadRecordIsNotSealed(t *testing.T) {
	batch := makeBatch(1, 1, 1, 1, 1, 10).Bytes()
	for name, r := range map[string]journal.Record{
		"unknown kind":  {Head: []byte{9, 9}},
		"no log":        {Head: []byte{recordBatch, 0x80}},
		"short batch":   {Head: batchRecordHead(1), Body: batch[:len(batch)-1]},
		"another log's": {Head: batchRecordHead(2), Body: batch},
		"short note":    {Head: []byte{recordNote, 1}},
	} {
		r.Fragment = 1
		s := newStore()
		_, err := Seal(t.Context(), s, SealRequest{Chain: testChain, Sealer: testSealer, Tail: TailOf(journal.Held{Intact: true, Records: []journal.Record{r}})})
		require.ErrorContains(t, err, "journal record 1 of fragment 1", name)
		_, created := s.mem.Object(chainKey(1))
		require.False(t, created, name)
	}
}
