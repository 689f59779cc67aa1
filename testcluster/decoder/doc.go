// Package decoder is an independent decoder that reads logs from a bucket.
//
// It is written from docs/internals/format.md alone and imports nothing from wpd. It shows that wpd stores
// what the document says, and that the document is enough to write a reader. If the document lacks
// something, fix the document first; do not copy from wpd's code.
//
// [Decode] reads one object, and [Read] reads all logs of a bucket, starting from its newest
// checkpoint. Any deviation from the document is an [ErrDamaged]. Both favour simplicity over
// speed, and hold whole objects and logs in memory.
package decoder
