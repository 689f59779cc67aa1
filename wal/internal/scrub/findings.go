package scrub

import (
	"cmp"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/trash"
	"github.com/wpd-io/wpd/wal/offline"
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

// progress is the visible status of the scrub. A problem is shown from when it is found until a whole pass no longer
// finds it.
type progress struct {
	mu    sync.Mutex
	now   Status // without problems
	known map[problemKey]*knownProblem

	// Of this pass, and of the one before.
	more, moreBefore       uint64 // problems that are not kept
	skipped, skippedBefore uint64 // as in Status
	gauge                  *prometheus.GaugeVec
}

type knownProblem struct {
	Finding
	seen bool // in the pass under way
}

func newProgress() *progress {
	return &progress{known: make(map[problemKey]*knownProblem), gauge: prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "wpd_wal_scrub_problem",
		Help: "1 for each object that is damaged, missing or foreign; at most 100 of them. Alert on any: wpd verify gives details, wpd inspect shows what is left of it.",
	}, []string{"object", "kind"})}
}

// found records problems.
func (x *Scrubber) found(problems ...offline.Problem) {
	for _, p := range problems {
		if p.Kind == offline.KindNewer || !x.stillReadable(&p) {
			continue // a newer node checks its own format; trimmed or deleted entries do not matter
		}
		p.Object = strings.ToValidUTF8(p.Object, "\ufffd") // a foreign key may be any bytes; metrics and protobuf need UTF-8
		if x.progress.add(p) {
			x.cfg.Logger.Error("scrub: object is damaged, missing or not ours", "object", p.Object, "objects", max(p.Objects, 1), "kind", p.Kind,
				"log", p.Name, "from", p.From, "to", p.To, "detail", p.Detail)
		}
	}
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
func (p *progress) add(x offline.Problem) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	k := p.known[keyOf(&x)]
	switch {
	case k != nil:
		k.Problem, k.seen = x, true
		p.exportLocked()
		return false
	case len(p.known) == problemsMax:
		p.more++
		return false
	}
	p.known[keyOf(&x)] = &knownProblem{Finding{x, time.Now()}, true}
	p.exportLocked()
	return true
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
	p.moreBefore, p.more = p.more, 0
	p.skippedBefore, p.skipped = p.skipped, 0
	p.exportLocked()
	return gone
}

// exportLocked exports the kept problems as metrics: one series per object, and never more than problemsMax.
func (p *progress) exportLocked() {
	p.gauge.Reset()
	for _, k := range p.known {
		p.gauge.WithLabelValues(k.Object, string(k.Kind)).Set(1)
	}
}
