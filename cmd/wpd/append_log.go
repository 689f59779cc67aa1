package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// appendOptions says what to append, and how to report on it. Messages name the flags of wpd append.
type appendOptions struct {
	name          string // of the log or topic
	file          string // the input's name in messages; "-" for stdin
	typed         bool   // the input comes from a terminal
	format        string
	headers       []wpd.Header // for every entry
	keys          entryKeys
	writerOptions []wpd.WriterOption
	patience      time.Duration // how long to go on without an acknowledgement; 0: for ever
	streams       output.Streams

	// Only for a log.
	producer string // the same as in the writer's options
	resume   bool   // skip what the producer has stored
	atomic   bool   // the whole input is one batch
	ifTail   uint64 // the LSN that the first entry must get; 0: any
}

// appendToLog appends an input to a log, and reports what became of it. At the end it calls
// disconnect, unless that would wait for acknowledgements that do not come.
func appendToLog(ctx context.Context, log *wpd.Log, in io.Reader, disconnect func() error, o appendOptions) (err error) {
	a := newAppending(o)
	defer func() { err = a.disconnect(disconnect, err) }()
	limit, err := a.openWriter(ctx, log)
	if err != nil {
		return err
	}
	f := feed(in, o.format, limit, o.headers, o.keys)
	defer f.close()
	return a.run(ctx, f)
}

// openWriter opens a writer, and finds out where to go on. It
// returns how many bytes of the input fit into an entry.
func (a *appending) openWriter(ctx context.Context, log *wpd.Log) (limit int, err error) {
	info, err := log.Info(ctx)
	if err != nil {
		return 0, err
	}
	if limit, err = dataLimit(info.Config, a.headers); err != nil {
		return 0, err
	}
	if _, keyed := (wpd.Entry{Headers: a.headers}).Key(); info.Config.Compaction.Enabled && !keyed && !a.keys.given() && a.format != "json" {
		fmt.Fprintf(a.streams.Err, "warning: log %s is compacted by key, and cleaning never removes entries without one; see --key and --key-separator\n", a.name)
	} else if a.keys.tombstone && !info.Config.Compaction.Enabled {
		fmt.Fprintf(a.streams.Err, "warning: log %s is not compacted by key, so the values before a tombstone stay readable\n", a.name)
	}
	a.writer, err = log.Writer(ctx, a.writerOptions...)
	if fenced, ok := errors.AsType[*wpd.FencedError](err); ok && fenced.What == "generation" {
		take := "--exclusive"
		if term := wpd.Generation(fenced.Want).Term(); term != 0 {
			take = fmt.Sprint("--term ", term)
		}
		err = exit.Advise(err, "add "+take+" to take over, or let all writers in: wpd log release "+a.name+" --exclusive")
	} else if ok && fenced.What == "term" {
		err = exit.Advise(err, fmt.Sprintf("only if this writer is meant to take over: --term %d, or higher", fenced.Want))
	}
	if err != nil {
		return 0, err
	}
	a.batchBytesMax = fragment.Limits{EntryBytesMax: int(info.Config.EntryBytesMax)}.BatchBytesMax()
	if stored := a.writer.Stored(); a.resume {
		a.last, err = findLastStored(ctx, log, a.producer, stored)
	} else if stored > 0 {
		fmt.Fprintf(a.streams.Err, "warning: producer %s has stored %s before; without --resume the whole input is appended, also if it is the same\n",
			a.producer, output.Entries(stored))
	}
	return limit, err
}
