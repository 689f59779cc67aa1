package testcluster

import "github.com/wpd-io/wpd/fragment"

// The zstd coders are made on first use, and hold channels. If a test made them inside its
// synctest bubble, no other test could use them. So init makes them, outside any bubble.
func init() {
	var b fragment.BatchBuilder
	_ = b.Add(nil, make([]byte, 1000))
	if _, err := b.Finish(fragment.BatchMeta{Codec: fragment.CodecZstd}).Entries(); err != nil {
		panic(err)
	}
}
