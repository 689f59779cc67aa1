package rpc

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// The functions that size and append fields leave out a zero value, as proto3 does. They take field numbers up to 15,
// whose tags have one byte.
const tagBytes = 1

func sizeOfMessage(size int) int { return tagBytes + protowire.SizeBytes(size) }

func sizeOfBytes(size int) int {
	if size == 0 {
		return 0
	}
	return sizeOfMessage(size)
}

func sizeOfNumber(n uint64) int {
	if n == 0 {
		return 0
	}
	return tagBytes + protowire.SizeVarint(n)
}

// appendMessageHead adds what precedes so many bytes of a field.
func appendMessageHead(b []byte, field protowire.Number, size int) []byte {
	b = append(b, byte(protowire.EncodeTag(field, protowire.BytesType)))
	return protowire.AppendVarint(b, uint64(size))
}

func appendBytes[T string | []byte](b []byte, field protowire.Number, value T) []byte {
	if len(value) == 0 {
		return b
	}
	return append(appendMessageHead(b, field, len(value)), value...)
}

func appendNumber(b []byte, field protowire.Number, n uint64) []byte {
	if n == 0 {
		return b
	}
	b = append(b, byte(protowire.EncodeTag(field, protowire.VarintType)))
	return protowire.AppendVarint(b, n)
}

// fieldReader walks over the fields of a message in one piece of memory. Unlike wireReader it passes over fields of any
// type, because a later release may add some.
type fieldReader struct {
	rest []byte
	err  error

	// The current field.
	tag    uint64
	number uint64
	bytes  []byte // without spare capacity, so that an append cannot overwrite what follows
}

// next moves to the next field. It reports false at the end, and after an error.
func (r *fieldReader) next() bool {
	if len(r.rest) == 0 {
		return false
	}
	tag, n := uint64(r.rest[0]), 1
	if tag >= 0x80 {
		tag, n = protowire.ConsumeVarint(r.rest)
	}
	field, kind := protowire.DecodeTag(tag)
	if n < 0 || !field.IsValid() {
		return r.fail(malformed("tag %d", tag))
	}
	rest := r.rest[n:]
	switch kind {
	case protowire.VarintType:
		r.number, n = protowire.ConsumeVarint(rest)
	case protowire.BytesType:
		var value []byte
		value, n = protowire.ConsumeBytes(rest)
		r.bytes = slices.Clip(value)
	default:
		n = protowire.ConsumeFieldValue(field, kind, rest)
	}
	if n < 0 {
		return r.fail(malformed("field %d: %v", field, protowire.ParseError(n)))
	}
	r.tag = tag
	r.rest = rest[n:]
	return true
}

func (r *fieldReader) fail(err error) bool {
	r.err = err
	r.rest = nil
	return false
}

func (r *fieldReader) isBytes(field protowire.Number) bool {
	return r.tag == protowire.EncodeTag(field, protowire.BytesType)
}

func (r *fieldReader) isNumber(field protowire.Number) bool {
	return r.tag == protowire.EncodeTag(field, protowire.VarintType)
}

// countFields returns how often a message has a field of bytes, up to its first error.
func countFields(message []byte, field protowire.Number) (count int) {
	in := fieldReader{rest: message}
	for in.next() {
		if in.isBytes(field) {
			count++
		}
	}
	return count
}
