// MERGED Package chunks stores a stream of bytes as a run of entries, and reads it back. A Splitter cuts
// the stream into chunks and appends them. A ChunkReader joins the chunks and verifies them against the
// Splitter's Sum. The caller decides how entries are marked as chunks, and where the Sum is kept.

package largevalue

import (
	"fmt"
	"hash/crc32"
)

// ChunkBytesDefault is a good size for a chunk. Four chunks with short headers fill a batch of 1 MiB.
const ChunkBytesDefault = 255 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum describes a stream. The zero value describes the empty one, which has no chunks.
type Sum struct {
	Bytes  int64
	Chunks uint64
	CRC    uint32 // CRC-32C of the bytes
}

func (s *Sum) add(chunk []byte) {
	s.Bytes += int64(len(chunk))
	s.Chunks++
	s.CRC = crc32.Update(s.CRC, castagnoli, chunk)
}

// MismatchError says that the chunks that were read are not those that were written.
type MismatchError struct{ Got, Want Sum }

func (e *MismatchError) Error() string {
	return fmt.Sprintf("found %d bytes in %d chunks with checksum %08x; want %d bytes in %d chunks with checksum %08x",
		e.Got.Bytes, e.Got.Chunks, e.Got.CRC, e.Want.Bytes, e.Want.Chunks, e.Want.CRC)
}
