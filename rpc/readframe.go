package rpc

import (
	"fmt"
	"sync"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// fieldReadData is the field of ReadResponse that has bytes of batches.
const fieldReadData = 3

// ReadFrame is a ReadResponse: either a Message (start, chunk or loss) or bytes of batches. Call Free when done with a
// received frame. It is not safe for concurrent use.
type ReadFrame struct {
	Message *logv1.ReadResponse // nil: bytes

	out  mem.BufferSlice
	in   *mem.Reader
	left int
}

// NewReadData makes a frame of a copy of data, which must have at most
// ReadFrameBytes in all.
func NewReadData(data ...[]byte) *ReadFrame {
	n := 0
	for _, d := range data {
		n += len(d)
	}
	pool := mem.DefaultBufferPool()
	if n+readHeadBytes > frameStepBytes {
		pool = &dataFrames
	}
	b := pool.Get(n + readHeadBytes)
	to := protowire.AppendTag((*b)[:0], fieldReadData, protowire.BytesType)
	to = protowire.AppendVarint(to, uint64(n))
	for _, d := range data {
		to = append(to, d...)
	}
	*b = to
	return &ReadFrame{out: mem.BufferSlice{mem.NewBuffer(b, pool)}}
}

const (
	// readHeadBytes is an upper bound of the header before a frame's data.
	readHeadBytes = 8
	// frameStepBytes is the difference between two sizes of buffers.
	frameStepBytes = 4 << 10
)

// dataFrames has the buffers of frames above frameStepBytes. gRPC's own pool clears each buffer, and has so few sizes
// that a slow reader would pin up to thirty times what is sent to it.
var dataFrames framePool

// framePool has a pool for each multiple of frameStepBytes that a frame may need.
type framePool [ReadFrameBytes/frameStepBytes + 2]sync.Pool

// Get implements mem.BufferPool. The buffer may hold what was in it before.
func (p *framePool) Get(n int) *[]byte {
	steps := (n + frameStepBytes - 1) / frameStepBytes
	if steps < len(p) {
		if b, ok := p[steps].Get().(*[]byte); ok {
			*b = (*b)[:n]
			return b
		}
	}
	b := make([]byte, n, steps*frameStepBytes)
	return &b
}

// Put implements mem.BufferPool.
func (p *framePool) Put(b *[]byte) {
	if steps := cap(*b) / frameStepBytes; steps < len(p) {
		p[steps].Put(b)
	}
}

func (f *ReadFrame) marshal() (mem.BufferSlice, error) {
	if f.Message != nil {
		return marshalProto(f.Message)
	}
	return f.out, nil
}

func (f *ReadFrame) unmarshal(data mem.BufferSlice) error {
	f.Free()
	in := data.Reader()
	field, kind, n, err := wireReader{in}.field()
	if err == nil && field == fieldReadData && kind == protowire.BytesType && int(n) == in.Remaining() {
		f.Message, f.in, f.left = nil, in, int(n)
		return nil
	}
	_ = in.Close() // it never fails
	f.Message = new(logv1.ReadResponse)
	if err := unmarshalProto(data, f.Message); err != nil {
		return err
	}
	if _, ok := f.Message.Kind.(*logv1.ReadResponse_Data); ok || f.Message.Kind == nil {
		return malformed("a ReadResponse with none or with more than one of its fields")
	}
	return nil
}

// DataBytes is how many bytes are left to copy.
func (f *ReadFrame) DataBytes() int { return f.left }

// Copy reads the next len(to) bytes. It panics if fewer are left.
func (f *ReadFrame) Copy(to []byte) {
	if len(to) > f.left {
		panic(fmt.Sprintf("%d bytes of a message that has %d left", len(to), f.left))
	}
	f.left -= len(to)
	for len(to) > 0 {
		n, err := f.in.Read(to)
		if err != nil {
			panic(fmt.Sprintf("%d bytes of a message are gone: %v", len(to), err)) // its length was checked
		}
		to = to[n:]
	}
}

// Free releases the received buffers. It is idempotent.
func (f *ReadFrame) Free() {
	if f.in != nil {
		_ = f.in.Close() // it never fails
		f.in, f.left = nil, 0
	}
}
