package readcmd

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// A read that --to or --until ends inside the cleaned part of a log lacks the keys that have a newer
// value after that end. That is an error if the cleaning came during the read. Otherwise --strict=false accepts it.

// bounded reports whether --to or --until may have ended the read. A read that has reached its --limit
// is not taken for a whole table.
func (o *readOutput) bounded() bool {
	s := o.options
	return !o.limited() && (s.To != 0 || !s.Until.IsZero())
}

// limited reports whether the read has reached its --limit.
func (o *readOutput) limited() bool {
	s := o.options
	return s.Limit != 0 && (o.count >= s.Limit || s.CountOnly && o.counts.Matched >= s.Limit)
}

// mayLackKeys reports whether a bounded read of the LSNs [from, next) may have passed a removed entry.
// --until ends a read before the removed entries that come last.
func (o *readOutput) mayLackKeys(from, next wpd.LSN) bool {
	gaps := next > from+wpd.LSN(max(o.count, o.counts.Scanned))
	return o.bounded() && (gaps || !o.options.Until.IsZero())
}

// checkBound checks whether the read has ended in the cleaned part.
func (l *nodeLog) checkBound(ctx context.Context) error {
	next := l.reader.Position()
	if tail, _ := l.reader.Tail(); next == tail || !l.out.mayLackKeys(l.start, next) {
		return nil
	}
	info, err := l.log.KnownInfo(ctx)
	if err != nil || info.Cleaning.To <= next {
		return causeIfDone(ctx, err)
	}
	return l.out.endedInCleanedPart(info.Cleaning.Time.After(l.began))
}

func (o *readOutput) endedInCleanedPart(overtaken bool) error {
	const advice = "for every live key, read without --to and --until"
	if overtaken {
		err := errors.New("compaction by key has overtaken this read, so some keys may have their only value after its end")
		return exit.Advise(exit.WithCode(exit.Conflict, err), advice+"; wpd gc pause stops cleaning")
	}
	if err := o.w.Flush(); err != nil {
		return err
	}
	o.reportIncomplete(errors.New("this read ends in the cleaned part, so it lacks the values that later ones have replaced; " + advice))
	return nil
}
