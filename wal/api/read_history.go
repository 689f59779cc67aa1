package api

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
)

// HistoryMark binds the LSNs of a log to one history of its cluster. A bucket that is put back to a copy gives LSNs out
// again, but stores them on other chains. The zero HistoryMark checks nothing.
type HistoryMark struct {
	Next  fragment.LSN // the mark vouches for the entries before it
	Chain uint64       // identifies the chain that has stored the last of them; see ChainMark
}

// nonceBits is how many low bits of HistoryMark.Chain are from the chain's nonce. The epoch is above them.
const nonceBits = 24

// ChainMark returns HistoryMark.Chain for a chain, by the nonce of its writer's boot. It is 0 if the epoch does not fit.
func ChainMark(e fragment.Epoch, nonce fragment.Nonce) uint64 {
	if e>>(64-nonceBits) != 0 {
		return 0
	}
	return uint64(e)<<nonceBits | uint64(nonce[0])<<16 | uint64(nonce[1])<<8 | uint64(nonce[2])
}

// Epoch returns that of the mark's chain, and 0 for the zero HistoryMark.
func (m HistoryMark) Epoch() fragment.Epoch { return fragment.Epoch(m.Chain >> nonceBits) }

// ErrOtherHistory means that a log no longer has the entries that a HistoryMark vouches for. It is ErrInvalid too.
var ErrOtherHistory = fmt.Errorf("%w: %s", ErrInvalid, otherHistoryText)

const otherHistoryText = "the position is from another history of the log: the bucket may have been put back to an older copy, " +
	"and other entries may have the LSNs before it; drop what you have built from the entries, and read the log from its start"

// IsOtherHistory recognizes ErrOtherHistory also after it has crossed the network, which keeps only its text.
func IsOtherHistory(err error) bool {
	return err != nil && strings.Contains(err.Error(), otherHistoryText)
}

// Ending returns the mark as the ending of an LSN or offset in a text, such as h6a1b2c3. If the mark is of another
// position than at, the ending names that: h6a1b2c3n25. Users store it, so every later release must parse it.
func (m HistoryMark) Ending(at fragment.LSN) string { return string(m.AppendEnding(nil, at)) }

// AppendEnding adds Ending to b.
func (m HistoryMark) AppendEnding(b []byte, at fragment.LSN) []byte {
	if m.Chain == 0 {
		return b
	}
	b = strconv.AppendUint(append(b, 'h'), m.Chain, 16)
	if m.Next != at {
		b = strconv.AppendUint(append(b, 'n'), uint64(m.Next), 10)
	}
	return b
}

// String returns the mark as a text of its own, which is empty for the zero HistoryMark.
func (m HistoryMark) String() string { return m.Ending(0) }

// CutHistory splits off what Ending has added for a position. A malformed ending stays in rest.
func CutHistory(s string, at fragment.LSN) (rest string, m HistoryMark) {
	rest, ending, _ := strings.Cut(s, "h")
	chain, next, hasNext := strings.Cut(ending, "n")
	m.Chain, _ = strconv.ParseUint(chain, 16, 64) // a malformed number does not print as it is written
	m.Next = at
	if hasNext {
		n, _ := strconv.ParseUint(next, 10, 63) // likewise
		m.Next = fragment.LSN(n)
	}
	if m.Epoch() == 0 || m.Next < 2 || rest+m.Ending(at) != s {
		return s, HistoryMark{}
	}
	return rest, m
}

// ParseHistory is the inverse of HistoryMark.String. Errors: ErrInvalid.
func ParseHistory(s string) (HistoryMark, error) {
	rest, m := CutHistory(s, 0)
	if rest != "" {
		return HistoryMark{}, fmt.Errorf("%w: the history is %.80q; want that of a response, or none", ErrInvalid, s)
	}
	return m, nil
}
