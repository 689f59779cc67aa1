package journal

import (
	"errors"
	"fmt"
	"unsafe"

	"github.com/wpd-io/wpd/fragment"
)

// A file is a header block followed by chunks, which are reused in any order. Every sector
// carries its own checksum, also when it is unused. A disk writes a sector whole or not at
// all, so a power loss leaves only valid sectors, old or new. An invalid sector is damage.
const (
	sectorBytes  = 512
	sectorHead   = 16 // checksum, index within the group, position
	payloadBytes = sectorBytes - sectorHead

	// blockBytes divides the address, offset and length of every write, as direct I/O requires.
	blockBytes   = 4096
	blockSectors = blockBytes / sectorBytes

	chunkBytes   = 256 << 10
	chunkSectors = chunkBytes / sectorBytes

	// firstPosition is that of a journal's first sector. Position 0 marks a blank sector.
	firstPosition = chunkSectors
	// groupHead is the length of the byte count that begins a group.
	groupHead = 4

	magic   = "WPDJ"
	version = 1
)

// errNewer is no damage: the file is left as it is, for a program that can read it.
var errNewer = errors.New("a newer wpd wrote this journal")

// header is the first sector of a file.
type header struct {
	epoch    fragment.Epoch
	chunks   int    // the file has at least so many
	fenced   bool   // no more records are accepted
	start    uint64 // position of a group; no earlier one has a record from first on
	uploaded uint64 // as in Batch
	first    uint64 // as in Batch
}

// encode fills a block.
func (h header) encode(block []byte) {
	clear(block)
	copy(block[4:], magic)
	le.PutUint32(block[8:], version)
	le.PutUint32(block[12:], uint32(h.chunks))
	le.PutUint64(block[16:], uint64(h.epoch))
	le.PutUint64(block[24:], h.start)
	le.PutUint64(block[32:], h.uploaded)
	le.PutUint64(block[40:], h.first)
	if h.fenced {
		block[48] = 1
	}
	le.PutUint32(block, fragment.Checksum(block[4:sectorBytes]))
}

func decodeHeader(block []byte, epoch fragment.Epoch) (header, error) {
	h := header{
		chunks: int(le.Uint32(block[12:])), epoch: fragment.Epoch(le.Uint64(block[16:])), start: le.Uint64(block[24:]),
		uploaded: le.Uint64(block[32:]), first: le.Uint64(block[40:]), fenced: block[48] != 0,
	}
	switch v := le.Uint32(block[8:]); {
	case !validSector(block) || string(block[4:8]) != magic:
		return header{}, errors.New("its header is corrupt")
	case v > version:
		return header{}, fmt.Errorf("%w: format version %d, and this program reads version %d; run the newer wpd on this node", errNewer, v, version)
	case h.epoch != epoch:
		return header{}, fmt.Errorf("it belongs to chain %d", uint64(h.epoch))
	case v == 0 || h.start < firstPosition || h.first == 0 || h.chunks < 0:
		return header{}, errors.New("its header has impossible values")
	}
	return h, nil
}

// finishSector completes the sector at the start of s, whose payload is in place.
func finishSector(s []byte, position uint64, index int) {
	le.PutUint32(s[4:], uint32(index))
	le.PutUint64(s[8:], position)
	le.PutUint32(s, fragment.Checksum(s[4:sectorBytes]))
}

func validSector(s []byte) bool { return le.Uint32(s) == fragment.Checksum(s[4:sectorBytes]) }

// parseSector reads the sector in slot i of a chunk. group is the position of its group's first sector.
func parseSector(chunk []byte, i uint64) (position, group uint64, ok bool) {
	s := chunk[i*sectorBytes:]
	position, index := le.Uint64(s[8:]), uint64(le.Uint32(s[4:]))
	ok = validSector(s) && index <= position && (position == 0 || position%chunkSectors == i)
	return position, position - index, ok
}

var blankSector = func() (s [sectorBytes]byte) {
	finishSector(s[:], 0, 0)
	return s
}()

// blank fills b with blank sectors.
func blank(b []byte) {
	for ; len(b) > 0; b = b[sectorBytes:] {
		copy(b, blankSector[:])
	}
}

// groupSectors is how many sectors a group with n bytes of records takes.
func groupSectors(n int) int { return (groupHead + n + payloadBytes - 1) / payloadBytes }

// encodeGroup fills dst with the sectors of a group that has n bytes of records.
func encodeGroup(dst []byte, position uint64, records []Record, n int) {
	at := 0
	put := func(p []byte) {
		for len(p) > 0 {
			if at%sectorBytes == 0 {
				at += sectorHead
			}
			done := copy(dst[at:roundUp(at, sectorBytes)], p)
			at, p = at+done, p[done:]
		}
	}
	var prefix [PrefixBytes]byte
	put(le.AppendUint32(prefix[:0], uint32(n)))
	for i := range records {
		put(records[i].AppendPrefix(prefix[:0]))
		put(records[i].Head)
		put(records[i].Body)
	}
	clear(dst[at:])
	for i := range len(dst) / sectorBytes {
		finishSector(dst[i*sectorBytes:], position+uint64(i), i)
	}
}

func chunkOffset(chunk int) int64 { return blockBytes + int64(chunk)*chunkBytes }

func roundUp(n, unit int) int { return (n + unit - 1) / unit * unit }

// aligned allocates n bytes that begin at a multiple of blockBytes.
func aligned(n int) []byte {
	b := make([]byte, n+blockBytes)
	skip := int(-uintptr(unsafe.Pointer(unsafe.SliceData(b))) % blockBytes)
	return b[skip : skip+n : skip+n]
}
