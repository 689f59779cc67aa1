package wpd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// ErrOtherLog means that a program's state was not built from the entries that this log has. See Log.CheckOrigin.
var ErrOtherLog = errors.New("the state does not belong to this log")

// CheckOrigin is for a program that keeps state on its own disk. It checks that the state was built from this
// log's entries before next, so that the program can resume reading with From(next). The log's name and ID do
// not prove that: other buckets use the same names and IDs, and a restored backup reuses LSNs.
//
// Pass the origin that is stored with the state, and store the returned one before you apply further entries.
// Only an origin from Reader.Origin also shows that the bucket was put back to a copy without a recovery.
// An origin is a short, opaque string. An empty state, whose next is 0 or 1, matches every log and needs no
// origin.
//
// Errors: ErrOtherLog (the state is from another bucket, a deleted log of the same name or a fork's source,
// or has entries that a restore has lost); ErrDeleted; ErrUnavailable.
func (l *Log) CheckOrigin(ctx context.Context, stored string, next LSN) (string, error) {
	current, err := l.origin(ctx)
	if err != nil {
		return "", err
	}
	if next > 1 {
		current.history, err = l.checkStoredOrigin(ctx, stored, current, next)
	}
	if err != nil {
		return "", fmt.Errorf("log %q: %w", l.name, err)
	}
	return current.String(), nil
}

// Origin returns the origin for the reader's Position. Store the two together, and pass them to Log.CheckOrigin.
// It makes no call to the service.
func (r *Reader) Origin() string {
	o := origin{cluster: r.client.service.ClusterID(), log: r.log, history: r.historyAt(r.pos)}
	if r.remote != nil {
		o.incarnation = r.remote.Incarnation()
	} else if r.client.node != nil {
		o.incarnation = r.client.node.Incarnation()
	}
	o.incarnation = max(o.incarnation, 1) // as in Log.origin
	return o.String()
}

// origin names a log in one incarnation of its cluster. Programs store its text, so originFormat cannot change.
type origin struct {
	cluster     string
	log         LogID
	incarnation uint64
	history     api.HistoryMark // may be zero
}

const originFormat = "cluster %s log %d incarnation %d"

const originHistory = " history "

func (o origin) String() string {
	text := fmt.Sprintf(originFormat, o.cluster, o.log, o.incarnation)
	if o.history.Chain == 0 {
		return text
	}
	return text + originHistory + o.history.String()
}

func parseOrigin(text string) (o origin, _ error) {
	_, history, _ := strings.Cut(text, originHistory)
	_, o.history = api.CutHistory(history, 0) // a malformed one does not print as text
	_, err := fmt.Sscanf(text, originFormat, &o.cluster, &o.log, &o.incarnation)
	if err != nil || o.incarnation == 0 || o.String() != text {
		return origin{}, fmt.Errorf("%w: its origin is %q; want a result of CheckOrigin or Reader.Origin", ErrOtherLog, text)
	}
	return o, nil
}

func (l *Log) origin(ctx context.Context) (origin, error) {
	o := origin{cluster: l.client.service.ClusterID(), log: l.id}
	r, err := l.Reader(ctx, Tail, AllowStale(), AllowIncomplete(), api.WithIncarnation(&o.incarnation))
	if err != nil {
		return origin{}, err
	}
	o.incarnation = max(o.incarnation, 1) // a node of an early release does not tell, and 0 would check nothing
	return o, r.Close()
}

// checkStoredOrigin accepts an origin of this log unless entries before next have changed since. It returns the origin's mark.
func (l *Log) checkStoredOrigin(ctx context.Context, text string, current origin, next LSN) (api.HistoryMark, error) {
	if text == current.String() {
		return api.HistoryMark{}, nil
	}
	stored, err := parseOrigin(text)
	if err != nil {
		return api.HistoryMark{}, err
	}
	if stored.cluster != current.cluster || stored.log != current.log {
		return api.HistoryMark{}, fmt.Errorf("%w: it was built from log %d of cluster %s, and this is log %d of cluster %s",
			ErrOtherLog, stored.log, stored.cluster, current.log, current.cluster)
	}
	if stored.incarnation != current.incarnation {
		_, err = l.awaitTail(ctx, api.Level{AtLeast: next - 1, Incarnation: stored.incarnation})
	}
	if err == nil && stored.history.Chain != 0 {
		err = l.checkHistory(ctx, stored.history, next)
	}
	if isOtherHistory(err) {
		err = fmt.Errorf("%w: %w", ErrOtherLog, err)
	}
	return stored.history, err
}

// checkHistory opens a read at next, which the service checks against the mark.
func (l *Log) checkHistory(ctx context.Context, mark api.HistoryMark, next LSN) error {
	r, err := l.Reader(ctx, From(next), AllowStale(), AllowIncomplete(), api.AsStored, api.WithHistory(&mark))
	if errs.Has[*TrimmedError](err) {
		return nil // the program's own read reports that
	}
	if err != nil {
		return err
	}
	return r.Close()
}

// isOtherHistory reports whether the service has refused a position from an earlier incarnation or another history.
func isOtherHistory(err error) bool {
	uncheckable := errors.Is(err, ErrInvalid) && !errors.Is(err, ErrKey) && !errors.Is(err, ErrArchived)
	return uncheckable || errs.Has[*BeyondTailError](err)
}
