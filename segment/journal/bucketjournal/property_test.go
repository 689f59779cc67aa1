package bucketjournal

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/segment/journal"
)

var seedsFlag = flag.Int("seeds", 0, "run at least so many seeds of TestRandomFaults")

// rareCases must all occur in TestRandomFaults.
var rareCases = []string{
	"a create lands late", "a create lands twice", "a delete lands late", "a delete lands twice", "a reply is lost",
	"a listing lacks a key", "a slot lands after a later one", "a slot is stored after a fence", "a member skips records",
	"a zone returns", "the writer resumes after the sweep", "two sealers answer", "a record commits during a recovery",
	"an answer begins after deleted slots",
}

// TestRandomFaults checks that each answer before the committed seal has every record that is ever
// committed and not uploaded. It checks the same for each member and its own acknowledgements.
func TestRandomFaults(t *testing.T) {
	seen := make(map[string]int)
	missing := func() []string {
		return slices.DeleteFunc(slices.Clone(rareCases), func(name string) bool { return seen[name] > 0 })
	}
	seeds := max(*seedsFlag, testenv.Scale(40, 120))
	ran := 0
	for seed := 0; seed < seeds || len(missing()) > 0 && seed < 1000; seed++ {
		passed := t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			ran++
			withRig(t, 1+seed%3, func(_ *testing.T, r *rig) {
				s := &storm{rig: r, rng: rand.New(rand.NewPCG(uint64(seed), 0)), seen: seen, large: seed%4 == 0}
				s.run()
			})
		})
		if !passed {
			return
		}
	}
	t.Log(seen)
	if ran >= seeds { // otherwise -run has chosen some
		require.Empty(t, missing(), "cases that never occurred")
	}
}

// storm is one run of TestRandomFaults.
type storm struct {
	*rig
	large  bool // some batches are full while a sealer works
	writer *chainWriter

	mu       sync.Mutex // guards what follows
	rng      *rand.Rand
	seen     map[string]int
	calm     bool      // requests get no more faults
	outage   span      // of zone 0
	pause    span      // of the writer's process
	sealed   bool      // the seal is committed, so later answers are not used
	uploaded uint64    // fragment
	promised [3]uint64 // the last record that each member has acknowledged before its upload
	answers  []memberAnswer
}

type span struct{ from, to time.Time }

// memberAnswer is a result of Member.Fence.
type memberAnswer struct {
	member int
	held   journal.Held
	err    error
}

func (s *storm) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *storm) intN(n int) (i int) {
	s.locked(func() { i = s.rng.IntN(n) })
	return i
}

func (s *storm) upTo(d time.Duration) time.Duration {
	return time.Duration(1+s.intN(int(d/time.Microsecond))) * time.Microsecond
}

// latency is mostly short, and at times longer than the writer needs to delete a slot.
func (s *storm) latency() time.Duration {
	if s.intN(25) == 0 {
		return s.upTo(1200 * time.Millisecond)
	}
	return s.upTo(8 * time.Millisecond)
}

func (s *storm) count(name string, occurred bool) {
	if occurred {
		s.locked(func() { s.seen[name]++ })
	}
}

// waitOut waits for the end of a span that has begun, and reports whether it had to.
func (x span) waitOut(ctx context.Context) bool {
	now := time.Now()
	return now.After(x.from) && now.Before(x.to) && retry.Sleep(ctx, x.to.Sub(now)) == nil
}

// network returns that of the writer or of a sealer.
func (s *storm) network(isWriter bool) network {
	travel := func(ctx context.Context, q request) error {
		if err := retry.Sleep(ctx, s.latency()); err != nil {
			return err
		}
		s.count("a zone returns", q.zone == 0 && s.outage.waitOut(ctx))
		if isWriter && s.pause.waitOut(ctx) {
			s.count("the writer resumes after the sweep", !s.has(q.zone, rigKeys.markerKey()) && s.has(q.zone, rigKeys.stopKey()))
		}
		return ctx.Err()
	}
	return func(ctx context.Context, q request) error {
		var calm bool
		s.locked(func() { calm = s.calm })
		if calm {
			return q.do()
		}
		if err := travel(ctx, q); err != nil {
			return err
		}
		err := s.carryOut(ctx, q)
		if lost := travel(ctx, q); lost != nil {
			return lost
		}
		return err
	}
}

func (s *storm) carryOut(ctx context.Context, q request) error {
	switch q.op {
	case "read":
		return q.do()
	case "list":
		return s.list(ctx, q)
	}
	later := func(name string) {
		time.AfterFunc(s.upTo(2*time.Second), func() { s.count(name, q.do() == nil) })
	}
	switch s.intN(30) {
	case 0:
		later("a " + q.op + " lands late")
		return errInjected
	case 1:
		s.count("a reply is lost", q.do() == nil)
		return errInjected
	case 2, 3, 4:
		later("a " + q.op + " lands twice")
	}
	err := q.do()
	if slots := rigKeys.prefix() + "0"; err == nil && q.op == "create" && strings.HasPrefix(q.key, slots) {
		s.count("a slot lands after a later one", slices.ContainsFunc(s.zones[q.zone].Keys(slots), func(key string) bool { return key > q.key }))
	}
	return err
}

// list looks at each key at one of several moments, and answers in any order.
func (s *storm) list(ctx context.Context, q request) error {
	const moments = 3
	lookAt := make(map[string]int)
	var keys []string
	for moment := range moments {
		if err := retry.Sleep(ctx, s.upTo(300*time.Millisecond)); err != nil {
			return err
		}
		for _, key := range s.zones[q.zone].Keys(q.key) {
			if _, known := lookAt[key]; !known {
				lookAt[key] = s.intN(moments)
			}
			if lookAt[key] == moment {
				keys = slices.Insert(keys, s.intN(len(keys)+1), key)
			}
		}
	}
	s.count("a listing lacks a key", len(keys) < len(lookAt))
	*q.keys = keys
	return nil
}

// watchedMember records a member's acknowledgements and answers.
type watchedMember struct {
	journal.Member
	s *storm
	i int
}

func (s *storm) watch(p *process) (members []journal.Member) {
	for i, m := range p.chainMembers() {
		members = append(members, watchedMember{m, s, i})
	}
	return members
}

func (m watchedMember) Replicate(ctx context.Context, epoch fragment.Epoch, src journal.Source) error {
	return m.Member.Replicate(ctx, epoch, &watchedSource{Source: src, m: m})
}

func (m watchedMember) Fence(ctx context.Context, epoch fragment.Epoch, progress journal.Progress) (journal.Held, error) {
	held, err := m.Member.Fence(ctx, epoch, progress)
	m.s.locked(func() {
		if !m.s.sealed && ctx.Err() == nil {
			m.s.answers = append(m.s.answers, memberAnswer{m.i, held, err})
		}
	})
	return held, err
}

type watchedSource struct {
	journal.Source
	m    watchedMember
	last uint64 // the last record that the member has taken
}

func (w *watchedSource) Ack(seq uint64) error {
	s := w.m.s
	s.locked(func() {
		if seq > 0 && s.writer.records()[seq-1].Fragment > s.uploaded {
			s.promised[w.m.i] = seq
		}
	})
	return w.Source.Ack(seq)
}

func (w *watchedSource) Next(ctx context.Context) (journal.Batch, error) {
	b, err := w.Source.Next(ctx)
	if n := len(b.Records); n > 0 {
		w.m.s.count("a member skips records", w.last > 0 && b.Records[0].Seq > w.last+1)
		w.last = b.Records[n-1].Seq
	}
	return b, err
}

// produce sends records and uploads the committed fragments until well after the sealers begin. It returns the last committed record.
func (s *storm) produce(sealAt time.Time) uint64 {
	n := uint64(1)
	burst := s.large
	for time.Since(sealAt) < 4*time.Second {
		time.Sleep(s.upTo(60 * time.Millisecond))
		s.writer.send(n, nil)
		if burst && time.Since(sealAt) > 0 {
			burst = false
			time.Sleep(s.upTo(500 * time.Millisecond))
			for range 5 {
				s.writer.send(n, fullBody)
			}
		}
		if s.intN(3) == 0 {
			n++
		}
		if committed := s.writer.committed.Load(); committed > 0 && s.intN(4) == 0 {
			complete := s.writer.records()[committed-1].Fragment - 1
			s.locked(func() { s.uploaded = complete })
			s.writer.Uploaded(complete)
		}
	}
	time.Sleep(10 * time.Second)
	return s.writer.committed.Load()
}

// recover is a sealer's attempt. ok is false if it has failed, or the other sealer has committed the seal.
func (s *storm) recover(p *process) (held journal.Held, ok bool) {
	before := s.writer.committed.Load()
	held, err := journal.Recover(s.t.Context(), rigChain.epoch, s.watch(p))
	for zone := range s.zones {
		if fences := s.fences(zone); len(fences) > 0 {
			s.count("a slot is stored after a fence", s.has(zone, rigKeys.key(fences[0]+1)))
		}
	}
	s.count("a record commits during a recovery", s.writer.committed.Load() > before)
	s.locked(func() { ok = err == nil && !s.sealed })
	return held, ok
}

func (s *storm) run() {
	began := time.Now()
	sealAt := began.Add(s.upTo(4 * time.Second))
	if len(s.zones) == 3 || s.intN(4) == 0 {
		s.outage.from = began.Add(s.upTo(2 * time.Second))
		s.outage.to = s.outage.from.Add(s.upTo(3 * time.Second))
	}
	if s.intN(3) == 0 {
		s.pause.from = sealAt.Add(-s.upTo(500 * time.Millisecond))
		s.pause.to = sealAt.Add(s.upTo(12 * time.Second))
	}
	own := s.start()
	all := []*process{s.start(), s.start(), own}
	for _, p := range all {
		p.route(s.network(p == own))
	}
	s.writer = own.write(s.watch(own)...)

	var recovered []journal.Held
	var sealers sync.WaitGroup
	for _, p := range all[:2] {
		sealers.Go(func() {
			time.Sleep(time.Until(sealAt) + s.upTo(500*time.Millisecond))
			held, ok := s.recover(p)
			if !ok {
				return
			}
			s.locked(func() { recovered = append(recovered, held) })
			time.Sleep(s.upTo(time.Second))
			s.locked(func() { s.sealed = true })
			p.seal()
		})
	}
	committed := s.produce(sealAt)
	sealers.Wait()
	s.writer.Close()

	s.count("two sealers answer", len(recovered) == 2)
	for _, held := range recovered {
		require.GreaterOrEqual(s.t, held.Last, committed, "a committed record is lost")
	}
	s.checkAnswers()
	s.checkSweep(own)
}

func (s *storm) checkAnswers() {
	var answers []memberAnswer
	var promised [3]uint64
	s.locked(func() {
		answers = s.answers
		promised = s.promised
	})
	require.NotEmpty(s.t, answers)
	for _, a := range answers {
		if errors.Is(a.err, errInjected) {
			continue
		}
		require.NoError(s.t, a.err)
		require.GreaterOrEqual(s.t, a.held.Last, promised[a.member], "member %d has acknowledged more than its answer has", a.member)
		if a.held.Last == 0 {
			require.Contains(s.t, a.held.Damage, "no record of the chain")
			continue
		}
		require.LessOrEqual(s.t, a.held.Uploaded, s.uploaded)
		s.writer.requireAnswer(a.held, a.held.Last)
		s.count("an answer begins after deleted slots", a.held.Uploaded > 0 && !s.has(a.member, rigKeys.key(1)))
	}
}

// checkSweep checks that only fences stay once all requests have landed and the writer has swept.
func (s *storm) checkSweep(own *process) {
	s.locked(func() { s.calm = true })
	time.Sleep(time.Minute)
	own.seal()
	for zone := range s.zones {
		require.ElementsMatch(s.t, s.fences(zone), s.slots(zone))
		require.False(s.t, s.has(zone, rigKeys.markerKey()))
	}
}
