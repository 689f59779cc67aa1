package kafka

import (
	"encoding/binary"
	"math"
	"time"
)

// incoming reads the fields of a request from the socket as they arrive. After an error it
// returns zeros.
type incoming struct {
	x        *exchange
	left     int // bytes of the request
	flexible bool
	elements int
	deadline time.Time
	scratch  [4]byte
	err      error
}

// resume follows a wait that was not the client's fault.
func (in *incoming) resume() { in.deadline = time.Now().Add(transferTimeout) }

func (in *incoming) fail(err error) {
	if in.err == nil {
		in.err = err
	}
}

func (in *incoming) has(n int) bool {
	if n > in.left {
		in.fail(malformed("%s request, version %d: %w", in.x.endpoint.name, in.x.version, errTruncated))
	}
	return in.err == nil
}

func (in *incoming) read(b []byte) []byte {
	if in.has(len(b)) {
		in.left -= len(b)
		in.err = in.x.conn.fill(b, in.deadline)
	}
	if in.err != nil {
		clear(b)
	}
	return b
}

func (in *incoming) skip(n int) {
	if n == 0 || !in.has(n) {
		return
	}
	b := buffer(1)
	defer recycle(b)
	for ; n > 0 && in.err == nil; n -= cap(b) {
		in.read(b[:min(n, cap(b))])
	}
}

func (in *incoming) int16() int16 { return int16(binary.BigEndian.Uint16(in.read(in.scratch[:2]))) }
func (in *incoming) int32() int32 { return int32(binary.BigEndian.Uint32(in.read(in.scratch[:4]))) }

func (in *incoming) uvarint() int {
	var v uint64
	for shift := 0; shift < 35; shift += 7 {
		b := in.read(in.scratch[:1])[0]
		v |= uint64(b&0x7f) << shift
		if b < 0x80 && v <= math.MaxInt32 {
			return int(v)
		}
	}
	in.has(math.MaxInt)
	return 0
}

// length reads a length or a count, which has width bytes in older versions. Null is 0.
func (in *incoming) length(width int) (n int) {
	switch {
	case in.flexible:
		n = in.uvarint() - 1
	case width == 2:
		n = int(in.int16())
	default:
		n = int(in.int32())
	}
	if !in.has(n) {
		return 0
	}
	return max(n, 0)
}

func (in *incoming) string() string {
	n := in.length(2)
	if n > math.MaxInt16 {
		in.fail(malformed("a string of %d bytes is over the limit of %d", n, math.MaxInt16))
	}
	in.hold(n)
	if in.err != nil {
		return ""
	}
	return string(in.read(make([]byte, n)))
}

// hold counts memory that is kept until the response is sent.
func (in *incoming) hold(n int) {
	if in.err == nil {
		in.err = takeMemory(in.x.conn.waiting, &in.x.decoded, n)
	}
}

// element counts an element of an array, and reports whether it can be read.
func (in *incoming) element() bool {
	in.elements++
	if in.elements > elementsMax {
		in.fail(protocolError{errTooManyElements})
	}
	in.hold(elementBytes)
	return in.err == nil
}

func (in *incoming) tags() {
	if !in.flexible {
		return
	}
	for n := in.uvarint(); n > 0 && in.element(); n-- {
		in.uvarint()
		in.skip(in.uvarint())
	}
}
