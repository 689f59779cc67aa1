package retention

import (
	"context"
	"iter"
	"math"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// When a log is due, apart from times.
const (
	Always fragment.Micros = 0             // in the next round
	Never  fragment.Micros = math.MaxInt64 // not by time alone

	// examining is due too. It tells the round that has set it that nothing has woken the log since.
	examining fragment.Micros = -1
)

const (
	// A node holds the state of an examined log for some seconds, so the rate of a round bounds its memory.
	logsPerSec = 5000
	logsBurst  = 4 * logsPerSec
	// setBackMin is by how much the clock must go back to outdate the times that a task has named.
	setBackMin = fragment.Micros(time.Minute / time.Microsecond)
)

// Grown returns the logs that this node has stored entries of in the bucket since the last call. Their tails show those
// entries already. Unless complete is set, any other log that the node writes may have grown too.
type Grown func() (logs []fragment.LogID, complete bool)

// AgendaConfig is what an Agenda works with.
type AgendaConfig struct {
	Meta  Meta
	Grown Grown
	// Match reports whether the task concerns a log. It must depend only on the record.
	Match func(*fsm.Log) bool
	// Left, if set, is told of the logs that the node does not handle any more, and of some that it never did.
	Left func(fragment.LogID)
}

// Agenda tells a periodic task which logs it must examine, at a cost that does not grow with the idle ones. It has the due
// times of one task on one node, and the task's notes of type T about each log. Only one round may be active at a time,
// apart from previews.
//
// In the background a node handles the logs that it writes and, while it leads, those without a writer. What a task
// concludes about a log may depend on the log's record, on its tail and on the time. So a log is due when its record
// has changed, when it has grown, and at the time that the task has named. Only a writer sees a log grow, so a log is
// also due when a node begins to handle it: after a change of the record, a seal, or an election.
type Agenda[T any] struct {
	cfg  AgendaConfig
	pace *rate.Limiter

	mu       sync.Mutex
	schedule schedule[T]
	seen     seen
}

// seen is how far the schedule has followed the node and the metadata.
type seen struct {
	mark     fsm.Mark
	unsealed []fragment.Epoch
	leads    bool
	time     fragment.Micros
}

// NewAgenda returns an Agenda on which every log is due.
func NewAgenda[T any](c AgendaConfig) *Agenda[T] {
	if c.Left == nil {
		c.Left = func(fragment.LogID) {}
	}
	return &Agenda[T]{cfg: c, pace: rate.NewLimiter(logsPerSec, logsBurst), schedule: schedule[T]{}}
}

// AgendaScope widens a round. The zero value has the logs that the node handles, and that are due.
type AgendaScope struct {
	Others  bool // also all logs that it does not handle
	Early   bool // also those that are not due
	Preview bool // the logs stay due
}

// AgendaRound is one pass of the task.
type AgendaRound[T any] struct {
	State *fsm.State // a private copy of the metadata

	agenda *Agenda[T]
	scope  AgendaScope
	node   string
	leads  bool
	ids    []fragment.LogID
}

// Begin returns the next round. It does not hold the metadata's lock.
func (a *Agenda[T]) Begin(now fragment.Micros, scope AgendaScope) (*AgendaRound[T], error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	frozen, err := a.cfg.Meta.FreezeApplied()
	if err != nil {
		return nil, err
	}
	r := &AgendaRound[T]{State: frozen.Copy(), agenda: a, scope: scope, node: a.cfg.Meta.Identity(), leads: a.cfg.Meta.Leads()}
	a.follow(r, now)
	for _, id := range a.schedule.dueAt(now) {
		if l, _ := r.State.Log(id); r.Handles(l) {
			r.ids = append(r.ids, id)
		} else {
			a.schedule.setDue(id, Never)
			a.cfg.Left(id)
		}
	}
	if scope.Others || scope.Early {
		r.ids = r.ids[:0]
		for l := range r.inScope() {
			if scope.Early || !r.Handles(l) || a.schedule.get(l.ID).due <= now {
				r.ids = append(r.ids, l.ID)
			}
		}
	}
	if !scope.Preview {
		for _, id := range r.ids {
			a.schedule.setDue(id, examining)
		}
	}
	return r, nil
}

// follow makes the logs due that something has happened to since the last round. Afterwards the schedule has only
// logs that match in r.State.
func (a *Agenda[T]) follow(r *AgendaRound[T], now fragment.Micros) {
	was := a.seen
	if r.leads != was.leads || now < was.time-setBackMin {
		was.mark = fsm.Mark{}
	}
	changed, all, mark := fsm.ChangedLogs(r.State, was.mark)
	if all {
		a.wakeIDs(r, a.schedule.dueAt(Never)) // some may be deleted
	}
	for id, l := range changed {
		a.wake(r, id, l)
	}
	for _, e := range was.unsealed {
		if c, ok := r.State.Chain(e); ok && c.State == fsm.ChainSealed {
			a.wakeChain(r, e)
		}
	}
	grown, complete := a.cfg.Grown()
	a.wakeIDs(r, grown)

	a.seen = seen{mark: mark, leads: r.leads, time: now}
	for c := range r.State.Unsealed() {
		a.seen.unsealed = append(a.seen.unsealed, c.Epoch)
		if !complete && r.writes(c) {
			a.wakeChain(r, c.Epoch)
		}
	}
}

// wake makes a log due if the node handles it. l is nil if the log is deleted.
func (a *Agenda[T]) wake(r *AgendaRound[T], id fragment.LogID, l *fsm.Log) {
	switch {
	case l == nil || !a.cfg.Match(l):
		a.schedule.remove(id)
		a.cfg.Left(id)
	case r.Handles(l):
		a.schedule.setDue(id, Always)
	default:
		a.cfg.Left(id)
	}
}

func (a *Agenda[T]) wakeIDs(r *AgendaRound[T], ids []fragment.LogID) {
	for _, id := range ids {
		l, _ := r.State.Log(id)
		a.wake(r, id, l)
	}
}

func (a *Agenda[T]) wakeChain(r *AgendaRound[T], e fragment.Epoch) {
	for l := range r.State.LogsOn(e) {
		a.wake(r, l.ID, l)
	}
}

// Handles reports whether the node writes a log, or leads while the log has no writer.
func (r *AgendaRound[T]) Handles(l *fsm.Log) bool {
	if _, c, attached := r.State.Attached(l); attached {
		return r.writes(c)
	}
	return r.leads
}

func (r *AgendaRound[T]) writes(c *fsm.Chain) bool {
	return c.State == fsm.ChainOpen && c.Node == r.node
}

// inScope yields the logs of the round by id, whether they are due or not.
func (r *AgendaRound[T]) inScope() iter.Seq[*fsm.Log] {
	return func(yield func(*fsm.Log) bool) {
		logs, _, _ := fsm.ChangedLogs(r.State, fsm.Mark{})
		for _, l := range logs {
			if r.agenda.cfg.Match(l) && (r.scope.Others || r.Handles(l)) && !yield(l) {
				return
			}
		}
	}
}

// Any reports whether a log of the round's scope meets a condition, even if it is not due. It may look at every log.
func (r *AgendaRound[T]) Any(condition func(*fsm.Log) bool) bool {
	for l := range r.inScope() {
		if condition(l) {
			return true
		}
	}
	return false
}

// Logs yields the logs to examine with their notes, at a bounded rate, until ctx ends. They come by id, so that
// consecutive lookups need the same parts of an index.
func (r *AgendaRound[T]) Logs(ctx context.Context) iter.Seq2[*fsm.Log, T] {
	a := r.agenda
	return func(yield func(*fsm.Log, T) bool) {
		for _, id := range r.ids {
			if retry.Sleep(ctx, a.pace.Reserve().Delay()) != nil {
				return
			}
			a.mu.Lock()
			notes := a.schedule.get(id).notes
			a.mu.Unlock()
			if l, _ := r.State.Log(id); !yield(l, notes) {
				return
			}
		}
	}
}

// Done says when a log is due again, and replaces its notes. Without it the log stays due. It is safe for concurrent use.
func (r *AgendaRound[T]) Done(l *fsm.Log, due fragment.Micros, notes T) {
	a := r.agenda
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.scope.Preview || a.schedule.get(l.ID).due != examining { // a preview has woken or removed it
		return
	}
	if !r.Handles(l) {
		due = Always // for AgendaConfig.Left
	}
	a.schedule.put(entry[T]{log: l.ID, due: due, notes: notes})
}
