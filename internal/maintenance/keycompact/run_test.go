package keycompact

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/base"
)

func TestLastEntryOfEachKeySurvives(t *testing.T) {
	for name, c := range map[string]struct {
		batches []string
		want    string
		removed uint64
	}{
		"within a batch":           {[]string{"a=1 b=1 a=2"}, "2:b=1 3:a=2", 1},
		"a whole batch goes":       {[]string{"a=1 b=1", "c=1", "b=2 a=2"}, "3:c=1 4:b=2 5:a=2", 2},
		"nothing is replaced":      {[]string{"a=1", "b=1"}, "1:a=1 2:b=1", 0},
		"entries without a key":    {[]string{"x x a=1", "x a=2"}, "1:x 2:x 4:x 5:a=2", 1},
		"the empty key is a key":   {[]string{"=1 x =2"}, "2:x 3:=2", 1},
		"a tombstone replaces":     {[]string{"a=1 !a b=1"}, "2:!a 3:b=1", 1},
		"a tombstone is replaced":  {[]string{"a=1 !a a=2"}, "3:a=2", 2},
		"only the later tombstone": {[]string{"!a !a b=1"}, "2:!a 3:b=1", 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, anyDirt, func(w *world) {
				for _, batch := range c.batches {
					w.append(batch)
				}
				stats := w.run(eager)
				w.requireEntries(c.want)
				require.EqualValues(w, 1, stats.Logs)
				require.Equal(w, c.removed, stats.Removed)
			})
		})
	}
}

func TestNewEntriesReplaceThoseOfTheBase(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.append("a=1 a=2 b=1 c=1")
		w.run(eager)
		w.append("b=2 d=1")
		require.EqualValues(w, 1, w.run(eager).Removed)
		w.requireEntries("2:a=2 4:c=1 5:b=2 6:d=1")
		require.Len(w, w.bases(), 1)
	})
}

func TestBaseOfSeveralBlocksAndAppends(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.appendValues("a b c d e f g h i j k l", 100<<10)
		w.run(eager)
		_, appends := w.node.find(w.log().Base.Log)
		require.Greater(w, len(appends), 1)

		w.trim(4) // the first block, and half of the second
		w.append("e=1 f=1 k=1")
		w.run(eager)
		var lsns []fragment.LSN
		for _, e := range w.entries() {
			lsns = append(lsns, e.lsn)
		}
		require.Equal(w, []fragment.LSN{4, 7, 8, 9, 10, 12, 13, 14, 15}, lsns)
	})
}

func TestBaseEndsWithACommittedEntry(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.append("a=1")
		w.appendAborted()
		w.append("b=1 a=2")
		for range 5 {
			w.appendAborted()
		}
		w.run(eager)
		w.requireEntries("3:b=1 4:a=2")
		require.EqualValues(w, 5, w.log().Base.To)
		require.Zero(w, w.run(eager).Logs, "aborted entries alone make nothing due")
	})
}

func TestTombstoneAgeCountsFromItsFirstCleaning(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.append("a=1 !a empty=")
		time.Sleep(2 * time.Hour)
		w.run(eager)
		w.requireEntries("2:!a 3:empty=")

		time.Sleep(40 * time.Minute)
		w.append("!b c=0")
		w.run(eager)
		w.append("c=1")
		w.run(eager)
		w.requireEntries("2:!a 3:empty= 4:!b 6:c=1")
		require.Zero(w, w.log().Base.Dropped)

		w.requireDueAfter(eager, 20*time.Minute)
		w.requireEntries("3:empty= 4:!b 6:c=1")
		require.EqualValues(w, 2, w.log().Base.Dropped)

		w.requireDueAfter(eager, 40*time.Minute)
		w.requireEntries("3:empty= 6:c=1")

		w.append("c=2")
		w.run(eager)
		require.EqualValues(w, 4, w.log().Base.Dropped, "readers are still warned")
	})
}

func TestLastEntryStaysEvenAsAnExpiredTombstone(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.append("!a !b")
		w.run(eager)
		w.requireDueAfter(eager, time.Hour)
		w.requireEntries("2:!b")
		require.Zero(w, w.run(eager).Logs, "it must not keep the log due")

		w.append("c=1")
		w.run(eager)
		w.requireEntries("3:c=1")
	})
}

// model is a log that is cleaned in the plainest way.
type model struct {
	entries []readEntry
	cleaned map[fragment.LSN]fragment.Micros // when a cleaning first passed an entry
}

func (m *model) clean(tombstoneAge fragment.Micros) {
	keyOf := func(e readEntry) (string, bool) {
		key, _, isValue := strings.Cut(strings.TrimPrefix(e.word, "!"), "=")
		return key, isValue || e.word[0] == '!'
	}
	last := map[string]fragment.LSN{}
	for _, e := range m.entries {
		if key, ok := keyOf(e); ok {
			last[key] = e.lsn
		}
		if m.cleaned[e.lsn] == 0 {
			m.cleaned[e.lsn] = now()
		}
	}
	m.entries = slices.DeleteFunc(m.entries, func(e readEntry) bool {
		key, keyed := keyOf(e)
		expired := e.word[0] == '!' && now()-m.cleaned[e.lsn] >= tombstoneAge
		return expired || keyed && last[key] != e.lsn
	})
}

func randomWord(rnd *rand.Rand) string {
	switch key := rnd.IntN(60); rnd.IntN(10) {
	case 0:
		return "unkeyed"
	case 1, 2, 3:
		return fmt.Sprint("!", key)
	default:
		return fmt.Sprint(key, "=", rnd.IntN(1000))
	}
}

// With 16 bytes of memory, a pass takes several runs, and the key map holds a dozen keys.
func TestRandomLogsAreCleanedAsTheModelIs(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inWorld(t, anyDirt, func(w *world) {
				switch seed % 3 {
				case 1:
					w.startCleaner(16, "")
				case 2:
					w.startCleaner(16, t.TempDir())
				}
				rnd := rand.New(rand.NewPCG(seed, 0))
				m := model{cleaned: map[fragment.LSN]fragment.Micros{}}
				for range 10 {
					for range 1 + rnd.IntN(15) {
						var words []string
						for i := range fragment.LSN(1 + rnd.IntN(8)) {
							words = append(words, randomWord(rnd))
							m.entries = append(m.entries, readEntry{w.node.tailOf(w.id) + i, now(), words[i]})
						}
						w.append(strings.Join(words, " "))
						if seed%2 == 1 && rnd.IntN(3) == 0 {
							w.appendAborted()
						}
						time.Sleep(time.Duration(rnd.IntN(6)) * time.Minute)
					}
					if rnd.IntN(4) == 0 {
						m.entries = m.entries[rnd.IntN(len(m.entries)):]
						w.trim(m.entries[0].lsn)
					}
					w.run(eager)
					m.clean(anyDirt.TombstoneAge)
					require.Equal(w, m.entries, w.entries())
				}
			})
		})
	}
}

func TestMergedMarksNeverMakeTombstonesOlder(t *testing.T) {
	const n = 2 * marksMax
	x := tombstones{expired: func(fragment.Micros) bool { return false }}
	for i := 1; i <= n; i++ {
		x.old = append(x.old, base.Mark{To: fragment.LSN(i + 1), Time: fragment.Micros(i)})
	}
	for lsn := fragment.LSN(1); lsn <= n; lsn++ {
		require.True(t, x.keep(lsn, 0, false))
	}
	require.Len(t, x.marks, marksMax)
	for lsn := fragment.LSN(1); lsn <= n; lsn++ {
		if x.marks[0].To <= lsn {
			x.marks = x.marks[1:]
		}
		later := x.marks[0].Time - fragment.Micros(lsn)
		require.True(t, 0 <= later && later <= 4, "the tombstone at %d is %d later", lsn, later)
	}
}
