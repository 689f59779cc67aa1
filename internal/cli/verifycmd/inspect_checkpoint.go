package verifycmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"reflect"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// wholeObjects is a checkpoint.Reader on a source that gives only whole objects.
type wholeObjects func(ctx context.Context, key string) ([]byte, error)

func (read wholeObjects) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	b, err := read(ctx, key)
	if errors.Is(err, wpd.ErrNotFound) {
		err = fs.ErrNotExist
	}
	size := int64(len(b))
	return b[min(offset, size):min(offset+length, size)], size, err
}

// readCheckpoint reads the whole checkpoint if the object is its manifest or one of its
// parts, because neither can be checked without the other.
func (in *inspection) readCheckpoint(ctx context.Context, from checkpoint.Reader) error {
	id, ok := checkpoint.ParseKey(in.key)
	if !ok {
		return nil
	}
	if strings.HasPrefix(in.key, checkpoint.InterimPrefix) {
		from = checkpoint.InterimReader(from)
	}
	s, err := checkpoint.Read(ctx, from, id, nil)
	if err != nil && !errs.Has[*fragment.VersionError](err) && !errs.Damaged(err) {
		return err
	}
	if err != nil {
		in.err = fmt.Errorf("checkpoint %s: %w", id, err)
	}
	in.checkpoint, in.metadata = &id, s
	return nil
}

// metadataJSON shows what a checkpoint holds.
func metadataJSON(s *fsm.State) any {
	return plain(reflect.ValueOf(struct {
		Cluster    fsm.Cluster
		Applied    uint64
		Collection fsm.Collection
		Nodes      []*fsm.Node
		Chains     []*fsm.Chain
		Logs       []*fsm.Log
		Trash      []fsm.TrashItem
	}{s.Cluster(), s.AppliedIndex(), s.Collection(), slices.Collect(s.Nodes()), slices.Collect(s.Chains()), unpackedLogs(s), unpackedTrash(s)}))
}

func unpackedLogs(s *fsm.State) (all []*fsm.Log) {
	for l := range s.Logs("") {
		all = append(all, l.Unpacked())
	}
	return all
}

func unpackedTrash(s *fsm.State) (all []fsm.TrashItem) {
	for item := range s.Trash() {
		unpacked := *item
		unpacked.Logs = nil
		for _, l := range item.Logs {
			unpacked.Logs = append(unpacked.Logs, fsm.TrashedLog{Log: l.Unpacked(), Tail: l.Tail})
		}
		all = append(all, unpacked)
	}
	return all
}

func (p *inspectPrinter) metadata(s *fsm.State) {
	p.field("level", "%d", s.Cluster().Feature)
	var chains, cuts, logs, extents [][]string
	for c := range s.Chains() {
		state, seal := c.State.String(), "-"
		if c.Retired {
			state = "retired"
		}
		if c.State == fsm.ChainSealed {
			seal = num(c.Seal.At)
		}
		chains = append(chains, []string{num(c.Epoch), c.Node, num(c.Boot), state, seal, c.Seal.Index.Key})
		for _, x := range c.Cuts {
			cuts = append(cuts, []string{num(c.Epoch), num(x.From), num(x.To), x.Index.Key})
		}
	}
	var shared [][]string
	for l := range s.Logs("") {
		for _, x := range l.Shared() {
			shared = append(shared, []string{num(l.ID), num(x.Log), num(x.Attachment), num(x.Epoch), num(x.First), num(x.End)})
		}
		logs = append(logs, []string{num(l.ID), l.Name, num(l.First), generation(l.Generation, l.Term64), num(uint64(len(l.Holds))), timestamp(l.Created)})
		for _, x := range l.AllExtents() {
			end := "-"
			if x.End != 0 {
				end = num(x.End)
			}
			extents = append(extents, []string{num(l.ID), num(x.Attachment), num(x.Epoch), num(x.First), end})
		}
	}
	p.table("Chains", []string{"chain", "<node", "boot", "<state", "seal", "<seal index"}, chains)
	p.table("Cuts", []string{"chain", "from", "to", "<index"}, cuts)
	p.table("Logs", []string{"log", "<name", "first left", "generation", "holds", "<created"}, logs)
	p.table("Extents", []string{"log", "attachment", "chain", "from", "to"}, extents)
	p.table("Shared extents", []string{"fork", "of log", "attachment", "chain", "from", "to"}, shared)
	p.trash(s)
}

func (p *inspectPrinter) trash(s *fsm.State) {
	var rows [][]string
	for item := range s.Trash() {
		for _, l := range item.Logs {
			tail := "-"
			if l.Tail != 0 {
				tail = num(l.Tail)
			}
			rows = append(rows, []string{num(item.ID), num(l.ID), l.Name, num(l.Start()), tail, timestamp(item.Time)})
		}
	}
	p.table("Trash", []string{"item", "log", "<name", "first left", "tail", "<kept since"}, rows)
}
