package decoder

import (
	"errors"
	"fmt"
	"hash/crc32"
)

// ErrDamaged is what every error about bytes is.
var ErrDamaged = errors.New("not as docs/internals/format.md says")

// The kinds of objects.
const (
	Fragment = 1 + iota
	Opening
	Seal
	Gap
	IndexObject
	Pack
	RootObject
)

// Object is one object of a chain, an index object or a pack. Its fields have the names,
// and the order, of the document.
type Object struct {
	Kind                 byte
	Epoch, N             uint64
	Nonce                [16]byte
	Durable              uint64
	Cluster              [16]byte
	Incarnation, Applied uint64
	Time                 int64

	Opening   *ChainOpening
	Seal      *Boot
	Slices    []Slice
	Ends      []End // of the object before
	Attached  []Attached
	States    []State
	Index     *Index
	Recovered *Recovered
	Journals  uint64 // how many the chain has; 0 if its opening does not say
	Level     uint64 // the cluster's feature level; 0 if the opening does not say
	Root      *Root

	JournalBuckets []JournalBucket // empty unless the journals are in buckets
}

// Sizes of the parts of an object.
const (
	headLen   = 112
	footLen   = 64
	objectMax = 16<<20 - 1
)

var castagnoli = crc32.MakeTable(0x82F63B78)

func crc(parts ...[]byte) (sum uint32) {
	for _, p := range parts {
		sum = crc32.Update(sum, castagnoli, p)
	}
	return sum
}

// must ends what attempt has begun, unless something is as it must be.
func must(ok bool, what string, args ...any) {
	if !ok {
		panic(fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(what, args...)))
	}
}

// attempt returns what must throws in f, and makes an error of a read beyond the end
// of some bytes, which is how most damage to a length shows.
func attempt(f func()) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case error:
			if err = r; !errors.Is(r, ErrDamaged) {
				err = fmt.Errorf("%w: %w", ErrDamaged, r)
			}
		default:
			panic(r)
		}
	}()
	f()
	return nil
}

// Decode reads an object, from the back. The result shares memory with b.
func Decode(b []byte) (*Object, error) { return DecodeWithKeys(b, nil) }

// DecodeWithKeys is Decode, and decrypts the batches whose key it is given. keys may be nil.
func DecodeWithKeys(b []byte, keys Keys) (*Object, error) {
	o := new(Object)
	if err := attempt(func() { o.decode(b, keys) }); err != nil {
		return nil, err
	}
	return o, nil
}

func (o *Object) decode(b []byte, keys Keys) {
	must(len(b) >= headLen+footLen && len(b) <= objectMax, "an object of %d bytes", len(b))
	foot := b[len(b)-footLen:]
	must(string(foot[60:]) == "FDPW" && foot[56] == 1 && u16(foot[58:]) == 0, "footer")
	at, length := u64(foot), uint64(u32(foot[8:]))
	must(at >= headLen && at < objectMax && at+length+footLen == uint64(len(b)), "length")
	head, dir := b[:headLen], b[at:at+length]
	must(crc(dir) == u32(foot[12:]), "directory checksum")
	must(crc(head, dir, foot[:52], foot[56:]) == u32(foot[52:]), "last checksum")
	must(string(head[:4]) == "WPDF" && head[4] == 1 && head[6] == 0 && u16(head[104:]) == headLen, "header")
	must(crc(head[:60], head[64:]) == u32(head[60:]) && u32(head[60:]) == u32(foot[48:]), "header checksum")
	must(string(head[8:40]) == string(foot[16:48]) && head[5] == foot[57], "the footer is of another header")
	must(u64(head[48:]) == at && uint64(u32(head[56:])) == length, "place of the directory")
	*o = Object{
		Kind: head[5], Epoch: u64(head[8:]), N: u64(head[16:]), Nonce: [16]byte(head[24:40]), Durable: u64(head[40:]),
		Cluster: [16]byte(head[64:80]), Incarnation: u64(head[80:]), Applied: u64(head[88:]), Time: int64(u64(head[96:])),
	}
	o.directory(dir)
	o.checkKind()
	end, last := uint64(headLen), new(Slice)
	for i := range o.Slices {
		s := &o.Slices[i]
		must(s.Offset == end, "a hole between slices")
		must(s.Log > last.Log || o.Kind == Pack && s.Log == last.Log && s.First >= last.First+last.Count, "slices out of order")
		last = s
		end += s.Length
		s.batches(b[s.Offset:end], o.Epoch, keys)
	}
	must(end == at, "a hole before the directory")
}

// checkKind holds an object against the table of kinds.
func (o *Object) checkKind() {
	must(o.Kind >= Fragment && o.Kind <= RootObject, "kind %d", o.Kind)
	must((o.Kind == RootObject) == (o.Root != nil) && (o.Root == nil || o.Index == nil), "a section for roots")
	must((o.Kind == Opening) == (o.Opening != nil), "a section for openings")
	must((o.Kind == Seal || o.Kind == Gap) == (o.Seal != nil), "a section for seals")
	must(o.Kind == Fragment || (o.Kind == Pack) == (o.Slices != nil), "slices")
	must(o.Index == nil || o.Kind == IndexObject || o.Kind != Pack && !o.Index.Compacted, "an index in kind %d", o.Kind)
	must((o.Kind == Opening) == (o.N == 0) || o.Kind == IndexObject, "number %d", o.N)
	must(o.Kind != IndexObject || o.Index != nil && o.Index.To == o.N, "index")
}
