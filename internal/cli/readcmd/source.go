package readcmd

import (
	"context"

	"github.com/wpd-io/wpd"
)

// source is what a command reads.
type source interface {
	// read passes pages to take, in the order of the output. It returns when the read ends or take fails.
	read(ctx context.Context, take func(page) error) error
	// checkEnd reports what a read that has ended may lack, for example because it ends in the cleaned part.
	checkEnd(ctx context.Context) error
	// stopped tells how far a read got that err ended, and returns err with advice on how to go on.
	stopped(err error) error
}

// page is the next part of a read. It is valid until take returns.
type page struct {
	entries   []wpd.Entry
	partition int // of the entries, in a topic

	// A topic's reader has the records of its partitions encoded in parallel. They replace entries.
	encoded []byte
	records int

	loss error   // lost entries that come after those of the page; the read goes on
	next wpd.LSN // of a log at a node: where the read goes on after the page and its loss; 0: unknown

	caughtUp bool // a follower has got all that there is, so the filter's warnings are due
	mayWait  bool // the source may now wait for appends, so the output must not stay in a buffer
}

// run writes all that a source has, and returns the error that the command ends with.
func (o *readOutput) run(ctx context.Context, src source) error {
	return o.finish(ctx, src, src.read(ctx, o.take))
}

// take writes a page.
func (o *readOutput) take(p page) error {
	if p.caughtUp {
		o.warn()
	}
	if err := o.writePage(p); err != nil {
		return err
	}
	if p.loss != nil {
		return o.lost(p.loss)
	}
	if p.mayWait {
		return o.w.Flush()
	}
	return nil
}

func (o *readOutput) writePage(p page) error {
	switch {
	case p.records > 0:
		return o.writeEncoded(p.encoded, p.records)
	case o.isTopic:
		return o.writeRecords(p.partition, p.entries)
	}
	return o.write(p.entries)
}

// finish ends a read whose source has returned err.
func (o *readOutput) finish(ctx context.Context, src source, err error) error {
	if err == nil {
		err = src.checkEnd(ctx)
	}
	err = o.conclude(err, src.stopped)
	if o.lastNote != nil {
		o.lastNote()
	}
	return err
}
