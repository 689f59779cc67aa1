package main

import (
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/filter"
	"github.com/wpd-io/wpd/internal/readopts"
)

// selection says what to read, and how to write it. Messages name the flags of wpd read.
type selection struct {
	name         string // of the log or topic, as the user has written it
	from         place
	to           wpd.LSN   // 0: no end
	until        time.Time // zero: no end
	limit        uint64    // 0: no end
	follow       bool
	strict       bool // fail instead of warning if the read is incomplete
	linearizable bool
	maxLag       time.Duration // 0: any

	where     string         // a CEL expression; empty: all entries
	countOnly bool           // print the number of matches instead of the entries
	filter    *filter.Filter // compiled from that expression; nil if neither of the two is set

	format    string
	separator separatorFlag // unless empty, a line begins with the key and this
	streams   output.Streams
	isTail    bool // the command is wpd tail, which has no --from to go on with
}

// newProgress returns the progress line of the read. It is silent where it would be in the way of the entries.
func (s *selection) newProgress() *output.Progress {
	if s.countOnly || s.wholeOutput() {
		return s.streams.NewProgress()
	}
	return &output.Progress{}
}

// wholeOutput reports whether the entries go to a file or pipe, and will come to an end.
func (s *selection) wholeOutput() bool { return !s.follow && !output.IsTerminal(s.streams.Out) }

// readerOptions returns the options for a wpd.Reader.
func (s *selection) readerOptions(out *readOutput) []wpd.ReadOption {
	opts := []wpd.ReadOption{wpd.To(s.to), wpd.Until(s.until), wpd.Limit(s.limit), wpd.Where(s.where), wpd.MaxLag(s.maxLag), wpd.OnWarning(out.readerWarns)}
	opts = append(opts, readopts.WithDeletions(&out.tracked))
	if s.strict {
		opts = append(opts, wpd.Strict())
	}
	if s.countOnly {
		opts = append(opts, wpd.CountOnly())
	}
	if s.follow {
		opts = append(opts, wpd.Follow())
	}
	if s.linearizable {
		opts = append(opts, wpd.Linearizable())
	}
	return opts
}
