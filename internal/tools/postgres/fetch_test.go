package postgres

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

const testSegment Position = 1 << 20

// fakeLog is a log in memory whose entries can be trimmed, lost or unavailable.
type fakeLog struct {
	id          wpd.LogID
	entries     []wpd.Entry
	first       wpd.LSN
	lost        map[wpd.LSN]bool
	unavailable wpd.LSN // reading it fails
	reads       int
}

type fakeLogs map[string]*fakeLog

func (f fakeLogs) append(name string, e wpd.Entry) *fakeLog {
	l := f.create(name)
	e.LSN = wpd.LSN(len(l.entries) + 1)
	l.entries = append(l.entries, e)
	return l
}

func (f fakeLogs) create(name string) *fakeLog {
	if f[name] == nil {
		f[name] = &fakeLog{id: wpd.LogID(len(f) + 1), lost: map[wpd.LSN]bool{}}
	}
	return f[name]
}

func (f fakeLogs) record(t *testing.T, r record) {
	data, err := json.Marshal(r)
	require.NoError(t, err)
	f.append("db/control", wpd.Entry{Data: data})
}

func (f fakeLogs) source(_ context.Context, name string) (*logView, error) {
	l := f[name]
	if l == nil {
		return nil, wpd.ErrNotFound
	}
	return &logView{name, l.id, wpd.LSN(len(l.entries) + 1), func(_ context.Context, from, to wpd.LSN, _ uint64) iter.Seq2[wpd.Entry, error] {
		return func(yield func(wpd.Entry, error) bool) {
			l.reads++
			for lsn, more := from, true; lsn < to && more; lsn++ {
				switch {
				case lsn < l.first:
					yield(wpd.Entry{}, &wpd.TrimmedError{LSN: lsn, First: l.first})
					return
				case lsn == l.unavailable:
					yield(wpd.Entry{}, wpd.ErrUnavailable)
					return
				case l.lost[lsn]:
					more = yield(wpd.Entry{}, &wpd.DataLossError{From: lsn, To: lsn + 1})
				default:
					more = yield(l.entries[lsn-1], nil)
				}
			}
		}
	}}, nil
}

// addTimeline stores wal[start:] in entries of random sizes up to most.
func (f fakeLogs) addTimeline(t *testing.T, rnd *rand.Rand, id uint32, wal []byte, start Position, most int) *fakeLog {
	if id == 1 {
		f.record(t, record{System: &system{formatVersion, "1", uint32(testSegment)}})
	}
	l := f.create(walLog("db", id))
	tl := &timeline{ID: id, Log: l.id, Start: start}
	if id > 1 {
		tl.History = fmt.Appendf(nil, "%d\t%v\treason\n", id-1, start)
	}
	f.record(t, record{Timeline: tl})
	for at := start; at < Position(len(wal)); {
		to := min(at+1+Position(rnd.IntN(most)), at.segmentStart(testSegment)+testSegment, Position(len(wal)))
		f.append(walLog("db", id), encodeWAL(at, wal[at:to]))
		at = to
	}
	return l
}

func randomWAL(seed byte, n int) []byte {
	wal := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(wal) // it never fails
	return wal
}

// Whatever is lost, a segment is the server's, or does not exist, or is an error that stops recovery.
func TestFetchNeverEndsTheWALEarly(t *testing.T) {
	dir := t.TempDir()
	one, other := randomWAL(1, 3<<20), randomWAL(2, 4<<20)
	failed := 0
	for seed := range uint64(60) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		position := func(from, to int) int { // often at the end of a segment
			p := from + rnd.IntN(to-from+1)
			if rounded := p - p%int(testSegment); rnd.IntN(3) == 0 && rounded >= from {
				return rounded
			}
			return p
		}
		wals := map[uint32][]byte{1: one[:position(1, len(one))]}
		fork := position(1, len(wals[1]))
		wals[2] = append(bytes.Clone(one[:fork]), other[fork:max(fork, position(0, len(other)))]...)
		logs := fakeLogs{}
		both := []*fakeLog{logs.addTimeline(t, rnd, 1, wals[1], 0, 200_000), logs.addTimeline(t, rnd, 2, wals[2], Position(fork), 200_000)}

		l, fault := both[rnd.IntN(2)], rnd.IntN(6)
		victim := wpd.LSN(1 + rnd.IntN(len(l.entries)+1))
		switch fault {
		case 0:
			l.lost[victim] = true
		case 1:
			l.lost[wpd.LSN(len(l.entries))] = true
		case 2:
			l.first = victim
		case 3:
			l.unavailable = victim
		}
		for id, wal := range wals {
			for start := Position(0); start < 5*testSegment; start += testSegment {
				cfg := FetchConfig{Name: "db", File: segmentName(id, start, testSegment), Path: filepath.Join(dir, "out")}
				err := Fetch(t.Context(), logs.source, cfg)
				exists := start < Position(len(wal)) && (id == 1 || start+testSegment > Position(fork))
				switch {
				case err == nil:
					want := make([]byte, testSegment)
					require.True(t, exists, "seed %d, %s", seed, cfg.File)
					copy(want, wal[start:])
					got, err := os.ReadFile(cfg.Path)
					require.NoError(t, err)
					require.True(t, bytes.Equal(want, got), "seed %d, %s", seed, cfg.File)
					require.NoError(t, os.Remove(cfg.Path))
				case errors.Is(err, ErrNoFile):
					require.False(t, exists, "seed %d, %s", seed, cfg.File)
				default:
					require.Less(t, fault, 4, "seed %d, %s: %v", seed, cfg.File, err)
					failed++
				}
				require.NoFileExists(t, cfg.Path)
			}
		}
	}
	require.Greater(t, failed, 30, "the faults took effect")
}

func TestFetchRefusesAReplacedLog(t *testing.T) {
	logs := fakeLogs{}
	logs.addTimeline(t, rand.New(rand.NewPCG(1, 0)), 1, randomWAL(1, 100), 0, 100)
	cfg := FetchConfig{Name: "db", File: "000000010000000000000000", Path: filepath.Join(t.TempDir(), "out")}
	require.NoError(t, Fetch(t.Context(), logs.source, cfg))

	logs["db/wal/1"] = &fakeLog{id: 99}
	require.ErrorIs(t, Fetch(t.Context(), logs.source, cfg), ErrGap)
	delete(logs, "db/wal/1")
	require.ErrorIs(t, Fetch(t.Context(), logs.source, cfg), ErrGap)
	logs["db/control"].first = 2
	require.ErrorContains(t, Fetch(t.Context(), logs.source, cfg), "db/control was trimmed")
}

func TestSeekFindsTheEntryInFewReads(t *testing.T) {
	rnd, logs := rand.New(rand.NewPCG(1, 0)), fakeLogs{}
	l := logs.addTimeline(t, rnd, 1, make([]byte, 2<<20), 0, 200)
	c, err := openCatalog(t.Context(), logs.source, "db")
	require.NoError(t, err)
	w, err := c.openWAL(t.Context(), c.newest())
	require.NoError(t, err)
	for range 200 {
		p := Position(rnd.IntN(2 << 20))
		l.reads = 0
		e, err := w.seek(t.Context(), p, 0)
		require.NoError(t, err)
		require.True(t, e.start <= p && p < e.end())
		require.LessOrEqual(t, l.reads, 31, "twice those of a bisection of %d entries", len(l.entries))
	}
}

func TestPrefetch(t *testing.T) {
	logs, wal, dir := fakeLogs{}, randomWAL(1, 4<<20+100), t.TempDir()
	logs.addTimeline(t, rand.New(rand.NewPCG(1, 0)), 1, wal, 0, 200_000)
	segment := func(n Position) FetchConfig {
		return FetchConfig{Name: "db", File: segmentName(1, n*testSegment, testSegment), Path: filepath.Join(dir, "out"), PrefetchDir: filepath.Join(dir, "ahead")}
	}
	take := func(n Position) bool {
		taken, err := TakePrefetched(segment(n))
		require.NoError(t, err)
		return taken
	}
	require.False(t, take(0))
	require.NoError(t, Fetch(t.Context(), logs.source, segment(0)))
	files, err := filepath.Glob(dir + "/ahead/*")
	require.NoError(t, err)
	require.Len(t, files, 3, "the last segment may still grow")

	require.True(t, take(1))
	got, err := os.ReadFile(segment(1).Path)
	require.NoError(t, err)
	require.True(t, bytes.Equal(wal[1<<20:2<<20], got))

	require.NoError(t, os.Rename(files[1], filepath.Join(dir, "ahead", segment(2).File+".partial.wpd")))
	require.False(t, take(2), "a crash has left it unsynced")
	require.False(t, take(4))
	left, err := os.ReadDir(dir + "/ahead")
	require.NoError(t, err)
	require.Empty(t, left)
}
