package faults

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster"
)

// follower reads a log without asking its writer: what it is told may be old, and
// says how old.
type follower struct {
	*history
	log *wpd.Log
	// picky followers say how old an answer may be. Their clients leave a node
	// that can't give such a one; the others stay, however little it knows.
	picky bool
	rnd   *rand.Rand
	told  []answer
}

// answer is what a follower was told: that some time before the answer, at most,
// the log ended at tail.
type answer struct {
	asked int64 // when, by the clock of the history
	tail  wpd.LSN
	age   time.Duration
}

// follow adds a follower to a history.
func (h *history) follow(ctx context.Context, via *wpd.Client) error {
	log, err := testcluster.OpenLog(ctx, via, h.name)
	k := len(h.readers)
	h.readers = append(h.readers, &follower{history: h, log: log, picky: k >= 3, rnd: rand.New(rand.NewPCG(h.seed, uint64(100+k)))})
	return err
}

// play asks until ctx ends.
func (f *follower) play(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := f.ask(ctx); err != nil && ctx.Err() == nil {
			return err
		}
		time.Sleep(time.Duration(f.rnd.Int64N(int64(50 * time.Millisecond))))
	}
	return nil
}

func (f *follower) ask(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, patient)
	defer cancel()
	a := answer{asked: f.now()}
	if f.picky {
		a.age = 1 + time.Duration(f.rnd.Int64N(int64(patient)))
		a.tail, err = f.log.Tail(ctx, wpd.MaxLag(a.age))
	} else {
		a.tail, a.age, err = f.read(ctx)
	}
	if err == nil && a.tail != 0 {
		f.told = append(f.told, a)
	}
	return unlessWeather(err)
}

// read reads the last entry. The tail is 0 if there is none.
func (f *follower) read(ctx context.Context) (wpd.LSN, time.Duration, error) {
	r, err := f.log.Reader(ctx, wpd.Last(1), wpd.AllowStale())
	if err != nil {
		return 0, 0, err
	}
	defer r.Close() //nolint:errcheck // it was only read
	if _, err = r.Next(ctx); errors.Is(err, io.EOF) {
		return 0, 0, nil
	}
	tail, age := r.Tail()
	return tail, age, err
}

// tailAt is the least that the tail can have been at some time: behind all that
// was acknowledged before.
func tailAt(acked []operation, at int64) wpd.LSN {
	tail := wpd.LSN(1)
	for _, o := range acked {
		if o.ret >= at {
			break
		}
		tail = max(tail, o.end())
	}
	return tail
}

// TestStaleness: what followers are told hides nothing that was acknowledged
// longer ago than it says, or than the caller has allowed, and shows nothing that
// is not there at last.
func TestStaleness(t *testing.T) {
	told, behind := 0, make(map[bool]int)
	// How often a fault leaves a follower behind depends on the scheduler, so one run may show too little.
	for seed := fixedSeed(); seed < fixedSeed()+5 && behind[false] <= 10; seed++ {
		hs := live(t, seed, testenv.Pick(2, 4), 6)
		for _, h := range hs.all {
			acked := h.acked()
			for _, f := range h.readers {
				for _, a := range f.told {
					told++
					if a.tail < tailAt(acked, a.asked) {
						behind[f.picky]++
					}
					if least := tailAt(acked, a.asked-int64(a.age)); a.tail < least || int(a.tail) > len(h.contents())+1 {
						t.Errorf("seed %d, %s: a follower asked after %v was told that at most %v before the tail was %d; it was at least %d then, and is %d at last",
							seed, h.name, time.Duration(a.asked-h.ops[0].call), a.age, a.tail, least, len(h.contents())+1)
					}
				}
			}
		}
		t.Logf("%d answers, behind: %v; %v", told, behind, hs.faults)
	}
	require.Greater(t, told, 1000)
	require.Greater(t, behind[false], 10, "followers were hardly ever behind: nothing is shown")
}
