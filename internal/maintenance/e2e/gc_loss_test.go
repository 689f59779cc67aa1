package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
)

const lossCycle = 10 * time.Second

// lossWorld is a node in fake time whose timers run on after its bucket has lost objects.
type lossWorld struct {
	*testing.T
	mem  *blobtest.Mem
	cfg  node.Config
	node *node.Node
	gone map[string][]byte
}

func inLossWorld(t *testing.T, interval time.Duration, script func(w *lossWorld)) {
	bubble.Test(t, func(t *testing.T) {
		w := &lossWorld{T: t, mem: blobtest.NewMem(), gone: make(map[string][]byte)}
		w.cfg = node.Config{Store: blobstore.New(w.mem, blobstore.Options{}), DataDir: t.TempDir(), NoSync: true}
		w.cfg.GC.Interval = interval
		w.cfg.Log.ScrubBytesPerSec = -1
		w.start()
		defer func() { require.NoError(t, w.node.Close()) }()
		script(w)
	})
}

func (w *lossWorld) start() {
	var err error
	w.node, err = node.Open(w.Context(), w.cfg)
	require.NoError(w, err)
}

// restart seals the chain, and empties the caches.
func (w *lossWorld) restart() {
	require.NoError(w, w.node.Close())
	w.start()
}

func (w *lossWorld) log(name string) *wpd.Log {
	log, err := w.node.Client().Log(w.Context(), name)
	require.NoError(w, err)
	return log
}

func (w *lossWorld) create(name string, c wpd.LogConfig) { create(w.T, w.node.Client(), name, c) }

// put appends words such as "key=value", each in a fragment of its own, and returns those fragments.
func (w *lossWorld) put(log, words string) (keys []string) {
	writer, err := w.log(log).Writer(w.Context())
	require.NoError(w, err)
	for word := range strings.FieldsSeq(words) {
		key, _, _ := strings.Cut(word, "=")
		_, err := writer.AppendAsync(w.Context(), wpd.Keyed([]byte(key), []byte(word))).Wait(w.Context())
		require.NoError(w, err)
		keys = append(keys, w.newestFragment())
	}
	require.NoError(w, writer.Close())
	return keys
}

func (w *lossWorld) newestFragment() string {
	all := w.mem.Keys(fragment.ChainsPrefix())
	return all[len(all)-1]
}

// holding returns the fragments and packs that have a text.
func (w *lossWorld) holding(text string) (keys []string) {
	for _, key := range append(w.mem.Keys(fragment.ChainsPrefix()), w.mem.Keys(fragment.PacksPrefix())...) {
		if b, _ := w.mem.Object(key); bytes.Contains(b, []byte(text)) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (w *lossWorld) lose(keys ...string) {
	require.NotEmpty(w, keys)
	for _, key := range keys {
		w.gone[key], _ = w.mem.Object(key)
		require.True(w, w.mem.Lose(key))
	}
}

// endLoss puts the lost objects back, or accepts their loss.
func (w *lossWorld) endLoss(accept bool) {
	for key, b := range w.gone {
		if !accept {
			w.mem.Put(key, b)
			continue
		}
		e, err := fragment.ParseEpoch(strings.Split(key, "/")[1])
		require.NoError(w, err)
		_, err = node.AcceptLoss(w.Context(), w.node, &adminv1.AcceptLossRequest{ChainEpoch: uint64(e)})
		require.NoError(w, err)
	}
	clear(w.gone)
}

func (w *lossWorld) gc() error {
	_, err := w.node.Client().Service().RunGC(w.Context(), logservice.EmptyingCycle)
	return err
}

// requireRepaired checks that a cycle succeeds, and that a verification finds no problem.
func (w *lossWorld) requireRepaired() {
	w.Helper()
	require.NoError(w, w.gc())
	report, err := offline.Verify(w.Context(), w.cfg.Store, offline.VerifyOptions{})
	require.NoError(w, err)
	require.Empty(w, report.Problems)
}

// acceptedNotes returns the entries that a verification names as accepted losses.
func (w *lossWorld) acceptedNotes() (all []string) {
	report, err := offline.Verify(w.Context(), w.cfg.Store, offline.VerifyOptions{})
	require.NoError(w, err)
	for _, n := range report.Notes {
		if n.Kind == offline.NoteAccepted && n.From != 0 {
			all = append(all, fmt.Sprintf("%s [%d, %d)", n.Name, n.From, n.To))
		}
	}
	return all
}

// words returns the entries of a log, with "lost" for each loss.
func (w *lossWorld) words(log string) string {
	var all []string
	for e, err := range w.log(log).Read(w.Context(), wpd.Earliest, wpd.Linearizable()) {
		if _, lost := errors.AsType[*wpd.DataLossError](err); lost {
			all = append(all, "lost")
			continue
		}
		require.NoError(w, err)
		all = append(all, string(e.Data))
	}
	return strings.Join(all, " ")
}

func eachEndOfALoss(t *testing.T, interval time.Duration, script func(w *lossWorld, accept bool)) {
	for name, accept := range map[string]bool{"put back": false, "accepted": true} {
		t.Run(name, func(t *testing.T) { inLossWorld(t, interval, func(w *lossWorld) { script(w, accept) }) })
	}
}

var byKey = wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true, DirtyRatio: 0.01}}

func TestOriginalsOutliveALostBase(t *testing.T) {
	eachEndOfALoss(t, lossCycle, func(w *lossWorld, accept bool) {
		w.create("other", wpd.LogConfig{})
		w.put("other", "x=other-chain")
		w.restart()
		w.create("table", byKey)
		w.put("table", "a=replaced a=survivor b=last")
		w.restart()
		require.Eventually(w, func() bool { return infoOf(w.T, w.log("table")).Cleaning.To > 0 }, time.Hour, time.Second)
		copies := w.holding("a=survivor")
		var base []string
		for _, key := range copies {
			if b, _ := w.mem.Object(key); !bytes.Contains(b, []byte("a=replaced")) {
				base = append(base, key)
			}
		}
		w.lose(base...)
		require.NoError(w, w.log("other").Trim(w.Context(), 2))

		for range 2 {
			time.Sleep(10 * lossCycle)
			status, err := w.node.Client().GCStatus(w.Context())
			require.NoError(w, err)
			require.Regexp(w, `data loss: the garbage of chain .* log "table".*wpd verify`, fmt.Sprint(status.Nodes))
			require.ErrorContains(w, w.gc(), "wpd verify")
			require.NotEmpty(w, w.holding("a=survivor"))
			w.restart()
		}
		require.Empty(w, w.holding("x=other-chain"))

		if accept { // while all originals are there, only a recovery ends the loss
			require.True(w, w.mem.Lose(w.holding("b=last")[0]))
		}
		w.endLoss(accept)
		w.requireRepaired()
		require.Empty(w, w.holding("a=replaced"))
		w.put("table", "c=1 c=2")
		w.requireRepaired()
		if accept {
			require.Equal(w, "c=2", w.words("table"))
			require.Equal(w, []wpd.LostRange{{From: 1, To: 4}}, infoOf(w.T, w.log("table")).AcceptedLosses)
		} else {
			require.Equal(w, "a=survivor b=last c=2", w.words("table"))
		}
	})
}

func TestCleaningWaitsAtALoss(t *testing.T) {
	for i, want := range []string{"a=2 b=2", "a=2 b=2", "a=1 b=2", "b=1 a=2 lost"} {
		t.Run(fmt.Sprint("LSN ", i+1), func(t *testing.T) {
			eachEndOfALoss(t, -1, func(w *lossWorld, accept bool) {
				w.create("table", byKey)
				fragments := w.put("table", "a=1 b=1 a=2 b=2")
				w.restart()
				w.lose(fragments[i])
				require.ErrorContains(w, w.gc(), "wpd verify")
				require.Zero(w, infoOf(w.T, w.log("table")).Cleaning.To)

				w.endLoss(accept)
				w.requireRepaired()
				if !accept {
					require.Equal(w, "a=2 b=2", w.words("table"))
					return
				}
				require.Equal(w, want, w.words("table"))
				for _, more := range []string{"c=1", "c=2"} {
					w.put("table", more)
					w.requireRepaired()
					w.restart()
				}
				require.Equal(w, strings.TrimSuffix(want, " lost")+" c=2", w.words("table"))
				lsn := wpd.LSN(i + 1)
				require.Equal(w, []wpd.LostRange{{From: lsn, To: lsn + 1}}, infoOf(w.T, w.log("table")).AcceptedLosses)
				require.Equal(w, []string{fmt.Sprintf("table [%d, %d)", lsn, lsn+1)}, w.acceptedNotes())
			})
		})
	}
}

// The last fragment of a chain is damaged before its seal, so the log skips more LSNs than any memory has bits.
func TestCleaningGoesPastSkippedLSNs(t *testing.T) {
	inLossWorld(t, -1, func(w *lossWorld) {
		w.create("table", byKey)
		fragments := w.put("table", "a=1 a=2 b=1")
		crashed := w.mem.Clone()
		require.NoError(w, w.node.Close())
		w.mem = crashed
		w.mem.Put(fragments[2], []byte("damaged"))
		w.gone[fragments[2]] = nil
		w.cfg.Store = blobstore.New(w.mem, blobstore.Options{})
		w.cfg.DataDir = w.TempDir()
		r, err := node.OpenRecovery(w.Context(), node.RecoverConfig{Store: w.cfg.Store, DataDir: w.cfg.DataDir})
		require.NoError(w, err)
		_, err = r.Run(w.Context())
		require.NoError(w, errors.Join(err, r.Close()))
		w.start()

		info := infoOf(w.T, w.log("table"))
		require.Greater(w, info.Tail, wpd.LSN(1<<32))
		require.NoError(w, w.log("table").Configure(w.Context(), func(c *wpd.LogConfig) { c.Compaction = byKey.Compaction }))
		for _, h := range info.Holds {
			require.NoError(w, w.log("table").Release(w.Context(), h.Name))
		}
		require.ErrorContains(w, w.gc(), "wpd verify")
		w.endLoss(true)
		w.requireRepaired() // while the log ends with its loss
		w.put("table", "c=1 c=2")
		w.requireRepaired()
		require.Equal(w, "a=2 c=2", w.words("table"))
	})
}

func TestLogGoesOnPastAnAcceptedLoss(t *testing.T) {
	inLossWorld(t, -1, func(w *lossWorld) {
		w.create("aged", wpd.LogConfig{RetentionAge: time.Hour})
		w.create("plain", wpd.LogConfig{})
		aged, plain := w.put("aged", "a b c"), w.put("plain", "a b c")
		w.restart()
		w.lose(aged[1], plain[2])
		w.endLoss(true)
		w.put("plain", "d")
		_, err := w.log("plain").Fork(w.Context(), "fork", wpd.ForkOptions{})
		require.NoError(w, err)
		require.NoError(w, w.log("plain").Trim(w.Context(), 5))
		time.Sleep(2 * time.Hour)
		w.requireRepaired()
		require.Empty(w, w.words("aged"))
		require.Equal(w, "a b lost d", w.words("fork"))
		require.Equal(w, []wpd.LostRange{{From: 3, To: 4}}, infoOf(w.T, w.log("fork")).AcceptedLosses)
		require.Empty(w, infoOf(w.T, w.log("plain")).AcceptedLosses)
	})
}

func TestCursorsWaitAtALoss(t *testing.T) {
	eachEndOfALoss(t, lossCycle, func(w *lossWorld, accept bool) {
		w.create("orders", wpd.LogConfig{})
		w.put("orders", "a b c")
		for _, lsn := range []wpd.LSN{2, 3} {
			_, err := w.log("orders").SetCursor(w.Context(), "billing", wpd.From(lsn))
			require.NoError(w, err)
		}
		w.lose(w.newestFragment())
		w.restart()
		time.Sleep(10 * lossCycle)
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		_, err := w.log("orders").SetCursor(ctx, "another", wpd.From(1))
		require.ErrorContains(w, err, "wpd verify")

		w.endLoss(accept)
		cursor, err := w.log("orders").Cursor(w.Context(), "billing")
		require.NoError(w, err)
		require.Equal(w, map[bool]wpd.LSN{false: 3, true: 2}[accept], cursor.Next)
		_, err = w.log("orders").SetCursor(w.Context(), "billing", wpd.From(4))
		require.NoError(w, err)
		w.requireRepaired()
	})
}

func TestTransactionsWaitAtALoss(t *testing.T) {
	eachEndOfALoss(t, lossCycle, func(w *lossWorld, accept bool) {
		w.create("a", wpd.LogConfig{})
		w.create("b", wpd.LogConfig{})
		both := func(sequence uint64) error {
			ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
			defer cancel()
			entries := []wpd.Entry{{Data: fmt.Append(nil, sequence)}}
			parts := []wpd.Part{{Log: w.log("a"), Entries: entries}, {Log: w.log("b"), Entries: entries}}
			_, err := w.node.Client().AppendAtomic(ctx, wpd.Atomic{ID: "the-transactional-id", Sequence: sequence, Parts: parts})
			return err
		}
		require.NoError(w, both(1))
		time.Sleep(time.Second)
		rows := w.holding("the-transactional-id")
		w.lose(rows[len(rows)-1]) // the decision
		w.restart()
		time.Sleep(3 * lossCycle)
		require.ErrorContains(w, both(2), "wpd verify")

		w.endLoss(accept)
		require.NoError(w, both(2))
		require.Equal(w, "1 2", w.words("a"))
		require.Equal(w, "1 2", w.words("b"))
		w.requireRepaired()
	})
}
