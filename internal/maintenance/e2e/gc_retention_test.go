package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Random appends, limits, holds, trims and restarts. After each cycle, which also compacts,
// the log begins exactly where a list of its batches says.
func TestTrimPointsEqualAModel(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Pick[uint64](1, 20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { runModel(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runModel(t *testing.T, rnd *rand.Rand) {
	w, ctx := newRetentionWorld(t, manual), t.Context()
	config := wpd.LogConfig{RetentionBytes: 5000}
	log := create(t, w.Client(), "a", config)
	var batches []stored
	first, tail, hold, expiries := wpd.LSN(1), wpd.LSN(1), wpd.LSN(0), 0
	for range 60 {
		for range rnd.IntN(6) {
			b := w.batchAt(log, write(t, log, 1+rnd.IntN(4), rnd.IntN(400)).From)
			batches, tail = append(batches, b), b.to
			time.Sleep(time.Duration(rnd.IntN(4)) * 250 * time.Millisecond)
		}
		switch somewhere := first + wpd.LSN(rnd.IntN(int(tail-first)+1)); rnd.IntN(14) {
		case 0, 1:
			config.RetentionAge = time.Duration(rnd.IntN(4)) * 2 * time.Second
			config.RetentionBytes = []uint64{0, 1, 3000, 9000}[rnd.IntN(4)]
			require.NoError(t, log.Configure(ctx, func(c *wpd.LogConfig) { *c = config }))
		case 2:
			_, err := log.Hold(ctx, "h", somewhere)
			require.NoError(t, err)
			hold = somewhere
		case 3, 4, 5:
			if hold != 0 {
				require.NoError(t, log.Release(ctx, "h"))
			}
			hold = 0
		case 6:
			if hold == 0 {
				require.NoError(t, log.Trim(ctx, somewhere))
				first = somewhere
			}
		case 7:
			w.restart()
			log = w.log("a")
		}

		want, newer := first, uint64(0)
		for _, b := range slices.Backward(batches) {
			if config.RetentionAge > 0 && time.Now().Truncate(time.Microsecond).Sub(b.time) > config.RetentionAge || config.RetentionBytes > 0 && newer >= config.RetentionBytes {
				want = max(want, b.to)
				break
			}
			newer += b.bytes
		}
		if hold != 0 {
			want = min(want, hold)
		}
		w.cycle()
		requireFirst(t, log, want)
		if want > first {
			first, expiries = want, expiries+1
		}
	}
	require.Greater(t, expiries, 10)
}

// An idle log expires whole and its space is freed, both while its node writes it and after
// a restart, when nobody does. Until something is due, the node asks the store nothing.
func TestIdleLogsExpireAndCostNothingUntilThen(t *testing.T) {
	for _, restart := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			w := newRetentionWorld(t, interval)
			aged := create(t, w.Client(), "aged", wpd.LogConfig{RetentionAge: 30 * interval})
			sized := create(t, w.Client(), "sized", wpd.LogConfig{RetentionBytes: 1500})
			held := create(t, w.Client(), "held", wpd.LogConfig{RetentionAge: time.Second})
			_, err := held.Hold(t.Context(), "h", 3)
			require.NoError(t, err)
			for range 5 {
				write(t, aged, 1, 100_000)
				write(t, sized, 2, 500)
				write(t, held, 1, 10)
			}
			if restart {
				w.restart()
				aged, sized, held = w.log("aged"), w.log("sized"), w.log("held")
			}
			time.Sleep(15 * interval)
			requests := w.requests()
			time.Sleep(14 * interval)
			require.Equal(t, requests, w.requests())
			requireFirst(t, aged, 1)
			requireFirst(t, sized, 7)
			requireFirst(t, held, 3)

			time.Sleep(12 * interval)
			info := infoOf(t, aged)
			require.Equal(t, []wpd.LSN{6, 6}, []wpd.LSN{info.First, info.Tail})
			require.Zero(t, info.Bytes)
			require.WithinDuration(t, info.Created.Add(30*interval), info.Expired, 2*interval)
			bytes := 0
			for _, key := range w.mem.Keys("") {
				body, _ := w.mem.Object(key)
				bytes += len(body)
			}
			require.Less(t, bytes, 100_000)

			requests = w.requests()
			time.Sleep(10 * interval)
			require.Equal(t, requests, w.requests())
			require.EqualValues(t, 6, write(t, aged, 1, 1).From)
		})
	}
}

// packed returns a log whose only slice, in a pack, has an entry that is 20 s old and one
// that is new. Its age limit is 10 s, and no cycle has applied that yet.
func packed(w *retentionWorld) (log *wpd.Log, pack string) {
	log = create(w.t, w.Client(), "a", wpd.LogConfig{})
	write(w.t, log, 1, 100)
	time.Sleep(20 * time.Second)
	write(w.t, log, 1, 100)
	w.cycle()
	packs := slices.DeleteFunc(w.mem.Keys("packs/"), func(key string) bool { return strings.Contains(key, "index") })
	require.Len(w.t, packs, 1)
	require.NoError(w.t, log.Configure(w.t.Context(), func(c *wpd.LogConfig) { c.RetentionAge = 10 * time.Second }))
	return log, packs[0]
}

// Retention is lengthened after a node has begun to compute a trim, and before it proposes it.
func TestLengthenedRetentionDiscardsATrimUnderWay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newRetentionWorld(t, manual)
		log, pack := packed(w)
		lengthened := errors.New("no slice was read")
		w.Faults.Hook(func(ctx context.Context, op blobtest.Op) error {
			if op.Kind == blobtest.Read && op.Key == pack && lengthened != nil {
				lengthened = log.Configure(ctx, func(c *wpd.LogConfig) { c.RetentionAge = time.Hour })
			}
			return nil
		})
		w.cycle()
		require.NoError(t, lengthened)
		requireFirst(t, log, 1)

		require.NoError(t, log.Configure(t.Context(), func(c *wpd.LogConfig) { c.RetentionAge = 10 * time.Second }))
		w.cycle()
		requireFirst(t, log, 2)
	})
}

func TestNothingExpiresBecauseOfALossOrAnError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newRetentionWorld(t, manual)
		log, pack := packed(w)
		other := create(t, w.Client(), "other", wpd.LogConfig{RetentionBytes: 1})
		write(t, other, 1, 1)
		write(t, other, 1, 1)

		fault := w.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: pack, Before: blobtest.ErrFault})
		_, err := w.Client().RunGC(t.Context())
		require.ErrorContains(t, err, `logs that could not be examined: 1, among them log "a"`)
		fault.Remove()
		requireFirst(t, log, 1)
		requireFirst(t, other, 2)

		body, _ := w.mem.Object(pack)
		require.True(t, w.mem.Lose(pack))
		w.cycle()
		requireFirst(t, log, 1)
		first, err := log.TrimBefore(t.Context(), time.Now().Add(-10*time.Second))
		require.NoError(t, err)
		require.EqualValues(t, 1, first)

		w.mem.Put(pack, body)
		first, err = log.TrimBefore(t.Context(), time.Now().Add(-10*time.Second))
		require.NoError(t, err)
		require.EqualValues(t, 2, first)
	})
}

// The trim point lies in a slice that is lost. The entries behind it must not go instead.
func TestALostSliceCostsNoOtherEntries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newRetentionWorld(t, manual)
		log, pack := packed(w)
		batch := w.batchAt(log, 1).bytes
		require.NoError(t, log.Configure(t.Context(), func(c *wpd.LogConfig) { *c = wpd.LogConfig{RetentionBytes: 3 * batch} }))
		w.cycle()
		require.True(t, w.mem.Lose(pack))
		write(t, log, 1, 100)
		write(t, log, 1, 100)
		w.cycle()
		requireFirst(t, log, 1)
		write(t, log, 1, 100)
		w.cycle()
		requireFirst(t, log, 3)
	})
}

// The full run has more logs than one command may trim.
func TestManyLogs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		world := testcluster.World{Raw: blobtest.NewMem(), Config: node.Config{GC: node.GCConfig{Interval: manual}}}
		p, err := world.Start(t.Context())
		require.NoError(t, err)
		defer func() { require.NoError(t, p.Stop()) }()
		logs := testenv.Pick(100, 10_000)
		for i := range logs {
			write(t, create(t, p.Client(), fmt.Sprint(i), wpd.LogConfig{RetentionAge: interval}), 1, 1)
		}
		for _, first := range []wpd.LSN{1, 2} {
			_, err = p.Client().RunGC(t.Context())
			require.NoError(t, err)
			n := 0
			for info, err := range p.Client().Logs(t.Context(), "") {
				require.NoError(t, err)
				require.Equal(t, first, info.First, info.Name)
				n++
			}
			require.Equal(t, logs, n)
			time.Sleep(2 * interval)
		}
	})
}

// Every node takes every call, and the background trims logs wherever they are written.
func TestRetentionInACluster(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithConfig(func(_ int, c *node.Config) { c.GC.Interval = interval / 2 }))
		ctx := t.Context()
		var logs []*wpd.Log
		for i := range 3 {
			name := fmt.Sprint("log", i)
			log := create(t, c.Dial(fmt.Sprint("client", i), (i+1)%3), name, wpd.LogConfig{RetentionAge: interval})
			h, err := log.Hold(ctx, "audit", 0)
			require.NoError(t, err)
			require.Equal(t, wpd.Hold{Name: "audit", From: 1}, h)
			write(t, log, 5, 10)
			_, err = c.Node(i).Node().MoveLog(ctx, name, c.Node(i).Name)
			require.NoError(t, err)
			write(t, log, 5, 10)
			require.Equal(t, i, c.Writer(name))
			h, err = log.Hold(ctx, "audit", 4)
			require.NoError(t, err)

			held := &wpd.HeldError{Log: name, Hold: h}
			_, err = log.TrimBefore(ctx, time.Now().Add(time.Second))
			require.Equal(t, held, err)
			require.Equal(t, held, log.Trim(ctx, 5))
			require.Equal(t, held, c.Node((i+2)%3).Client().Delete(ctx, name))
			require.ErrorIs(t, log.Release(ctx, "other"), wpd.ErrNotFound)
			require.ErrorIs(t, log.Configure(ctx, func(c *wpd.LogConfig) { c.RetentionAge = -1 }), wpd.ErrInvalid)
			logs = append(logs, log)
		}
		time.Sleep(2 * interval)
		wrong := (c.Leader() + 1) % 3
		c.Node(wrong).Clock.Step(time.Hour)
		for _, log := range logs {
			require.Equal(t, []wpd.Hold{{Name: "audit", From: 4}}, infoOf(t, log).Holds)
			requireFirst(t, log, 4)
			_, err := log.Hold(ctx, "late", 3)
			require.Equal(t, &wpd.TrimmedError{LSN: 3, First: 4}, err)
			require.NoError(t, log.Release(ctx, "audit"))
		}

		time.Sleep(interval)
		require.Equal(t, wrong, c.Writer(logs[wrong].Name()))
		for i, log := range logs {
			if i == wrong {
				requireFirst(t, log, 4)
			} else {
				requireFirst(t, log, 11)
			}
		}
		_, err := c.Node(wrong).Client().RunGC(ctx)
		require.ErrorContains(t, err, "trims nothing by age while its clock is")
		_, err = c.Node(c.Leader()).Client().RunGC(ctx)
		require.NoError(t, err)
		requireFirst(t, logs[wrong], 11)
	})
}
