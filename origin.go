package wpd

import (
	"context"
	"errors"
	"fmt"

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
	if next > 1 && stored != current.String() {
		err = l.checkEarlierOrigin(ctx, stored, current, next)
	}
	if err != nil {
		return "", fmt.Errorf("log %q: %w", l.name, err)
	}
	return current.String(), nil
}

// origin names a log in one incarnation of its cluster. Programs store its text, so originFormat cannot change.
type origin struct {
	cluster     string
	log         LogID
	incarnation uint64
}

const originFormat = "cluster %s log %d incarnation %d"

func (o origin) String() string { return fmt.Sprintf(originFormat, o.cluster, o.log, o.incarnation) }

func parseOrigin(text string) (o origin, _ error) {
	_, err := fmt.Sscanf(text, originFormat, &o.cluster, &o.log, &o.incarnation)
	if err != nil || o.incarnation == 0 || o.String() != text {
		return origin{}, fmt.Errorf("%w: its origin is %q; want a result of CheckOrigin", ErrOtherLog, text)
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

// checkEarlierOrigin accepts an origin of this log from before a recovery that has kept the entries before next.
func (l *Log) checkEarlierOrigin(ctx context.Context, text string, current origin, next LSN) error {
	stored, err := parseOrigin(text)
	if err != nil {
		return err
	}
	if stored.cluster != current.cluster || stored.log != current.log {
		return fmt.Errorf("%w: it was built from log %d of cluster %s, and this is log %d of cluster %s",
			ErrOtherLog, stored.log, stored.cluster, current.log, current.cluster)
	}
	_, err = l.awaitTail(ctx, api.Level{AtLeast: next - 1, Incarnation: stored.incarnation})
	if isOtherHistory(err) {
		return fmt.Errorf("%w: %w", ErrOtherLog, err)
	}
	return err
}

// isOtherHistory reports whether the service has refused a position from an earlier incarnation.
func isOtherHistory(err error) bool {
	uncheckable := errors.Is(err, ErrInvalid) && !errors.Is(err, ErrKey) && !errors.Is(err, ErrArchived)
	return uncheckable || errs.Has[*BeyondTailError](err)
}
