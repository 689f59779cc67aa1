package readcmd

import (
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/entryformat"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
)

// RunOptions says what to read, and how to write it. Messages name the flags of wpd read.
type RunOptions struct {
	Name         string // of the log or topic, or the prefix, as the user has written it
	From         cmdline.Place
	To           wpd.LSN   // 0: no end
	Until        time.Time // zero: no end
	Limit        uint64    // 0: no end
	Follow       bool
	Backward     bool
	Strict       bool // fail instead of warning if the read is incomplete
	StrictEnd    bool // Strict also holds if an open transaction or an unreachable writer ends the read
	Linearizable bool // the user has asked for it
	AllowStale   bool
	WarnsIfStale bool          // with AllowStale: the node is asked to catch up first
	MaxLag       time.Duration // 0: any

	Where     string         // a CEL expression; empty: all entries
	CountOnly bool           // print the number of matches instead of the entries
	Filter    *filter.Filter // compiled from that expression; nil if neither of the two is set

	Format    string
	Separator entryformat.Separator // unless empty, a line begins with the key and this
	Streams   output.Streams
	IsTail    bool // the command is wpd tail, which has no --from to go on with
}

// newProgress returns the progress line of the read. It is silent where it would be in the way of the entries.
func (s *RunOptions) newProgress() *output.Progress {
	if s.CountOnly || s.wholeOutput() {
		return s.Streams.NewProgress()
	}
	return &output.Progress{}
}

// isDefaultLevel reports whether a read at a node has the default of package wpd.
func (s *RunOptions) isDefaultLevel() bool {
	return !s.Linearizable && !s.AllowStale && !s.Follow && s.MaxLag == 0
}

// wholeOutput reports whether the entries go to a file or pipe, and will come to an end.
func (s *RunOptions) wholeOutput() bool { return !s.Follow && !output.IsTerminal(s.Streams.Out) }

// readerOptions returns the options for a wpd.Reader.
func (s *RunOptions) readerOptions(out *readOutput) []wpd.ReadOption {
	opts := []wpd.ReadOption{wpd.To(s.To), wpd.Until(s.Until), wpd.Limit(s.Limit), wpd.Where(s.Where), wpd.MaxLag(s.MaxLag), wpd.OnWarning(out.readerWarns)}
	opts = append(opts, api.WithDeletions(&out.tracked))
	if out.values.copy != nil {
		opts = append(opts, wpd.LargeValues())
	}
	if !s.Strict {
		opts = append(opts, wpd.AllowIncomplete())
	}
	if s.CountOnly {
		opts = append(opts, wpd.CountOnly())
	}
	if s.Follow {
		opts = append(opts, wpd.Follow(), api.ReportClosed)
	}
	if s.StrictEnd {
		opts = append(opts, wpd.Strict())
	}
	if s.AllowStale {
		opts = append(opts, wpd.AllowStale())
	}
	if s.Backward {
		opts = append(opts, wpd.Backward())
	}
	if s.Linearizable {
		opts = append(opts, wpd.Linearizable())
	}
	return opts
}
