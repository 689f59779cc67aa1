package faults

import (
	"fmt"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
)

// kind is what an operation asks of a log.
type kind int

const (
	appends kind = iota
	tails        // the linearizable tail
	reads        // entries, also linearizable
)

// operation is a call of a client, and what it was answered. Calls without an
// answer that changed nothing are none.
type operation struct {
	client int
	// call and ret are when it began and was over, by the clock of the history:
	// one that was over before another began has the lower number.
	call, ret int64
	kind      kind

	entries []string // that were appended, or read
	lsn     wpd.LSN  // of the first of them; 0: none was told
	// tail is what the answer told of it: that of a read which came to the end
	// of the log, or of an append that was refused on its account; 0: nothing.
	tail wpd.LSN

	outcome testcluster.Outcome // of an append
	ifTail  wpd.LSN             // of an append; 0: whatever the tail
	last    int                 // a read of the last so many entries, or more; 0: of a range
}

// end is the LSN after the last of the entries.
func (o operation) end() wpd.LSN { return o.lsn + wpd.LSN(len(o.entries)) }

func (o *operation) acked() bool { return o.kind == appends && o.outcome == testcluster.Acknowledged }

// String tells the operation in a short line.
func (o operation) String() string {
	what := strings.Join(o.entries, " ")
	switch o.kind {
	case tails:
		return fmt.Sprintf("tail is %d", o.tail)
	case reads:
		asked := ""
		if o.last > 0 {
			asked = fmt.Sprintf("last %d: ", o.last)
		}
		end := ""
		if o.tail != 0 {
			end = " and that is the tail"
		}
		return fmt.Sprintf("read %s[%d, %d)%s: %s", asked, o.lsn, o.end(), end, what)
	}
	if o.ifTail != 0 {
		what += fmt.Sprintf(" if the tail is %d", o.ifTail)
	}
	switch {
	case o.outcome == testcluster.Acknowledged:
		return fmt.Sprintf("append %s: at %d", what, o.lsn)
	case o.tail != 0:
		return fmt.Sprintf("append %s: refused, it is %d", what, o.tail)
	}
	return fmt.Sprintf("append %s: %v", what, o.outcome)
}
