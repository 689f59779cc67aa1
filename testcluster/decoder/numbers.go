package decoder

import (
	"encoding/binary"
	"unicode/utf8"
)

func u16(b []byte) uint64 { return uint64(binary.LittleEndian.Uint16(b)) }
func u32(b []byte) uint32 { return binary.LittleEndian.Uint32(b) }
func u64(b []byte) uint64 { return binary.LittleEndian.Uint64(b) }

// cursor reads the fields of a section, or entries.
type cursor struct{ b []byte }

func (c *cursor) uvarint() uint64 {
	n, k := binary.Uvarint(c.b)
	must(k == 1 || k > 1 && c.b[k-1] != 0, "uvarint")
	c.b = c.b[k:]
	return n
}

func (c *cursor) zigzag() int64 {
	n := c.uvarint()
	return int64(n>>1) ^ -int64(n&1)
}

// take returns the next n bytes.
func (c *cursor) take(n uint64) []byte {
	must(n <= uint64(len(c.b)), "%d bytes where %d are left", n, len(c.b))
	b := c.b[:n:n]
	c.b = c.b[n:]
	return b
}

func (c *cursor) bytes() []byte { return c.take(c.uvarint()) }

func (c *cursor) text() string {
	s := string(c.bytes())
	must(utf8.ValidString(s), "text %q", s)
	return s
}

func (c *cursor) u32() uint32 { return u32(c.take(4)) }

// end makes sure that everything was used up.
func (c *cursor) end() { must(len(c.b) == 0, "%d bytes are left over", len(c.b)) }

// list reads a list. No item is empty, so that it can't be longer than what is there.
func list[T any](c *cursor, item func() T) (all []T) {
	for n := c.uvarint(); n > 0; n-- {
		all = append(all, item())
	}
	return all
}
