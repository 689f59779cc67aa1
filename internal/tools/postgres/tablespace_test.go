package postgres

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// pagedWAL lays records out in pages of 8 KiB, from position 0 on.
type pagedWAL []byte

func (w *pagedWAL) add(manager byte, data []byte) {
	record := append(le.AppendUint32(append(make([]byte, recordHeaderBytes), 254), uint32(len(data))), data...)
	le.PutUint32(record, uint32(len(record)))
	record[recordManagerAt] = manager
	le.PutUint32(record[recordCRCAt:], recordCRC(record))
	for rest := record; len(rest) > 0; {
		if at := len(*w); at%8192 == 0 {
			header := make([]byte, pageHeaderBytes, segmentHeaderBytes)
			le.PutUint64(header[8:], uint64(at))
			if len(rest) < len(record) {
				header[2] = pageHasRest
				le.PutUint32(header[16:], uint32(len(rest)))
			}
			if at%int(testSegment) == 0 {
				header = le.AppendUint32(header[:36], 8192)
			}
			*w = append(*w, header...)
		}
		n := min(len(rest), 8192-len(*w)%8192)
		*w, rest = append(*w, rest[:n]...), rest[n:]
	}
	*w = append(*w, make([]byte, -len(*w)&7)...)
}

// fillTo adds records until the next one begins at a position.
func (w *pagedWAL) fillTo(position int) {
	for len(*w) < position-6000 {
		w.add(10, make([]byte, 5000))
	}
	w.add(10, make([]byte, position-len(*w)-recordHeaderBytes-5))
}

// Wherever the end of a segment or of the WAL cuts the record, the server never gets the original's path.
func TestFetchTakesThePathOutOfANewTablespace(t *testing.T) {
	const path = "/the/directory/of/the/original"
	var filled pagedWAL
	filled.fillTo(int(testSegment) - 1024)
	build := func(before int, path []byte) pagedWAL {
		w := pagedWAL(bytes.Clone(filled))
		w.fillTo(int(testSegment) - before)
		w.add(managerTablespace, append(append(le.AppendUint32(nil, 16400), path...), 0))
		w.add(10, make([]byte, 100))
		return w
	}
	for _, before := range []int{0, 8, 24, 32, 40, 56, 64} {
		wal, want := build(before, []byte(path)), build(before, make([]byte, len(path)))
		for _, ends := range []bool{false, true} {
			if ends {
				wal, want = wal[:testSegment], want[:testSegment]
				if before < 64 { // the record is cut off
					clear(want[len(want)-before:])
				}
			}
			logs, dir := fakeLogs{}, t.TempDir()
			require.NoError(t, os.Mkdir(filepath.Join(dir, tablespaceLinks), 0o700))
			l := logs.addTimeline(t, rand.New(rand.NewPCG(1, 0)), 1, wal, 0, 200_000)
			cfg := FetchConfig{Name: "db", Path: filepath.Join(dir, "out"), Tablespaces: &NewTablespaces{DataDir: dir, Logger: slog.New(slog.DiscardHandler)}}
			var got []byte
			for start := Position(0); start < Position(len(wal)); start += testSegment {
				cfg.File = segmentName(1, start, testSegment)
				require.NoError(t, Fetch(t.Context(), logs.source, cfg))
				segment, err := os.ReadFile(cfg.Path)
				require.NoError(t, err)
				got = append(got, segment...)
			}
			what := fmt.Sprint(before, " bytes before the end of the segment; the WAL ends there: ", ends)
			require.True(t, bytes.Equal(want, got[:len(want)]), what)
			if target, err := os.Readlink(filepath.Join(dir, tablespaceLinks, "16400")); !ends || before == 64 {
				require.Equal(t, filepath.Join(dir, ownTablespaces, "16400"), target, what)
			} else {
				require.ErrorIs(t, err, os.ErrNotExist, what)
			}

			// If the rest of the record is lost, its first part must not look like the end of the WAL.
			if !ends && 0 < before && before < 64 {
				for _, e := range l.entries {
					start, err := ParsePosition(string(e.Headers[0].Value))
					require.NoError(t, err)
					l.lost[e.LSN] = start >= testSegment
				}
				cfg.File = segmentName(1, 0, testSegment)
				require.ErrorIs(t, Fetch(t.Context(), logs.source, cfg), ErrGap, what)
			}
		}
	}
}

func TestScanVisitsEachRecordOnce(t *testing.T) {
	rnd, logs := rand.New(rand.NewPCG(1, 0)), fakeLogs{}
	var wal pagedWAL
	var want, got []int
	for len(wal) < 2<<20+5000 {
		want = append(want, 5+rnd.IntN(1<<rnd.IntN(19)))
		wal.add(10, make([]byte, want[len(want)-1]))
	}
	logs.addTimeline(t, rnd, 1, wal[:1<<20+4096], 0, 30_000)
	logs.addTimeline(t, rnd, 2, wal, 1<<20+4096, 30_000)
	c, err := openCatalog(t.Context(), logs.source, "db")
	require.NoError(t, err)
	require.NoError(t, c.scanWAL(t.Context(), c.newest(), 0, Position(len(wal)), func(r *walRecord) bool {
		_, data := r.join()
		got = append(got, len(data))
		return true
	}))
	require.Equal(t, want, got)
}
