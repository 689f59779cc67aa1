package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"unicode/utf8"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/limits/readquota"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// A response ends with the first slice of the log that takes it past chunkBytes, so that the
// next one fetches no slice again. It ends within a slice only past chunkBytesMax, or when
// memory is short.
const (
	chunkBytes    = 4 << 20
	chunkBytesMax = 16 << 20
)

// chunk is the entries [from, to), or those of them that match, as a response's body.
type chunk struct {
	from, to fragment.LSN
	pieces   []piece
	bytes    int // of the pieces' data
	isJSON   bool
	upToDate bool           // set by get: the reader has all that it is promised
	cleaned  uint32         // sum of the checksums of its sparse batches
	filter   *filter.Filter // nil: none
	workEnd  uint64         // of the filter
	core     readquota.Core // for the filter
	warner   *warner

	hold            *listenerbudget.Hold
	held, allocated int // bytes of hold, and those of them that the pieces use
	most            int // bounds allocated, except for the first entry
	lacks           int // bytes that the first entry needs and did not get
}

// piece is whole entries: at most pieceBytes, or one larger entry. It is one event of an event
// stream. In a JSON stream each entry follows a comma, and there is room for a closing bracket.
type piece struct {
	data []byte
	size int          // what it may grow to
	to   fragment.LSN // after its last entry
}

var buffers = sync.Pool{New: func() any { return new([pieceBytes]byte) }}

// drop frees the first piece.
func (c *chunk) drop() {
	p := c.pieces[0]
	if p.size == pieceBytes {
		buffers.Put((*[pieceBytes]byte)(p.data[:pieceBytes]))
	}
	c.pieces[0], c.pieces = piece{}, c.pieces[1:]
	c.hold.Give(p.size)
}

// release ends the use of the chunk.
func (c *chunk) release() {
	for len(c.pieces) > 0 {
		c.drop()
	}
	c.hold.Release()
}

// length is how many bytes writeTo writes.
func (c *chunk) length() int {
	if c.isJSON {
		return max(c.bytes, 1) + 1
	}
	return c.bytes
}

// writeTo writes the chunk as one body, and frees what the client has got.
func (c *chunk) writeTo(w io.Writer) error {
	if c.isJSON {
		if len(c.pieces) == 0 {
			_, err := io.WriteString(w, "[]")
			return err
		}
		last := &c.pieces[len(c.pieces)-1]
		c.pieces[0].data[0] = '['
		last.data = append(last.data, ']')
	}
	for ; len(c.pieces) > 0; c.drop() {
		if _, err := w.Write(c.pieces[0].data); err != nil {
			return err
		}
	}
	return nil
}

var errResponsesFull = &api.BusyError{What: "too many bytes of responses are waiting for their readers"}

// errChunkFull ends the filling of a chunk.
var errChunkFull = errors.New("the response is full")

// read returns the first part of the entries [from, to), in at most about so many bytes.
// from 0 is the first LSN left.
func (s *Server) read(ctx context.Context, st stream, from, to fragment.LSN, q getRequest, most int) (*chunk, error) {
	f := q.filter
	c := &chunk{from: from, to: from, isJSON: st.isJSON(), filter: f, warner: q.warner, hold: s.holdResponse(ctx), most: most}
	if from >= to { // an append can return an offset behind an open transaction
		return c, nil
	}
	if f != nil {
		c.workEnd = f.Work() + chunkWork
		c.core = auth.From(ctx).ReadQuota().Core()
		defer f.Release()
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := c.fill(ctx, s, st.ID, to)
	// The wait comes after fill has closed its reader, whose prefetched slices other readers need.
	for err == errChunkFull && c.from == c.to {
		c.hold.Release()
		if c.held = c.lacks; c.hold.Take(ctx, c.lacks) != nil {
			return nil, errResponsesFull
		}
		err = c.fill(ctx, s, st.ID, to)
	}
	// An error behind some entries is left for the next request to meet.
	beginsWithValue := len(c.pieces) == 0 && errs.Has[*largevalue.UnexpectedError](err)
	if err != nil && c.from == c.to || beginsWithValue {
		c.release()
		return nil, st.explain(err)
	}
	c.hold.Give(c.held - c.allocated)
	return c, nil
}

func (c *chunk) fill(ctx context.Context, s *Server, log fragment.LogID, to fragment.LSN) error {
	gate, release := s.limitFetches(ctx)
	defer release()
	request := api.ReadRequest{Log: log, From: api.FromLSN, Value: uint64(c.from), To: to, Level: api.Level{AtLeast: to - 1}}
	request.Memory = &api.ReadMemory{FetchGate: gate}
	if c.from == 0 {
		request.From = api.FromEarliest
	}
	source, err := s.cfg.Logs.Read(ctx, request)
	if errs.Has[*api.BeyondTailError](err) { // the writer has these entries
		return fmt.Errorf("%w: this node is behind: %v", api.ErrUnavailable, err)
	} else if err != nil {
		return err
	}
	defer source.Close()
	c.from, c.to = source.Position(), source.Position()
	for c.to < to && c.bytes < chunkBytes && !c.workDone() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		part, err := source.Next(ctx)
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("%w: this node is behind", api.ErrUnavailable)
		} else if err != nil {
			return err
		}
		if err := c.warner.checkDeletions(c.to, part.Cleaned); err != nil {
			return err
		}
		if err := c.addBatches(ctx, log, part); err != nil {
			return err
		}
	}
	return nil
}

func (c *chunk) addBatches(ctx context.Context, log fragment.LogID, part api.Chunk) error {
	defer c.core.Release()
	for _, b := range part.Batches {
		if c.workDone() {
			return nil
		}
		if err := c.add(ctx, log, b, part.To); err != nil {
			return err
		}
	}
	return nil
}

func (c *chunk) workDone() bool { return c.filter != nil && c.filter.Work() >= c.workEnd }

// add takes the entries of a batch from c.to up to an LSN.
func (c *chunk) add(ctx context.Context, log fragment.LogID, b fragment.Batch, to fragment.LSN) error {
	lost := func(err error) error {
		return &api.DataLossError{Log: log, From: c.to, To: min(b.To(), to), Object: "(a batch in memory)", Err: err}
	}
	if err := b.Verify(log); err != nil {
		return lost(err)
	}
	var turn memlimit.LargeBatchTurn
	defer turn.Release()
	if err := c.core.TakeFor(ctx, &turn, b); err != nil {
		return err
	}
	entries, err := b.Entries()
	if err != nil {
		return lost(err)
	}
	if b.Sparse() && b.Count() > 0 {
		c.cleaned += b.PayloadChecksum()
	}
	for end := min(b.To(), to); c.to < end && !c.workDone(); {
		e, ok := entries.Next()
		lsn := entries.LSN()
		switch {
		case entries.Err() != nil:
			return lost(entries.Err())
		case !ok || lsn >= end:
			c.to = end
			continue
		case lsn < c.to:
			continue
		case largevalue.IsChunk(e.Headers):
			c.to = lsn + 1
			continue
		}
		if c.filter != nil {
			if !c.reserve(len(e.Data)) { // first, or the filter would count an entry that is not sent
				return errChunkFull
			}
			if matched, err := c.filter.Match(api.Match{Entry: e, LSN: lsn, Time: entries.Time()}); err != nil {
				return err
			} else if !matched {
				c.to = lsn + 1
				continue
			}
		}
		if err := largevalue.Refuse(lsn, e.Headers); err != nil {
			return err
		}
		// Other interfaces can append any bytes, which must not break the array. A batch does not
		// say which interface it came through, so every entry is checked.
		if c.isJSON && !(json.Valid(e.Data) && utf8.Valid(e.Data)) {
			if rest, ok := bytes.CutPrefix(e.Data, []byte("\ufeff")); ok && json.Valid(rest) && utf8.Valid(rest) {
				e.Data = rest // as a filter sees it
			} else if utf8.Valid(e.Data) {
				e.Data, _ = json.Marshal(string(e.Data)) // a string always encodes
			} else { // a JSON string cannot hold these bytes
				e.Data, _ = json.Marshal(map[string][]byte{"data_b64": e.Data}) // bytes always encode
			}
		}
		if !c.reserve(len(e.Data)) {
			return errChunkFull
		}
		c.put(e.Data, lsn)
	}
	return nil
}

// nextSize returns the size of the new piece that an entry of n bytes needs; 0: it fits into the last.
func (c *chunk) nextSize(n int) int {
	n += len(",]")
	switch last := len(c.pieces) - 1; {
	case last >= 0 && len(c.pieces[last].data)+n <= c.pieces[last].size:
		return 0
	case last < 0 && n <= listenerbudget.FreeBytes:
		return listenerbudget.FreeBytes
	}
	return max(n, pieceBytes)
}

// reserve takes the memory for an entry of n bytes. False: the chunk ends before that entry.
func (c *chunk) reserve(n int) bool {
	need := c.allocated + c.nextSize(n)
	if need <= c.held {
		return true
	}
	if len(c.pieces) > 0 && need > c.hold.Fair(c.most) || !c.hold.TryTake(need-c.held) {
		c.lacks = need
		return false
	}
	c.held = need
	return true
}

// put adds an entry for which reserve has succeeded.
func (c *chunk) put(data []byte, lsn fragment.LSN) {
	if size := c.nextSize(len(data)); size > 0 {
		p := piece{size: size} // a small first piece grows by append: most live responses have one entry
		if size == pieceBytes {
			p.data = buffers.Get().(*[pieceBytes]byte)[:0]
		} else if size > pieceBytes {
			p.data = make([]byte, 0, size)
		}
		c.pieces, c.allocated = append(c.pieces, p), c.allocated+size
	}
	p := &c.pieces[len(c.pieces)-1]
	if c.isJSON {
		p.data, c.bytes = append(p.data, ','), c.bytes+1
	}
	p.data, c.bytes = append(p.data, data...), c.bytes+len(data)
	p.to, c.to = lsn+1, lsn+1
}
