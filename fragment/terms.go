package fragment

import (
	"math"
	"slices"
)

// The terms that do not fit into a generation; docs/internals/format/directory.md, section 0x96.

// termMin is the least bytes of an item: a position, and a uvarint above 32 bits.
const termMin = 1 + 5

func hasTerm64(a Attached) bool { return a.Term64 != 0 }

func (d *Directory) appendTerms(dst []byte) []byte {
	return appendSparse(dst, d.Attached, hasTerm64, func(dst []byte, a Attached) []byte { return appendUvarint(dst, a.Term64) })
}

func (d *Directory) decodeTerms(c *cursor) {
	decodeSparse(c, d.Attached, termMin, func(a *Attached) {
		a.Term64 = c.uvarint()
		if a.Term64 <= math.MaxUint32 || a.Generation.Term() != math.MaxUint32 {
			c.fail("terms: term %d of log %d does not go with generation %d", a.Term64, a.Log, a.Generation)
		}
	})
	if !slices.ContainsFunc(d.Attached, hasTerm64) {
		c.fail("an empty section")
	}
}
