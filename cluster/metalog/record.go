package metalog

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
)

// Prefix starts the keys of all records.
const Prefix = "metadata/"

// Key is the key of the record whose first command has that incarnation and index.
func Key(id checkpoint.ID) string { return Prefix + id.String() }

// ParseKey is the inverse of Key.
func ParseKey(key string) (id checkpoint.ID, ok bool) {
	_, err := fmt.Sscanf(key, Prefix+"%16x-%16x", &id.Incarnation, &id.Index)
	return id, err == nil && Key(id) == key
}

// after returns the id of the record that follows a state. Metadata begin in incarnation 1.
func after(s *fsm.State) checkpoint.ID {
	return checkpoint.ID{Incarnation: max(s.Cluster().Incarnation, 1), Index: s.AppliedIndex() + 1}
}

// Head is the beginning of a record.
type Head struct {
	ID      checkpoint.ID // of its first command
	Fence   bool
	Nonce   fragment.Nonce // of the instance that wrote it
	Cluster fragment.ClusterID
}

// Record is one object of the log.
type Record struct {
	Head
	Commands [][]byte // at least one, each from fsm.Encode
}

// next returns the id of the record that follows r.
func (r *Record) next() checkpoint.ID {
	return checkpoint.ID{Incarnation: r.ID.Incarnation, Index: r.ID.Index + uint64(len(r.Commands))}
}

// A record is
//
//	magic        "WPDM"
//	version      u16   1
//	kind         u16   1: commands; 2: a fence
//	nonce        16 bytes
//	cluster      16 bytes
//	incarnation  u64
//	index        u64
//	commands           each a u32 length and that many bytes
//	checksum     u32   CRC32C of all before it
//
// in little-endian order. A create recognizes its own object by its length and its first and last
// 64 bytes, so the nonce must lie there.
const (
	magic   = "WPDM"
	version = 1

	kindCommands = 1
	kindFence    = 2

	// HeadLen is how many bytes DecodeHead needs.
	HeadLen     = 56
	lengthLen   = 4
	checksumLen = 4
)

// Encode returns the record's bytes.
func (r *Record) Encode() []byte {
	kind := uint16(kindCommands)
	if r.Fence {
		kind = kindFence
	}
	b := []byte(magic)
	b = binary.LittleEndian.AppendUint16(b, version)
	b = binary.LittleEndian.AppendUint16(b, kind)
	b = append(b, r.Nonce[:]...)
	b = append(b, r.Cluster[:]...)
	b = binary.LittleEndian.AppendUint64(b, r.ID.Incarnation)
	b = binary.LittleEndian.AppendUint64(b, r.ID.Index)
	for _, c := range r.Commands {
		b = binary.LittleEndian.AppendUint32(b, uint32(len(c)))
		b = append(b, c...)
	}
	return binary.LittleEndian.AppendUint32(b, fragment.Checksum(b))
}

// DecodeHead reads the head of the record at a key, and verifies no checksum. Errors:
// *fragment.CorruptError, *fragment.VersionError.
func DecodeHead(key string, b []byte) (Head, error) {
	if len(b) < HeadLen || string(b[:len(magic)]) != magic {
		return Head{}, corrupt(key, "it is not a metadata record")
	}
	if v := binary.LittleEndian.Uint16(b[4:]); v != version {
		return Head{}, fragment.At(&fragment.VersionError{What: "metadata record", Have: uint64(v), Know: version}, key, 0)
	}
	kind := binary.LittleEndian.Uint16(b[6:])
	if kind != kindCommands && kind != kindFence {
		return Head{}, corrupt(key, "it has the unknown kind %d", kind)
	}
	h := Head{
		Fence:   kind == kindFence,
		Nonce:   fragment.Nonce(b[8:24]),
		Cluster: fragment.ClusterID(b[24:40]),
		ID:      checkpoint.ID{Incarnation: binary.LittleEndian.Uint64(b[40:]), Index: binary.LittleEndian.Uint64(b[48:])},
	}
	if Key(h.ID) != key {
		return Head{}, corrupt(key, "it says that it is %s", Key(h.ID))
	}
	return h, nil
}

// Decode reads the record at a key. The commands share memory with b. Errors: those of DecodeHead.
func Decode(key string, b []byte) (*Record, error) {
	if len(b) < HeadLen+checksumLen {
		return nil, corrupt(key, "it has only %d bytes", len(b))
	}
	body := b[:len(b)-checksumLen]
	want := binary.LittleEndian.Uint32(b[len(body):])
	if have := fragment.Checksum(body); have != want {
		return nil, corrupt(key, "its checksum is %08x, not %08x", have, want)
	}
	head, err := DecodeHead(key, body)
	if err != nil {
		return nil, err
	}
	r := &Record{Head: head}
	for rest := body[HeadLen:]; len(rest) > 0; {
		if len(rest) < lengthLen {
			return nil, corrupt(key, "it ends within a length")
		}
		n := uint64(binary.LittleEndian.Uint32(rest))
		rest = rest[lengthLen:]
		if n > uint64(len(rest)) {
			return nil, corrupt(key, "it ends within a command")
		}
		r.Commands = append(r.Commands, rest[:n])
		rest = rest[n:]
	}
	if len(r.Commands) == 0 {
		return nil, corrupt(key, "it has no command")
	}
	return r, nil
}

// Read fetches a record. Errors: fs.ErrNotExist, those of Decode, the store's.
func Read(ctx context.Context, store checkpoint.Reader, id checkpoint.ID) (*Record, error) {
	return checked.Twice(func() (*Record, error) {
		b, _, err := store.ReadRange(ctx, Key(id), 0, fragment.ObjectBytesMax)
		if err != nil {
			return nil, errs.Object("read", Key(id), err)
		}
		return Decode(Key(id), b)
	})
}

func corrupt(key, format string, args ...any) error {
	return &fragment.CorruptError{Object: key, Reason: fmt.Sprintf(format, args...)}
}
