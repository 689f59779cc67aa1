package httpapi

import (
	"cmp"
	"context"
	"net/http"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// A response of /v1/entries names its end in a header, before it has read its entries. In a log that is
// compacted by key, that takes two more steps.

// endOfLimit returns the LSN at which a read with To and Limit ends, and whether it has reached its limit there.
// It has to count the entries of the cleaned part, and all if the log skips LSNs for transactions. A later cleaning
// can only leave fewer entries before that LSN.
func (s *Server) endOfLimit(ctx context.Context, r api.ReadRequest, skips bool) (end fragment.LSN, full bool, _ error) {
	gate, release := s.limitFetches(ctx)
	defer release()
	r.Memory = &api.ReadMemory{FetchGate: gate}
	source, err := s.cfg.Logs.Read(ctx, r)
	if err != nil {
		return 0, false, err
	}
	defer source.Close()
	at, left := source.Position(), r.Limit
	for at < r.To && left > 0 {
		c, err := source.Next(ctx)
		if errs.Has[*api.DataLossError](err) { // the response reports it, after the entries before it
			break
		} else if err != nil {
			return 0, false, err
		}
		at = c.To
		left -= c.Count()
		if !skips && !c.Batches[0].Sparse() {
			break
		}
	}
	end = at + fragment.LSN(left)
	return min(r.To, end), end <= r.To, nil
}

// checkOvertaken fails a read if a cleaning has passed its end meanwhile. The response then lacks
// the keys whose values lie beyond that end, and must not be taken for the whole table. A page that
// its limit has ended is not taken for that.
func (e *entriesRead) checkOvertaken(ctx context.Context) error {
	if e.paged || e.left == 0 || !e.scan.InCleanedPart() {
		return nil
	}
	now, err := e.s.cfg.Logs.Find(ctx, e.name, false)
	if err == nil && now.ID == e.st.ID && now.CleanedTo > max(e.to, e.st.CleanedTo) {
		return conflict("compaction by key has overtaken this read, so some keys have their values after its end: read on from LSN %d", e.to)
	}
	return err
}

// setLife gives Log-Life the ending of warner.offset, for a client that goes on at a plain LSN. That may follow any
// line, so the ending is that of the first page, even if the read has left the cleaned part since.
func (e *entriesRead) setLife(h http.Header) {
	// The reader may go on after any line. The mark covers all lines but those of a follower that are appended later.
	h.Set("Log-Life", e.st.life().String()+e.st.historyAt(e.state.Tail).String())
	if e.st.Level >= api.LevelFirstPass {
		const lowestResume = 2
		ending := cmp.Or(e.firstPage, &e.warner.deletions).Ending(lowestResume)
		h.Set("Log-Life", h.Get("Log-Life")+ending)
	}
}

// checkDeletions is that of the warner. Once the headers are sent, only the last line can warn the client.
func (e *entriesRead) checkDeletions(at fragment.LSN, part api.CleanedPart) error {
	warned := e.warner.deletions.Missed != 0
	if err := e.warner.checkDeletions(at, part); err != nil {
		return err
	}
	if e.firstPage == nil {
		e.firstPage = new(e.warner.deletions)
	}
	if missed := e.warner.deletions.Missed; missed != 0 && !warned && e.headersSent {
		return conflict("the read may have missed deletions: tombstones up to LSN %d have expired during it; "+
			"build the table anew from the earliest entry, or read on from LSN %d without them", missed, at)
	}
	return nil
}
