package producers

import (
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Named describes the producer with the name. The result has one element or none.
func (p *Table) Named(name string) []api.ProducerInfo {
	id := p.byName[name]
	if id == 0 {
		return nil
	}
	return []api.ProducerInfo{infoOf(p.byID[id])}
}

// List describes up to limit named producers whose names sort after after, in the order of their names.
func (p *Table) List(after string, limit int) []api.ProducerInfo {
	names := slices.DeleteFunc(slices.Collect(maps.Keys(p.byName)), func(name string) bool { return name <= after })
	slices.Sort(names)
	var all []api.ProducerInfo
	for _, name := range names[:min(limit, len(names))] {
		all = append(all, infoOf(p.byID[p.byName[name]]))
	}
	return all
}

func infoOf(p *fragment.ProducerState) api.ProducerInfo {
	info := api.ProducerInfo{Name: p.Name, ID: p.ID, Epoch: p.Epoch, Last: p.Last}
	if k := len(p.Batches); k > 0 {
		b := p.Batches[k-1]
		info.LastLSN = b.From + fragment.LSN(b.Count) - 1
		info.Time = time.UnixMicro(int64(b.Time)) // p.Time may be that of an open
	}
	return info
}
