package postgres

import (
	"bytes"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// walBuilder writes WAL from position 0 on, as a server does.
type walBuilder struct {
	wal    []byte
	starts []Position // of the records
}

func (b *walBuilder) pageHeader(flags uint16, rest int) {
	at := Position(len(b.wal))
	h := make([]byte, 40)
	le.PutUint16(h[2:], flags)
	le.PutUint64(h[8:], uint64(at))
	le.PutUint32(h[16:], uint32(rest))
	le.PutUint32(h[32:], uint32(testSegment))
	le.PutUint32(h[36:], 8192)
	if at%testSegment != 0 {
		h = h[:24]
	}
	b.wal = append(b.wal, h...)
}

func (b *walBuilder) add(info byte, body []byte) {
	if len(b.wal)%8192 == 0 {
		b.pageHeader(0, 0)
	}
	record := append(make([]byte, 24), body...)
	le.PutUint32(record, uint32(len(record)))
	if n := len(b.starts); n > 0 {
		le.PutUint64(record[8:], uint64(b.starts[n-1]))
	}
	record[16] = info
	le.PutUint32(record[20:], crc32.Checksum(append(bytes.Clone(body), record[:20]...), castagnoli))
	b.starts = append(b.starts, Position(len(b.wal)))
	for {
		n := min(len(record), 8192-len(b.wal)%8192)
		if b.wal, record = append(b.wal, record[:n]...), record[n:]; len(record) == 0 {
			break
		}
		b.pageHeader(1, len(record))
	}
	b.wal = append(b.wal, make([]byte, -len(b.wal)&7)...)
	if info == 0x40 {
		b.wal = append(b.wal, make([]byte, -len(b.wal)&int(testSegment-1))...)
	}
}

// fill adds records until the WAL has at least this length.
func (b *walBuilder) fill(rnd *rand.Rand, length Position) {
	body := randomWAL(byte(rnd.Uint32()), 20_000)
	for Position(len(b.wal)) < length {
		b.add(0, body[:rnd.IntN([]int{50, 2000, len(body)}[rnd.IntN(3)])])
	}
}

func TestRecordChecker(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 0))
	var b walBuilder
	b.fill(rnd, testSegment+300_000)
	b.add(0x40, nil)
	b.fill(rnd, 2*testSegment+50_000)
	// A crash cuts a record short, and the server goes on at the page that is missing.
	b.add(0, make([]byte, 30_000))
	b.wal, b.starts = b.wal[:len(b.wal)/8192*8192], b.starts[:len(b.starts)-1]
	b.pageHeader(8, 0)
	b.fill(rnd, 2*testSegment+200_000)

	check := func(from Position, wal []byte) (c recordChecker, err error) {
		c = newRecordChecker(testSegment, from)
		for rest := wal[from:]; len(rest) > 0 && err == nil; {
			n := min(len(rest), 1+rnd.IntN([]int{30, 20_000}[rnd.IntN(2)]))
			_, err = c.Write(rest[:n])
			rest = rest[n:]
		}
		return c, err
	}
	for _, from := range []Position{0, 5 * 8192, testSegment, 2 * testSegment} {
		c, err := check(from, b.wal)
		require.NoError(t, err)
		require.EqualValues(t, len(b.wal), c.valid)
	}
	for range 40 {
		start := b.starts[1+rnd.IntN(len(b.starts)-1)]
		at := start + Position(rnd.IntN(int(min(24, 8192-start%8192))))
		b.wal[at]++
		c, err := check(0, b.wal)
		b.wal[at]--
		require.LessOrEqual(t, c.valid, start)
		if at-start >= 4 { // a record that seems longer may not end before the WAL does
			require.ErrorIs(t, err, ErrGap, "byte %v", at)
		}
	}

	var other walBuilder
	other.fill(rnd, 100_000)
	other.add(0x40, nil)
	other.fill(rnd, testSegment+1000)
	_, err := check(0, append(other.wal[:testSegment:testSegment], other.wal[:testSegment]...))
	require.ErrorContains(t, err, "has the address 0/0")
	other.wal, other.starts = other.wal[:testSegment], []Position{40}
	other.add(0, nil)
	_, err = check(0, other.wal)
	require.ErrorContains(t, err, "follows one at 0/28")
}
