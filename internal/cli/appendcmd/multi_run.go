package appendcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/txn"
)

// multiPart is the input for one log.
type multiPart struct {
	wpd.Part
	Name string
}

// awaitMulti reads the whole input of an atomic append to several logs. It adds the headers to each entry.
// A read that waits for input cannot be stopped, so it goes on in the background if ctx ends first.
func awaitMulti(ctx context.Context, in io.Reader, headers []wpd.Header) ([]multiPart, error) {
	var parts []multiPart
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		parts, err = readMulti(in, headers)
	}()
	select {
	case <-done:
		return parts, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func readMulti(in io.Reader, headers []wpd.Header) (parts []multiPart, _ error) {
	lines := lineDecoder{r: bufio.NewReader(in), most: 7 * txn.AtomicBytesMax}
	var size txn.Size
	for {
		line, _, err := lines.line()
		line = jsonlines.Trim(line)
		switch {
		case errors.Is(err, io.EOF):
			return parts, nil
		case err != nil && len(lines.buf) > txn.AtomicBytesMax:
			err = txn.Within("bytes of an atomic append", len(lines.buf), txn.AtomicBytesMax)
		case err == nil && len(line) > 0:
			parts, err = addMultiLine(parts, line, headers, &size)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w; nothing was appended", lines.number, err)
		}
	}
}

func addMultiLine(parts []multiPart, line []byte, headers []wpd.Header, size *txn.Size) ([]multiPart, error) {
	e, to, err := jsonlines.ParseAddressed(line)
	i := slices.IndexFunc(parts, func(p multiPart) bool { return p.Name == to.Log })
	switch {
	case err != nil:
		return nil, malformed("it is no entry: %w", err)
	case to.Log == "":
		return nil, malformed(`it names no log; want for example {"log":"orders","data":"…"}`)
	case to.IfTail != nil && (i >= 0 || *to.IfTail == 0):
		return nil, malformed(`"if_tail" must be 1 or more, and on the first line for its log`)
	case i < 0:
		i = len(parts)
		parts = append(parts, multiPart{wpd.Part{IfTail: *cmp.Or(to.IfTail, new(wpd.LSN))}, to.Log})
	}
	e.Headers = slices.Concat(headers, e.Headers)
	parts[i].Entries = append(parts[i].Entries, e)
	size.Add(fragment.Entry{Headers: e.Headers, Data: e.Data})
	return parts, cmp.Or(size.Check(), txn.Within("logs of an atomic append", len(parts), txn.AtomicLogsMax))
}
