package rpc

import (
	"slices"
	"sync"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// The field of ReadPrefixResponse that has the runs, and the fields of a run, a PrefixEntries.
const (
	fieldPrefixRuns = 1

	fieldRunLog     = 1
	fieldRunLogID   = 2
	fieldRunEntries = 3
)

// PrefixFrame is a ReadPrefixResponse. Its entries are encoded and decoded without a message for each, which would take
// several times as long as the rest of a read.
type PrefixFrame struct {
	// Page is that of a received frame. Its entries share memory with each other, and with nothing else.
	Page api.PrefixPage

	entries *[]api.Match // of all runs of Page
	out     []byte
}

// entryLists holds the lists of received frames. For small entries, they are larger than the frames.
var entryLists = sync.Pool{New: func() any { return new([]api.Match) }}

// Free lets another frame reuse the lists of Page.Runs. The entries' data and headers stay valid. f may be nil.
func (f *PrefixFrame) Free() {
	if f == nil || f.entries == nil {
		return
	}
	clear(*f.entries)
	*f.entries = (*f.entries)[:0]
	entryLists.Put(f.entries)
	f.entries = nil
}

// NewPrefixFrame makes a frame of a copy of a page. Without valueHeaders, it leaves out the header that describes a
// large value.
func NewPrefixFrame(page api.PrefixPage, valueHeaders bool) (*PrefixFrame, error) {
	rest := prefixRestTo(page)
	size := proto.Size(rest)
	runSizes := make([]int, len(page.Runs))
	for i, run := range page.Runs {
		runSizes[i] = runSize(run, valueHeaders)
		size += sizeOfMessage(runSizes[i])
	}
	b := make([]byte, 0, size)
	for i, run := range page.Runs {
		b = appendMessageHead(b, fieldPrefixRuns, runSizes[i])
		b = appendRun(b, run, valueHeaders)
	}
	b, err := proto.MarshalOptions{}.MarshalAppend(b, rest)
	return &PrefixFrame{out: b}, err
}

// Size returns the bytes of a frame that is to be sent.
func (f *PrefixFrame) Size() int { return len(f.out) }

func (f *PrefixFrame) marshal() mem.BufferSlice { return mem.BufferSlice{mem.SliceBuffer(f.out)} }

// entryToSend returns an entry with the headers that the client gets, and the size of its large value, or 0.
func entryToSend(m *api.Match, valueHeaders bool) (*api.Match, uint64) {
	if len(m.Headers) == 0 {
		return m, 0
	}
	value, large := largevalue.Of(m.Headers)
	if large && !valueHeaders {
		m = &api.Match{Entry: fragment.Entry{Headers: largevalue.OwnHeaders(m.Headers)}, LSN: m.LSN, Time: m.Time}
	}
	return m, uint64(value.Bytes)
}

func runSize(run api.PrefixRun, valueHeaders bool) int {
	size := sizeOfBytes(len(run.Name)) + sizeOfNumber(uint64(run.Log))
	for i := range run.Entries {
		size += sizeOfMessage(entrySize(entryToSend(&run.Entries[i], valueHeaders)))
	}
	return size
}

func appendRun(b []byte, run api.PrefixRun, valueHeaders bool) []byte {
	b = appendBytes(b, fieldRunLog, run.Name)
	b = appendNumber(b, fieldRunLogID, uint64(run.Log))
	for i := range run.Entries {
		m, valueBytes := entryToSend(&run.Entries[i], valueHeaders)
		b = appendEntry(b, fieldRunEntries, m, valueBytes)
	}
	return b
}

func (f *PrefixFrame) unmarshal(data mem.BufferSlice) error {
	var runs []api.PrefixRun
	var others []byte
	f.entries = entryLists.Get().(*[]api.Match)
	in := fieldReader{message: data.Materialize()}
	for in.next() {
		if !in.isBytes(fieldPrefixRuns) {
			others = append(others, in.whole()...)
			continue
		}
		run, err := f.parseRun(in.bytes())
		if err != nil {
			return err
		}
		runs = append(runs, run)
	}
	if in.err != nil {
		return in.err
	}
	var rest logv1.ReadPrefixResponse
	if err := proto.Unmarshal(others, &rest); err != nil {
		return err
	}
	f.Page = prefixRestFrom(&rest)
	f.Page.Runs = runs
	return nil
}

// parseRun returns entries that point into b.
func (f *PrefixFrame) parseRun(b []byte) (run api.PrefixRun, _ error) {
	all := *f.entries
	first := len(all)
	var entries entryParser
	in := fieldReader{message: b}
	for in.next() {
		switch {
		case in.isBytes(fieldRunEntries):
			all = append(all, api.Match{})
			if err := entries.parse(&all[len(all)-1], in.bytes()); err != nil {
				return run, err
			}
		case in.isBytes(fieldRunLog):
			run.Name = string(in.bytes())
		case in.isNumber(fieldRunLogID):
			run.Log = fragment.LogID(in.number)
		}
	}
	*f.entries = all
	run.Entries = slices.Clip(all[first:])
	return run, in.err
}

// prefixRestTo converts all of a page but its runs.
func prefixRestTo(page api.PrefixPage) *logv1.ReadPrefixResponse {
	response := &logv1.ReadPrefixResponse{
		Position: page.Position, CaughtUp: page.CaughtUp,
		MissedDeletions: page.MissedDeletions, MayHaveMissed: page.MayHaveMissed, MayRepeat: page.MayRepeat,
	}
	for _, log := range page.DeletedLogs {
		response.DeletedLogs = append(response.DeletedLogs, &logv1.PrefixDeletedLog{Log: log.Name, LogId: uint64(log.Log)})
	}
	for _, t := range page.Trimmed {
		response.Trimmed = append(response.Trimmed, &logv1.PrefixTrim{Log: t.Name, LogId: uint64(t.Log), FromLsn: uint64(t.From), ToLsn: uint64(t.To)})
	}
	return response
}

// prefixRestFrom reverses prefixRestTo.
func prefixRestFrom(m *logv1.ReadPrefixResponse) api.PrefixPage {
	page := api.PrefixPage{
		Position: m.GetPosition(), CaughtUp: m.GetCaughtUp(),
		MissedDeletions: m.GetMissedDeletions(), MayHaveMissed: m.GetMayHaveMissed(), MayRepeat: m.GetMayRepeat(),
	}
	for _, log := range m.GetDeletedLogs() {
		page.DeletedLogs = append(page.DeletedLogs, api.DeletedLog{Name: log.GetLog(), Log: fragment.LogID(log.GetLogId())})
	}
	for _, t := range m.GetTrimmed() {
		trim := api.PrefixTrim{Name: t.GetLog(), Log: fragment.LogID(t.GetLogId()), From: fragment.LSN(t.GetFromLsn()), To: fragment.LSN(t.GetToLsn())}
		page.Trimmed = append(page.Trimmed, trim)
	}
	return page
}
