// MERGED Package bootnonce tells the nonce of another boot from a damaged one. The records under nodes/ have no checksum.

package checked

import "encoding/hex"

// NoncesOfTwoBoots reports whether two nonces in hex are intact and differ. Nonces are random, so two that differ in a
// single digit are one nonce with a flipped byte.
func NoncesOfTwoBoots(a, b string) bool {
	if _, err := hex.DecodeString(a + b); err != nil || len(a) != len(b) {
		return false
	}
	differing := 0
	for i := range len(a) {
		if a[i] != b[i] {
			differing++
		}
	}
	return differing > 1
}
