package scrub

import (
	"cmp"
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/trash"
)

// problemsMax is how many problems are kept. Further ones are only counted: with that much damage, run wpd verify.
const problemsMax = 100

// problemKey identifies a problem across passes.
type problemKey struct {
	object string
	log    fragment.LogID
	from   fragment.LSN
}

func keyOf(p *offline.Problem) problemKey { return problemKey{p.Object, p.Log, p.From} }

// progress is the visible status of the scrub. A problem is shown from when it is found until it is accepted, a recheck
// finds its object intact, or a whole pass no longer finds it.
type progress struct {
	mu    sync.Mutex
	now   Status // without problems
	known map[problemKey]*knownProblem
	more  map[fragment.Epoch]*overflow
	added chan struct{} // has a value after a problem was added

	skipped, skippedBefore uint64 // as in Status, of this pass and of the one before
}

type knownProblem struct {
	Finding
	raw     offline.Problem // as the check has found it, with the log that stored the entries
	recheck recheck         // nil: only a pass ends the problem
	seen    bool            // in the pass under way
}

// overflow counts the problems of one chain that are not kept. They count as ended with the last of them, once no
// other problem of the chain is known. If that is wrong, the next pass finds them again.
type overflow struct {
	last        *knownProblem
	now, before uint64 // of this pass, and of the one before
}

func newProgress() *progress {
	return &progress{
		known: make(map[problemKey]*knownProblem),
		more:  make(map[fragment.Epoch]*overflow),
		added: make(chan struct{}, 1),
	}
}

// found records problems. again may be nil.
func (x *Scrubber) found(again recheck, problems ...offline.Problem) {
	for _, raw := range problems {
		p, matters := x.judge(raw)
		if !matters {
			continue
		}
		p.Object = strings.ToValidUTF8(p.Object, "\ufffd") // a foreign key may be any bytes; metrics and protobuf need UTF-8
		if x.progress.add(&knownProblem{Finding: Finding{p, time.Now()}, raw: raw, recheck: again, seen: true}) {
			x.cfg.Logger.Error("scrub: object is damaged, missing or not ours", "object", p.Object, "objects", max(p.Objects, 1), "kind", p.Kind,
				"log", p.Name, "from", p.From, "to", p.To, "detail", p.Detail)
		}
	}
}

// judge returns a problem as it is shown, and whether it matters. A newer node checks its own format, and neither
// trimmed or deleted entries nor accepted losses matter.
func (x *Scrubber) judge(p offline.Problem) (_ offline.Problem, matters bool) {
	ended := p.Kind == offline.KindNewer
	x.cfg.Meta.View(func(s *fsm.State) {
		c, known := s.Chain(p.Chain)
		ended = ended || known && c.Retired || accepted(s, p)
	})
	matters = !ended && x.stillReadable(&p)
	return p, matters
}

// accepted reports whether an operator has accepted a problem. Of lost entries, only those that were still needed
// have been accepted.
func accepted(s *fsm.State, p offline.Problem) bool {
	lost, ok := p.LostEntries()
	if !ok {
		return p.Accepted(s)
	}
	some := false
	for _, u := range trash.Uses(s, p.Log, lost.Attachment) {
		needed := fsm.LostEntries{Attachment: lost.Attachment, From: max(lost.From, u.From), To: min(lost.To, u.To)}
		if needed.From >= needed.To {
			continue
		}
		if !fsm.EntryLossAccepted(s, p.Chain, needed) {
			return false
		}
		some = true
	}
	return some
}

// stillReadable reports whether a problem's entries are still readable through some log or kept in the trash, and fills in that log.
func (x *Scrubber) stillReadable(p *offline.Problem) bool {
	if p.Log == 0 {
		return true
	}
	var m, cleaned *fsm.Log
	x.cfg.Meta.View(func(st *fsm.State) {
		if users := trash.BaseUsers(st, p.Log); len(users) > 0 {
			cleaned = users[0]
		}
		if m, _ = st.Log(p.Log); m == nil || p.To <= m.First {
			m = cmp.Or(st.ForkSharing(p.Log, p.From, p.To), trash.Needing(st, p.Log, p.From, p.To), m)
		}
	})
	if m == nil {
		return false // deleted
	}
	p.Log, p.Name = m.ID, m.Name
	if cleaned != nil {
		p.Name += " (the cleaned part of " + cleaned.Name + ")"
	}
	return p.To > m.First
}

// begin starts a pass over the given number of objects.
func (p *progress) begin(objects uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now.Began, p.now.Objects, p.now.ObjectsOf, p.now.Bytes = time.Now(), 0, objects, 0
	for _, k := range p.known {
		k.seen = false
	}
}

// looked counts checked objects.
func (p *progress) looked(objects uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now.Objects += objects
}

func (p *progress) read(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now.Bytes += uint64(bytes)
}

// skip counts an object or listing that could not be read.
func (p *progress) skip() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.skipped++
}

// add records a problem, and reports whether it is new.
func (p *progress) add(found *knownProblem) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case p.added <- struct{}{}:
	default:
	}
	key := keyOf(&found.raw)
	old := p.known[key]
	if old == nil && len(p.known) == problemsMax {
		more := cmp.Or(p.more[found.Chain], &overflow{})
		more.last = found
		more.now++
		p.more[found.Chain] = more
		return false
	}
	if old != nil {
		found.Since = old.Since
	}
	p.known[key] = found
	return old == nil
}

// watched returns copies of the known problems, and of the last of each overflow.
func (p *progress) watched() (all []knownProblem) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, k := range p.known {
		all = append(all, *k)
	}
	for _, more := range p.more {
		all = append(all, *more.last)
	}
	return all
}

// awaitProblem returns once a problem is known.
func (p *progress) awaitProblem(ctx context.Context) error {
	for len(p.watched()) == 0 {
		select {
		case <-p.added:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// drop forgets the problems that have ended, and returns those of them that were shown.
func (p *progress) drop(ended func(*knownProblem) bool) (gone []offline.Problem) {
	p.mu.Lock()
	defer p.mu.Unlock()
	damaged := make(map[fragment.Epoch]bool)
	for key, k := range p.known {
		if ended(k) {
			gone = append(gone, k.Problem)
			delete(p.known, key)
		} else {
			damaged[k.Chain] = true
		}
	}
	maps.DeleteFunc(p.more, func(e fragment.Epoch, more *overflow) bool { return !damaged[e] && ended(more.last) })
	return gone
}

// end ends a pass, and returns the known problems that it no longer found. It returns none if the pass skipped
// anything.
func (p *progress) end() (gone []offline.Problem) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, k := range p.known {
		if !k.seen && p.skipped == 0 {
			gone = append(gone, k.Problem)
			delete(p.known, key)
		}
	}
	p.now.Passes++
	p.now.Ended = time.Now()
	for e, more := range p.more {
		more.before, more.now = more.now, 0
		if more.before == 0 {
			delete(p.more, e)
		}
	}
	p.skippedBefore, p.skipped = p.skipped, 0
	return gone
}
