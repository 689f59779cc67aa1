package wpd

import (
	"context"
	"errors"
	"io"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// FilterCounts counts, by outcome, the entries that a filter has scanned. Each is in at most one of
// Matched, MissingField, NotJSON and Failed. For the rest, the expression was false.
//
// Its definition:
//
//	type FilterCounts struct {
//		Scanned      uint64
//		ScannedBytes uint64 // of their data
//		Matched      uint64
//		MissingField uint64 // the expression needed a header, JSON field or array element that is not there
//		NotJSON      uint64 // the expression needed json, and the entry is not JSON
//		Failed       uint64 // the expression failed otherwise, for example by comparing a string with a number
//	}
type FilterCounts = api.FilterCounts

// Where returns only the entries for which a CEL expression over lsn, time, size, headers, text,
// json, key, tombstone, offset and timestamp is true, for example
//
//	json.status >= 500 && headers["region"] == "eu"
//
// The service evaluates it, so only matching entries are sent to the client. An entry that lacks a
// field or is not JSON does not match, and Reader.Counts counts it. Limit counts matches, and Last
// counts all entries. The empty expression means no filter. docs/use/query.md has the details.
//
// Opening the reader fails with ErrInvalid if the expression is invalid. Reading fails with ErrInvalid if the
// expression is too expensive to evaluate for the entry at Reader.Position.
func Where(expression string) ReadOption {
	return func(o *api.ReaderOptions) { o.Where = expression }
}

// CountOnly returns no entries. When the reader has ended, Reader.Counts has the number of matches.
func CountOnly() ReadOption { return func(o *api.ReaderOptions) { o.CountOnly = true } }

// Counts returns the counts, by outcome, of the entries scanned so far, including matches that Next
// has yet to return. It is zero without Where and CountOnly.
func (r *Reader) Counts() FilterCounts {
	if r.filter == nil {
		return FilterCounts{}
	}
	return r.filter.page.Counts
}

// filtering is the source of a Reader with a filter.
type filtering struct {
	stream api.FilterStream
	page   api.FilterPage // holds only the matches that are not returned yet
}

func openFiltered(ctx context.Context, l *Log, r api.FilterRequest) (*Reader, error) {
	if err := l.client.check(); err != nil {
		return nil, err
	}
	stream, err := l.client.service.Filter(ctx, r)
	if err != nil {
		return nil, err
	}
	reader := &Reader{client: l.client, log: l.id, filter: &filtering{stream: stream}, pos: stream.Position()}
	reader.remote, _ = stream.(logservice.Remote)
	return reader, nil
}

// checkFilter has the service compile the expression, so that a wrong one fences no cursor.
func (l *Log) checkFilter(ctx context.Context, o api.ReaderOptions) error {
	if !o.Filters() {
		return nil
	}
	r, err := openFiltered(ctx, l, api.FilterRequest{ReadRequest: api.ReadRequest{Log: l.id, From: api.FromTail}, Where: o.Where, CountOnly: true})
	if err != nil {
		return err
	}
	return r.Close()
}

func (r *Reader) nextMatch(ctx context.Context) (Entry, error) {
	for {
		if err := r.noteCaughtUp(ctx); err != nil {
			return Entry{}, err
		}
		if len(r.filter.page.Matches) > 0 {
			return r.takeMatch(), nil
		}
		if err := r.fetchPage(ctx); err != nil {
			return Entry{}, err
		}
	}
}

func (r *Reader) nextMatches(ctx context.Context) ([]Entry, error) {
	if err := r.noteCaughtUp(ctx); err != nil {
		return nil, err
	}
	if len(r.filter.page.Matches) == 0 {
		if err := r.fetchPage(ctx); err != nil {
			return nil, err
		}
	}
	r.batch = r.batch[:0]
	for len(r.filter.page.Matches) > 0 {
		r.batch = append(r.batch, r.takeMatch())
	}
	return r.batch, nil
}

// takeMatch returns the page's next match. The reader's position never moves past a match that has
// not been returned.
func (r *Reader) takeMatch() Entry {
	page := &r.filter.page
	m := page.Matches[0]
	page.Matches = page.Matches[1:]
	r.pos = r.warner.options.Request.Past(m.LSN, m.LSN+1)
	if len(page.Matches) == 0 {
		r.pos = page.Next
	}
	m.Entry = r.client.ownEntry(m.Entry)
	return Entry{LSN: m.LSN, Time: timeOf(m.Time), Headers: m.Headers, Data: m.Data}
}

func (r *Reader) fetchPage(ctx context.Context) error {
	if r.done != nil {
		return r.done
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	page, err := whileOpen(ctx, r.client, r.filter.stream.Next)
	r.noteIncarnation()
	r.shareHistory(page.Next)
	if err == nil {
		if r.backward == nil {
			r.done = r.warner.checkDeletions(r.pos, page.Cleaned)
		}
		if r.done != nil {
			return r.done
		}
		passed := max(page.Next, r.pos) - min(page.Next, r.pos)
		r.warner.notePassed(passed, page.Counts.Scanned-r.filter.page.Counts.Scanned, page.Cleaned)
		r.noteReached(page.Next)
		r.filter.page = page
		r.tail = page.Tail
		r.age = page.Age
	} else if errors.Is(err, io.EOF) && r.backward != nil {
		r.backward.openTransaction, r.backward.tailUnconfirmed = page.OpenTransaction, page.TailUnconfirmed
		err = r.finishBackward()
	} else if errors.Is(err, io.EOF) {
		err = r.finish(ctx, page.OpenTransaction, page.TailUnconfirmed)
	} else if r.endsQuietly(err) {
		err = r.endWith(io.EOF)
	}
	r.noteLoss(err)
	if len(page.Matches) == 0 {
		r.pos = r.filter.stream.Position()
	}
	r.endPageAtValue()
	return err
}
