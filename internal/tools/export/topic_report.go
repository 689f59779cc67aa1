package export

import (
	"fmt"

	"github.com/wpd-io/wpd"
)

// TopicReport says what a run did for a topic.
type TopicReport struct {
	Cluster string    `json:"cluster"`
	Topic   string    `json:"topic"`
	ID      wpd.LogID `json:"topic_id"`
	To      string    `json:"to"`
	Counts
	Filter     *FilterCounts     `json:"filter,omitempty"` // nil without one
	Columns    []Column          `json:"json_columns,omitempty"`
	Total      *Total            `json:"total,omitempty"` // nil without typed columns
	Partitions []PartitionReport `json:"partitions"`

	complete bool
}

// Started reports whether the run has written a file or completed a pass.
func (r TopicReport) Started() bool { return r.complete || r.Files > 0 }

// PartitionReport has the fields of a Report that differ between partitions, in offsets.
type PartitionReport struct {
	Partition       int       `json:"partition"`
	Entries         uint64    `json:"entries"`
	End             *uint64   `json:"end_offset"` // nil if no pass was complete
	Trimmed         []Offsets `json:"trimmed,omitempty"`
	Lost            []Offsets `json:"lost,omitempty"`
	MissedDeletions bool      `json:"missed_deletions,omitempty"`
	OpenTransaction bool      `json:"open_transaction,omitempty"` // it begins at End
	MayBeIncomplete bool      `json:"may_be_incomplete,omitempty"`
}

// Offsets is the offsets from From up to, but not including, To.
type Offsets struct {
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
}

// String names the first and the last offset.
func (o Offsets) String() string { return fmt.Sprintf("%d to %d", o.From, o.To-1) }

func offsetsOf(lsns []Range) (all []Offsets) {
	for _, r := range lsns {
		all = append(all, Offsets{uint64(r.From - 1), uint64(r.To - 1)})
	}
	return all
}

// Report says what has been done so far.
func (t *TopicExporter) Report() TopicReport {
	id := t.cfg.Identity
	stored := newTally(0)
	r := TopicReport{Cluster: id.Cluster, Topic: id.Log, ID: id.ID, To: t.cfg.To.URL(), Filter: filterCounts(t.cfg.Filter), complete: t.complete}
	for number, p := range t.parts {
		part := PartitionReport{Partition: number}
		if p.Exporter != nil {
			log := p.Report()
			r.add(log.Counts)
			stored.add(p.tally)
			part.Entries = log.Entries
			part.Trimmed = offsetsOf(log.Trimmed)
			part.Lost = offsetsOf(log.Lost)
			part.MissedDeletions = log.MissedDeletions
			if log.Tail > 0 {
				part.End = new(log.Tail - 1)
				part.OpenTransaction = log.OpenTransaction
				part.MayBeIncomplete = log.MayBeIncomplete
			}
		}
		r.Partitions = append(r.Partitions, part)
	}
	if t.manifest != nil && len(t.manifest.Columns) > 0 {
		sum, files := t.totals()
		r.Columns = t.manifest.Columns
		r.Values = stored.values(r.Columns)
		r.Total = &Total{sum.values(r.Columns), files - sum.files}
	}
	return r
}

// totals adds up the tallies of all files in the destination, and counts the files.
func (t *TopicExporter) totals() (sum *tally, files int) {
	sum = newTally(0)
	for _, p := range t.parts {
		if p.Exporter != nil && p.dest.tally != nil {
			sum.add(p.dest.tally)
			files += p.dest.fileCount
		}
	}
	return sum, files
}
