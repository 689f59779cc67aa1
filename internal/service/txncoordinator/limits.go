package txncoordinator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// The limits. docs/reference/limits.md states them.
const (
	// TimeoutMax is the longest timeout of a transaction. It is Flink's default.
	TimeoutMax = time.Hour
	// RetentionDefault is how long an unused id is kept, unless Config.Retention says otherwise.
	RetentionDefault = 7 * 24 * time.Hour
	// RetentionMin is the shortest retention, which anonymous ids always have. See also makeRoom.
	RetentionMin = 15 * time.Minute

	participantsMax = 4096
	// participantIdle is how long a row keeps a participant that is not used.
	participantIdle = time.Minute

	// A shard takes new ids up to idsBytesMax. The rest is for the participants of those that it has.
	idsBytesMax   = 4 << 20
	shardBytesMax = 6 << 20
	rowBytes      = 512
)

// ErrTimeout refuses the timeout that a producer asks for.
var ErrTimeout = fmt.Errorf("%w transaction timeout", api.ErrInvalid)

func now() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }

func since(t fragment.Micros) time.Duration { return time.Since(time.UnixMicro(int64(t))) }

// addUsage counts a row against the limits of the shard and of its token.
func (c *coordinator) addUsage(r *row) { c.changeUsage(r.token, r.size()) }

// removeUsage undoes addUsage.
func (c *coordinator) removeUsage(r *row) { c.changeUsage(r.token, -r.size()) }

func (c *coordinator) changeUsage(token string, bytes int) {
	c.usedBytes += bytes
	c.usedByToken[token] += bytes
	if c.usedByToken[token] == 0 {
		delete(c.usedByToken, token)
	}
}

// quota returns what the ids of a token may use of a limit: half of the room that the others leave.
func (c *coordinator) quota(token string, limit int) int {
	return max(limit-c.usedBytes+c.usedByToken[token], 0) / 2
}

// admit returns an *api.LimitError if there is no room to replace the row old by next.
func (c *coordinator) admit(old, next *row) error {
	err := c.checkRoom(old, next)
	if err == nil || c.service.cfg.Retention != 0 {
		return err
	}
	c.makeRoom(next.token)
	return c.checkRoom(old, next)
}

// makeRoom forgets the oldest idle ids that belong to a token or to no token. Without it, a client that keeps
// making up new ids would fill the shard. It is not called if the operator has set a retention.
func (c *coordinator) makeRoom(token string) {
	if time.Since(c.lastEviction) < time.Second {
		return
	}
	c.lastEviction = time.Now()
	idle := c.idleIDs(func(r *row) bool { return (r.token == token || r.token == "") && since(r.updated) >= RetentionMin })
	slices.SortFunc(idle, func(a, b *transaction) int { return cmp.Compare(a.row.updated, b.row.updated) })
	idle = idle[:min(len(idle), len(c.ids)/16+1)]
	c.removeIDs(idle)
	if len(idle) > 0 {
		c.service.cfg.Logger.Warn("forgot idle transactional ids early, to make room for others; set transaction_retention to prevent that",
			"shard", c.term.Shard().Name, "ids", len(idle), "token", token)
	}
}

func (c *coordinator) checkRoom(old, next *row) error {
	const where = "in one of the 16 shards (unused ids expire after transaction_retention)"
	more := next.size() - old.size()
	limit := shardBytesMax
	if !old.exists() {
		limit = idsBytesMax
	}
	switch {
	case more <= 0:
		return nil
	case next.token != "":
		return txn.Within(fmt.Sprintf("bytes of the transactional ids of token %q %s", next.token, where), c.usedByToken[next.token]+more, c.quota(next.token, limit))
	}
	return txn.Within("bytes of transactional ids "+where, c.usedBytes+more, limit)
}

// usedRatio returns how close the shard, or one of its tokens, is to being refused a new id.
func (c *coordinator) usedRatio() float64 {
	ratio := float64(c.usedBytes) / idsBytesMax
	for token, own := range c.usedByToken {
		if token != "" {
			ratio = max(ratio, float64(own)/float64(max(c.quota(token, idsBytesMax), 1)))
		}
	}
	return min(ratio, 1)
}

// idleIDs returns the ids that have nothing in progress, and match.
func (c *coordinator) idleIDs(match func(*row) bool) (all []*transaction) {
	for _, t := range c.ids {
		if t.users == 0 && t.isFinished() && match(t.row) {
			all = append(all, t)
		}
	}
	return all
}

// removeIDs forgets idle ids. It does not wait for the write: if that fails, the next coordinator loads the
// ids again, which does no harm.
func (c *coordinator) removeIDs(all []*transaction) {
	var gone []*row
	for _, t := range all {
		c.removeUsage(t.row)
		delete(c.ids, t.row.id)
		delete(c.active, t)
		gone = append(gone, &row{id: t.row.id})
	}
	if len(gone) > 0 {
		c.enqueue(gone...)
	}
}

// expireIDs forgets the ids that are past their retention.
func (c *coordinator) expireIDs() {
	c.removeIDs(c.idleIDs(func(r *row) bool {
		if strings.HasPrefix(r.id, txn.AnonymousPrefix) {
			return since(r.updated) >= RetentionMin
		}
		return since(r.updated) >= cmp.Or(c.service.cfg.Retention, RetentionDefault) && !r.restored
	}))
}
