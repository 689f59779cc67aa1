package rpc

import (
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
	message []byte
	err     error

	// The current field. It has offsets and no slices, because storing pointers would take most of the time.
	tag        uint64
	number     uint64 // the value of a varint, or the length of bytes
	start, end int    // with its tag
}

// next moves to the next field. It reports false at the end, and after an error.
func (r *fieldReader) next() bool {
	r.start = r.end
	rest := r.message[r.start:]
	if len(rest) == 0 {
		return false
	}
	tag, tagSize := uint64(rest[0]), tagBytes
	if tag >= 0x80 {
		tag, tagSize = protowire.ConsumeVarint(rest)
	}
	field, kind := protowire.DecodeTag(tag)
	if tagSize < 0 || !field.IsValid() {
		return r.fail(malformed("tag %d", tag))
	}
	rest = rest[tagSize:]
	var size int
	switch {
	case kind != protowire.VarintType && kind != protowire.BytesType:
		size = protowire.ConsumeFieldValue(field, kind, rest)
	case len(rest) > 0 && rest[0] < 0x80:
		r.number, size = uint64(rest[0]), 1
	default:
		r.number, size = protowire.ConsumeVarint(rest)
	}
	if size < 0 {
		return r.fail(malformed("field %d: %v", field, protowire.ParseError(size)))
	}
	if kind == protowire.BytesType {
		if r.number > uint64(len(rest)-size) {
			return r.fail(malformed("field %d is cut off", field))
		}
		size += int(r.number)
	}
	r.tag = tag
	r.end += tagSize + size
	return true
}

// bytes returns the value of the current field. It has no spare capacity, so an append cannot overwrite what follows.
func (r *fieldReader) bytes() []byte { return r.message[r.end-int(r.number) : r.end : r.end] }

// whole returns the current field with its tag.
func (r *fieldReader) whole() []byte { return r.message[r.start:r.end] }

func (r *fieldReader) fail(err error) bool {
	r.err = err
	r.end = len(r.message)
	return false
}

func (r *fieldReader) isBytes(field protowire.Number) bool {
	return r.tag == protowire.EncodeTag(field, protowire.BytesType)
}

func (r *fieldReader) isNumber(field protowire.Number) bool {
	return r.tag == protowire.EncodeTag(field, protowire.VarintType)
}
