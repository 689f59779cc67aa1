package fsm

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/wpd-io/wpd/fragment"
)

// LevelChainNonce is the feature level from which a chain's record keeps the nonce of its writer's boot.
const LevelChainNonce uint64 = 9

// HistoryDigest tells apart two histories of a cluster that gave out the same epochs, as a bucket does that is put back to
// a copy. It covers the nonce of the chain highest, and the seals of the chains up to it, except those in open. Two histories
// in which one boot was granted that chain are equal up to the grant, so the nonces of the older chains would add nothing.
//
// If open has all chains up to highest that are not sealed, every later state of the incarnation gives the same result.
// It may lack those that are dedicated to a log. Their seals never count, because a reader of other logs does not wait for them.
// Readers store the result, so no release may change it.
//
// It looks only at the chains in open and at those from highest on.
func HistoryDigest(s *State, highest fragment.Epoch, open []fragment.Epoch) uint64 {
	seals := s.sealsDigest
	for _, e := range open {
		if c, ok := s.Chain(e); ok {
			seals -= sealDigest(c)
		}
	}
	for e := s.highestEpoch; e > highest; e-- {
		if c, ok := s.Chain(e); ok {
			seals -= sealDigest(c)
		}
	}
	var nonce fragment.Nonce
	if c, ok := s.Chain(highest); ok { // a recovery skips epochs
		nonce = c.Nonce
	}
	return seals + digestOf(binary.LittleEndian.Uint64(nonce[:8]), binary.LittleEndian.Uint64(nonce[8:]))
}

// sealDigest is what a chain adds to State.sealsDigest. That is a sum, so that single chains can be taken out of it.
func sealDigest(c *Chain) uint64 {
	if c.State != ChainSealed || c.Log != 0 {
		return 0
	}
	return digestOf(uint64(c.Epoch), c.Seal.At)
}

func digestOf(a, b uint64) uint64 {
	var input [16]byte
	binary.LittleEndian.PutUint64(input[:8], a)
	binary.LittleEndian.PutUint64(input[8:], b)
	sum := sha256.Sum256(input[:])
	return binary.LittleEndian.Uint64(sum[:])
}
