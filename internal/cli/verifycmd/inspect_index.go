package verifycmd

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// decodePart decodes the blocks of an index part. It reports false if the object's key is not that of a part.
func (in *inspection) decodePart() bool {
	_, id, isPart := checked.ParsePartKey(in.key)
	if !isPart {
		return false
	}
	in.isPart = true
	in.blocks, in.err = indexstore.DecodePart(in.Object, in.bytes)
	if in.err == nil {
		in.err = id.Check(in.Object, in.bytes)
	}
	return true
}

// storedIndex returns the index or the root that an intact object holds.
func (in *inspection) storedIndex() (indexstore.Index, error) {
	x, err := indexstore.Of(fragment.Object{Head: *in.x.Head, Directory: in.x.Directory})
	return x, fragment.At(err, in.Object, 0)
}

// listedBlock is a block as its root lists it.
type listedBlock struct {
	Holds      string              `json:"holds"` // rows or states
	Part       string              `json:"part"`  // the key of the first copy
	Offset     uint32              `json:"offset"`
	Length     uint32              `json:"length"`
	Log        fragment.LogID      `json:"log"`
	Attachment fragment.Attachment `json:"attachment"`
	LSN        fragment.LSN        `json:"lsn"`
}

// listedBlocks returns the blocks of a root, which may be nil.
func listedBlocks(r *indexstore.Root) (all []listedBlock) {
	for i, p := range r.Parts() {
		holds := "rows"
		if i >= len(r.Rows) {
			holds = "states"
		}
		for _, b := range p.Blocks {
			all = append(all, listedBlock{holds, p.ID.Keys(r.Epoch)[0], b.Offset, b.Length, b.First.Log, b.First.Attachment, b.First.LSN})
		}
	}
	return all
}

func (p *inspectPrinter) root(r *indexstore.Root) {
	var rows [][]string
	for _, b := range listedBlocks(r) {
		rows = append(rows, []string{b.Holds, num(b.Log), num(b.Attachment), num(b.LSN), num(b.Offset), num(b.Length), b.Part})
	}
	title := fmt.Sprintf("Blocks of the index of objects [%d, %d)", r.From, r.To)
	p.table(title, []string{"<holds", "from log", "attachment", "LSN", "at byte", "bytes", "<part"}, rows)
}

func (p *inspectPrinter) blocks(blocks []*fragment.Index) {
	for _, x := range blocks {
		if x.To == 0 { // a state block belongs to no one range of objects
			p.states("", x.States)
		} else {
			p.index(x)
		}
	}
}
