package decoder

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
)

type (
	// Root says in which parts the blocks of an index are.
	Root struct {
		From, Compacted uint64
		Rows, States    []Part
	}
	// Part is an object that holds blocks.
	Part struct {
		To     uint64
		Job    Job
		Digest [16]byte
		Blocks []Block
	}
	// Block is an index object within a part.
	Block struct {
		Log, Attachment, LSN, Length uint64
		Sum                          uint32
	}
)

func (c *cursor) root() *Root {
	r := &Root{From: c.uvarint(), Compacted: c.uvarint()}
	must(r.Compacted <= 1, "compacted is %d", r.Compacted)
	r.Rows = c.parts()
	r.States = c.parts()
	return r
}

func (c *cursor) parts() []Part {
	var last Block
	return list(c, func() Part {
		p := Part{To: c.uvarint(), Job: Job{c.uvarint(), c.uvarint()}, Digest: [16]byte(c.take(16))}
		p.Blocks = list(c, func() Block {
			b := Block{Log: last.Log + c.uvarint(), Attachment: c.uvarint(), LSN: c.uvarint(), Length: c.uvarint(), Sum: c.u32()}
			order := cmp.Or(cmp.Compare(b.Log, last.Log), cmp.Compare(b.Attachment, last.Attachment), cmp.Compare(b.LSN, last.LSN))
			must(order > 0, "blocks out of order")
			last = b
			return b
		})
		must(len(p.Blocks) > 0, "a part without blocks")
		return p
	})
}

// deleted reads the section of deleted producers.
func (o *Object) deleted(c *cursor) {
	states := [2][]State{o.States}
	if o.Index != nil {
		states[1] = o.Index.States
	}
	for _, of := range states {
		for range c.uvarint() {
			s := &of[c.uvarint()]
			var id uint64
			s.Deleted = list(c, func() uint64 {
				step := c.uvarint()
				must(step > 0, "deleted producers out of order")
				id += step
				return id
			})
		}
	}
}

// IndexOf returns the index that an index object or a root stands for. get returns the object at a key.
func IndexOf(o *Object, get func(key string) ([]byte, error)) (x *Index, err error) {
	err = attempt(func() { x = indexOf(o, get) })
	return x, err
}

func indexOf(o *Object, get func(key string) ([]byte, error)) *Index {
	if o.Kind != RootObject {
		must(o.Kind == IndexObject, "kind %d in place of an index", o.Kind)
		return o.Index
	}
	x := &Index{From: o.Root.From, To: o.N, Compacted: o.Root.Compacted == 1}
	for _, b := range blocksOf(o, o.Root.Rows, get) {
		must(b.From == x.From && b.To == x.To && b.Compacted == x.Compacted, "a row block of another index")
		x.addRows(b)
	}
	slices.SortFunc(x.Objects, func(a, b Listed) int {
		return cmp.Or(cmp.Compare(a.Job.Incarnation, b.Job.Incarnation), cmp.Compare(a.Job.Index, b.Job.Index), cmp.Compare(a.N, b.N))
	})
	x.Objects = slices.Compact(x.Objects)
	for _, b := range blocksOf(o, o.Root.States, get) {
		must(b.From == 0 && b.To == 0 && b.Logs == nil, "a state block with rows")
		for _, s := range b.States {
			i, found := slices.BinarySearchFunc(x.States, s.Log, func(s State, log uint64) int { return cmp.Compare(s.Log, log) })
			must(found, "producers of log %d, which has no end", s.Log)
			whole := &x.States[i]
			whole.Producers = s.Producers
			whole.Stream = s.Stream
			whole.Kafka = s.Kafka
			whole.Txns = s.Txns
		}
	}
	return x
}

// addRows appends a row block. It may continue the last log of the block before.
func (x *Index) addRows(b *Index) {
	x.Objects = append(x.Objects, b.Objects...)
	x.Dropped = append(x.Dropped, b.Dropped...)
	for _, l := range b.Logs {
		if last := len(x.Logs) - 1; last >= 0 && x.Logs[last].Attachment == l.Attachment && x.Logs[last].Log == l.Log {
			x.Logs[last].Rows = append(x.Logs[last].Rows, l.Rows...)
		} else {
			x.Logs = append(x.Logs, l)
		}
	}
	for _, s := range b.States {
		if last := len(x.States) - 1; last < 0 || x.States[last].Log != s.Log {
			x.States = append(x.States, s)
		}
	}
}

func blocksOf(root *Object, parts []Part, get func(key string) ([]byte, error)) (all []*Index) {
	for _, p := range parts {
		body := p.read(root.Epoch, get)
		for _, b := range p.Blocks {
			must(crc(body[:b.Length]) == b.Sum, "the checksum of a block")
			o := new(Object)
			o.decode(body[:b.Length], nil)
			must(o.Kind == IndexObject && o.Cluster == root.Cluster && o.Epoch == root.Epoch, "a block of another chain")
			all = append(all, o.Index)
			body = body[b.Length:]
		}
		must(len(body) == 0, "bytes behind the last block of a part")
	}
	return all
}

// read returns the first intact copy.
func (p Part) read(epoch uint64, get func(key string) ([]byte, error)) []byte {
	var errs []error
	for _, name := range []string{"a", "b"} {
		key := fmt.Sprintf("index/%016x/part-%016x-%s-%x-%s", epoch, p.To, p.Job.name(), p.Digest, name)
		body, err := get(key)
		if digest := sha256.Sum256(body); err == nil && [16]byte(digest[:16]) != p.Digest {
			err = errors.New("it has another digest")
		}
		if err == nil {
			return body
		}
		errs = append(errs, fmt.Errorf("read %s: %w", key, err))
	}
	panic(errors.Join(errs...))
}
