package wpd

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
)

// Conditional is an append that expects a tail: see Client.AppendIf.
type Conditional struct {
	// Entries holds 1 to 1,000 entries, whose LSN and Time are ignored. Together they may have at most 1,000,000
	// bytes, counting 12 extra bytes for each entry and header.
	Entries []Entry
	// IfTail is the LSN that the first entry must get: 1 in a new log, and otherwise Ack.To of the last append, or
	// Reader.Position at the end of a read. It is required.
	IfTail LSN
	// ID distinguishes a retry of this append from another append, even one with equal entries. It is required: 1 to
	// 128 bytes of UTF-8 that no other append uses, such as a UUID or rand.Text(). The first entry gets it as the
	// header "wpd.id", and the number of entries as "wpd.count" if there are several.
	ID string
	// Create, unless nil, lets a missing log count as empty. It is created with this configuration if IfTail is 1.
	// An existing log keeps its own, as with CreateOrOpen.
	Create *LogConfig
	// IfLog, unless 0, refuses the append with ErrDeleted unless the log has this ID. Without it, a log that was
	// created again under the name accepts the append if its tail matches, even if the deleted log had stored it.
	IfLog LogID
	// Origin, unless empty, is what Log.CheckOrigin returned before you obtained IfTail. It implies IfLog, and refuses
	// the append if a recovery has since lost entries before IfTail. Without it, IfTail could then match a tail that
	// follows entries that you never saw.
	Origin string
}

// AppendIf appends entries to the named log, all or none, if its tail is a.IfTail. It needs no
// Writer. The call survives a node failure.
//
// It may be repeated with the same a at any time, also by another process. The log stores the entries once, and every
// repeat gets the original LSNs. The call may have created the log even if it fails. Errors:
//
//   - *TailError: the tail is not a.IfTail. Neither this call nor an earlier one has stored the
//     entries.
//   - ErrUncertain: they may be stored. Repeat the call to learn the outcome.
//   - *TrimmedError: the tail has passed IfTail, and a trim or compaction has removed the entry there. It is no
//     longer possible to tell whether that entry came from this append. Repeating the call will not store it.
//   - ErrDeleted: the log is gone, with whatever it had stored.
//   - ErrOtherLog: Origin is another cluster's, or a recovery has lost entries before IfTail. Rebuild your state.
//     Do the same after the ErrInvalid that is returned for an Origin from a different recovery of the same backup.
//   - Otherwise this call has stored no entry: ErrNotFound; ErrInvalid, also if the ID is at IfTail with other entries;
//     ErrLogClosed; *FencedError (the log is exclusive); *LimitError; ErrUnavailable.
func (c *Client) AppendIf(ctx context.Context, name string, a Conditional) (Ack, error) {
	if err := c.check(); err != nil {
		return Ack{}, err
	}
	if err := checkNotCopied(a.Entries...); err != nil {
		return Ack{}, err
	}
	r := logservice.Conditional{Name: name, IfTail: a.IfTail, ID: a.ID, Create: a.Create, IfLog: a.IfLog}
	for _, e := range a.Entries {
		r.Entries = append(r.Entries, fragment.Entry{Headers: e.Headers, Data: e.Data})
	}
	if err := c.requireOrigin(&r, a.Origin); err != nil {
		return Ack{}, err
	}
	_, ack, err := c.service.AppendIf(ctx, r)
	if lost, ok := errors.AsType[*BeyondTailError](err); ok && lost.Restored {
		err = fmt.Errorf("log %q: %w: %w", name, ErrOtherLog, err)
	}
	if retries.DeduplicatedAppend.Retries(err) && ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		err = fmt.Errorf("%w: %w", err, ctx.Err())
	}
	if err != nil {
		return Ack{}, limitError(err)
	}
	return Ack{From: ack.From, To: ack.To, Time: timeOf(ack.Time), Durability: ack.Durability}, nil
}

// requireOrigin makes a request depend on the log and the incarnation of an origin, unless that is empty.
func (c *Client) requireOrigin(r *logservice.Conditional, text string) error {
	if text == "" {
		return nil
	}
	cluster := c.service.ClusterID()
	o, err := parseOrigin(text)
	switch {
	case err != nil:
		return err
	case o.cluster != cluster:
		return fmt.Errorf("%w: it was built in cluster %s, and this is cluster %s", ErrOtherLog, o.cluster, cluster)
	case r.IfLog != 0 && r.IfLog != o.log:
		return fmt.Errorf("%w: IfLog is %d, but Origin is that of log %d", ErrInvalid, r.IfLog, o.log)
	}
	r.IfLog = o.log
	r.Incarnation = o.incarnation
	return nil
}
