package blobstore

import (
	"bytes"
	"testing"
)

func TestEnds(t *testing.T) {
	whole := make([]byte, 200)
	for i := range whole {
		whole[i] = byte(i)
	}
	for n := range whole {
		for _, cut := range []int{0, 1, n / 2, n} {
			cut = min(cut, n)
			parts := [][]byte{whole[:cut], nil, whole[cut:n]}
			if got, want := head(parts), whole[:min(n, endBytes)]; !bytes.Equal(got, want) {
				t.Fatalf("head of %d cut at %d = %v", n, cut, got)
			}
			if got, want := tail(parts), whole[max(n-endBytes, 0):n]; !bytes.Equal(got, want) {
				t.Fatalf("tail of %d cut at %d = %v", n, cut, got)
			}
		}
	}
}
