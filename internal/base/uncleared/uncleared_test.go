package uncleared_test

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/uncleared"
)

// batchBytes is what a Writer puts into a batch, about.
const batchBytes = 1 << 20

// TestBytes: the memory is as large as was asked, and can be written to its end; what
// is made later lies elsewhere.
func TestBytes(t *testing.T) {
	var all [][]byte
	for n := 0; n <= batchBytes; n = 3*n + 1 {
		b := uncleared.Bytes(n)
		require.Len(t, b, n)
		for i := range b {
			b[i] = byte(len(all))
		}
		all = append(all, b)
	}
	for i, b := range all {
		for _, x := range b {
			if int(x) != i {
				t.Fatalf("%d bytes hold %d, want %d", len(b), x, i)
			}
		}
	}
}

// BenchmarkBytes takes memory for a batch and fills it, as the parts of one do. Garbage
// is collected as seldom as on a server with a large cache.
func BenchmarkBytes(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(2000))
	part := make([]byte, 16<<10)
	for _, way := range []struct {
		name string
		take func(n int) []byte
	}{{"make", func(n int) []byte { return make([]byte, n) }}, {"uncleared", uncleared.Bytes}} {
		b.Run(way.name, func(b *testing.B) {
			b.SetBytes(batchBytes)
			var batch []byte
			for b.Loop() {
				batch = way.take(batchBytes)
				for i := 0; i < len(batch); i += len(part) {
					copy(batch[i:], part)
				}
			}
			_ = batch
		})
	}
}
