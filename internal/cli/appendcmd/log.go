package appendcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// runOptions says what to append, and how to report on it. Messages name the flags of wpd append.
type runOptions struct {
	Name          string // of the log or topic
	File          string // the input's name in messages; "-" for stdin
	Typed         bool   // the input comes from a terminal
	Format        string
	Headers       []wpd.Header // for every entry
	Keys          keySource
	WriterOptions []wpd.WriterOption
	Patience      time.Duration // how long to go on without an acknowledgement; 0: for ever
	Streams       output.Streams
	// GCStatus is asked why acknowledgements stay away; nil: nobody is.
	GCStatus func(context.Context) (wpd.GCStatus, error)

	// Only for a log.
	Producer string // the same as in the writer's options
	Resume   bool   // skip what the producer has stored
	Atomic   bool   // the whole input is one batch
	IfTail   uint64 // the LSN that the first entry must get; 0: any
}

// appendToLog appends an input to a log, and reports what became of it. At the end it calls
// disconnect, unless that would wait for acknowledgements that do not come.
func appendToLog(ctx context.Context, log *wpd.Log, in io.Reader, disconnect func() error, o runOptions) (err error) {
	a := newAppending(o)
	defer func() { err = a.disconnect(disconnect, err) }()
	limit, err := a.openWriter(ctx, log)
	if err != nil {
		return err
	}
	f := feed(in, o.Format, limit, o.Headers, o.Keys)
	defer f.close()
	return a.run(ctx, f)
}

// openWriter opens a writer, and finds out where to go on. It
// returns how many bytes of the input fit into an entry.
func (a *appending) openWriter(ctx context.Context, log *wpd.Log) (limit int, err error) {
	config, err := log.Config(ctx)
	if err != nil {
		return 0, err
	}
	if limit, err = dataLimit(config, a.Headers); err != nil {
		return 0, err
	}
	_, keyInHeaders := (wpd.Entry{Headers: a.Headers}).Key()
	mayHaveKeys := keyInHeaders || a.Keys.Given() || a.Format == "json"
	if config.Compaction.Enabled && !mayHaveKeys {
		fmt.Fprintf(a.Streams.Err, "warning: log %s is compacted by key, and cleaning never removes entries without one; see --key and --key-separator\n", a.Name)
	} else if a.Keys.Tombstone && !config.Compaction.Enabled {
		fmt.Fprintf(a.Streams.Err, "warning: log %s is not compacted by key, so the values before a tombstone stay readable\n", a.Name)
	}
	a.writer, err = a.writerOf(ctx, log)
	if err != nil {
		return 0, err
	}
	a.batchBytesMax = fragment.Limits{EntryBytesMax: int(config.EntryBytesMax)}.BatchBytesMax()
	stored := a.writer.Stored()
	if a.Resume {
		a.last, err = findLastStored(ctx, log, a.Producer, stored)
	} else if stored > 0 {
		fmt.Fprintf(a.Streams.Err, "warning: producer %s has stored %s before; without --resume the whole input is appended, also if it is the same\n",
			a.Producer, output.Entries(stored))
	}
	return limit, err
}

// awaitWriter gives up after the patience, because the client would wait longer for a silent node or an unsealed chain.
func (a *appending) awaitWriter(ctx context.Context, log *wpd.Log) (*wpd.Writer, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, cmp.Or(a.Patience, math.MaxInt64), errNoAnswer)
	defer cancel()
	w, err := log.Writer(ctx, a.WriterOptions...)
	if err != nil && context.Cause(ctx) == errNoAnswer {
		return nil, fmt.Errorf("%w: %v", errNoAnswer, err)
	}
	return w, err
}

// writerOf opens a writer, and says how to take over if the log is exclusive.
func (a *appending) writerOf(ctx context.Context, log *wpd.Log) (*wpd.Writer, error) {
	w, err := a.awaitWriter(ctx, log)
	if fenced, ok := errors.AsType[*wpd.FencedError](err); ok && fenced.What == "generation" {
		take := "--exclusive"
		if term := wpd.Generation(fenced.Want).Term(); term == math.MaxUint32 { // it may be any higher one
			take = "--term with the term of wpd log show " + a.Name
		} else if term != 0 {
			take = fmt.Sprint("--term ", term)
		}
		err = exit.Advise(err, "add "+take+" to take over, or let all writers in: wpd log release "+a.Name+" --exclusive")
	} else if ok && fenced.What == "term" {
		err = exit.Advise(err, fmt.Sprintf("only if this writer is meant to take over: --term %d, or higher", fenced.Want))
	} else if errors.Is(err, errNoAnswer) {
		err = exit.Advise(err, "try again; wpd status names the chains that logs wait for")
	}
	return w, err
}
