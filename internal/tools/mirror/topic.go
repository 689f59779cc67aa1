package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

// standbyPatience is how long another mirror may leave a topic behind before this one takes it back.
const standbyPatience = 30 * time.Second

// errChanged ends an attempt that the next one can go on from at once.
var errChanged = errors.New("the topic has changed during the copy")

// topic is the copying of one topic, through all its attempts.
type topic struct {
	m     *Mirror
	name  string // as Kafka has it
	found time.Time

	// The failed changes of the settings and of the content type. Calls of syncSettings never overlap.
	refused, refusedType refusal
	// The last warnings of warnOfUncopied, whose calls never overlap either.
	uncopied []string

	mu       sync.Mutex
	state    State
	err      error    // why it is in that state
	judged   identity // of the topics that state is about
	attached *attachment
	known    knownOverrides
	records  int64
	bytes    int64
	warnings []string
}

// follow copies a topic until ctx ends, or neither side has it any more.
func (t *topic) follow(ctx context.Context) {
	for ctx.Err() == nil {
		t.settle(ctx, t.copy(ctx))
		v := t.awaitNextAttempt(ctx)
		if v == nil {
			return
		}
		if _, selected := v.topics[t.name]; !selected {
			t.m.forget(t)
			return
		}
	}
}

// copy is one attempt. A follower's ends only with an error.
func (t *topic) copy(ctx context.Context) error {
	v := t.m.view.Load()
	s := v.topics[t.name]
	promoted := t.staysPromoted(s)
	t.judge(s.identity())
	if promoted {
		return errPromoted
	}
	if err := t.m.cfg.check(s); err != nil {
		return err
	}
	if err := s.describeErr(); err != nil {
		return err
	}
	var listed map[source.Partition]source.Bounds
	err := call(ctx, t.m.calls, func() (err error) {
		listed, err = t.m.listBounds(ctx, source.PartitionsOf(*s.source))
		return err
	})
	if err != nil {
		return err
	}
	a, err := t.attach(ctx, s, listed)
	if err != nil {
		return err
	}
	if err := t.checkOverrides(ctx, s, a); err != nil {
		return err
	}
	copied, err := t.storeOverrides(ctx, s, a)
	if err != nil {
		return err
	}
	if !a.isNew() {
		s.copy = copied
	}
	t.renewPause(ctx, s.copy) // before the settings, which may lower the retention
	t.warnOfExpired(a)
	t.syncSettings(ctx, s)
	if err := t.warnOfCleaned(ctx, a); err != nil {
		return err
	}
	t.enter(Copying, nil)
	changed := time.Now()

	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() { cancel(t.watch(ctx, v, a, changed)) })
	return a.each(ctx, func(ctx context.Context, p *partition) error {
		if err := p.open(ctx); err != nil {
			return err
		}
		if t.m.cfg.Follow {
			return p.copy(ctx, fetch.Never)
		}
		if b := p.listed; b.Stable < b.End {
			t.warnOnce("an open transaction at the source holds back records; they are copied once it has ended")
		}
		if err := p.copy(ctx, p.listed.Stable); err != nil {
			return err
		}
		p.followStart(ctx)
		return nil
	})
}

// staysPromoted reports whether the mirror has seen this topic of the source promoted. Whatever happens to the topic in
// wpd afterwards, for example a deletion, is not the mirror's to repair.
func (t *topic) staysPromoted(s sides) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state == Promoted && t.judged.source == s.origin
}

// watch follows the views that are asked for after a time in an attempt, and returns why that must end.
func (t *topic) watch(ctx context.Context, v *view, a *attachment, since time.Time) error {
	incarnation := v.incarnation
	for v = v.next(ctx); v != nil; v = v.next(ctx) {
		if v.asked.Before(since) { // it may lack the copy, or its state
			continue
		}
		s := v.topics[t.name]
		t.judge(s.identity())
		if err := t.m.cfg.check(s); err != nil {
			return err
		}
		t.followOverrides(s.copy)
		switch {
		case s.copy.GetId() != a.id():
			t.m.cfg.Logger.Warn("the copy was deleted in wpd", "topic", t.name)
			return errChanged
		case v.incarnation != incarnation: // a writer that has nothing to send would not notice
			t.m.cfg.Logger.Warn("wpd was recovered, so the copy goes on from what it has now", "topic", t.name)
			return errChanged
		case !t.m.cfg.Follow:
			continue
		case len(s.source.Partitions) > len(a.partitions):
			return errChanged
		}
		t.syncSettings(ctx, s)
		t.warnOfOwnRetention(s.copy)
		var trims sync.WaitGroup
		for _, p := range a.partitions {
			if p.trimDue() {
				trims.Go(func() { p.followStart(ctx) })
			}
		}
		trims.Wait()
	}
	return nil
}

// settle gives a topic the state that follows from the end of an attempt.
func (t *topic) settle(ctx context.Context, err error) {
	switch {
	case ctx.Err() != nil:
	case err == nil:
		t.enter(CaughtUp, nil)
	case errors.Is(err, errPromoted) || t.promotedMeanwhile(ctx, err):
		t.enter(Promoted, nil)
	case errs.Has[*wpd.FencedError](err):
		err = fmt.Errorf("another wpd mirror has taken the topic over, or wpd was recovered: %w", err)
		if t.m.cfg.Follow {
			t.enter(Standby, err)
		} else {
			t.enter(Stopped, err)
		}
	case !t.m.cfg.Follow || lasting(err):
		t.enter(Stopped, err)
	case errors.Is(err, errChanged):
		t.enter(Starting, nil)
	default:
		t.enter(Retrying, err)
	}
}

// lasting reports whether another attempt on the same two topics would fail in the same way.
func lasting(err error) bool {
	return errors.Is(err, ErrDiverged) || errors.Is(err, ErrMissed) || errors.Is(err, ErrCopyLost) || errors.Is(err, wpd.ErrExists) ||
		errors.Is(err, ErrTrashed) || errors.Is(err, ErrOverride) || errors.Is(err, fetch.ErrTooLarge) ||
		errors.Is(err, topics.ErrName) || errors.Is(err, topics.ErrPartitions) || errs.Has[*fragment.LimitError](err) || errs.Has[*wpd.LevelError](err)
}

// promotedMeanwhile reports whether wpd has refused a batch because of a promotion that no view has shown yet.
func (t *topic) promotedMeanwhile(ctx context.Context, err error) bool {
	a := t.attachment()
	if a == nil || !errors.Is(err, wpd.ErrInvalid) {
		return false
	}
	importing, err := t.m.imports.Importing(ctx, fsm.PartitionName(a.name, 0))
	return err == nil && !importing
}

// awaitNextAttempt returns the view from which a follower should try again; nil if ctx ends.
func (t *topic) awaitNextAttempt(ctx context.Context) *view {
	t.mu.Lock()
	state, judged := t.state, t.judged
	t.mu.Unlock()
	last := t.m.view.Load()
	if state != Retrying { // the next view may also end the follower
		t.m.askForView()
	}
	var other otherMirror
	for v := last.next(ctx); v != nil; v = v.next(ctx) {
		s, selected := v.topics[t.name]
		switch {
		case state == Starting || state == Retrying:
			return v
		case !selected || s.identity() != judged:
			return v
		case state == Standby && (t.m.cfg.check(s) != nil || other.stalled(ctx, t.m, s)):
			return v
		case state == Stopped && errors.Is(s.check(), errPromoted):
			return v
		}
	}
	return nil
}

// otherMirror watches the mirror that has taken a topic over.
type otherMirror struct {
	looked time.Time
	tails  map[int32]int64 // -1 if the copy lacks the partition
	behind map[int32]bool
}

// stalled reports whether a partition has stayed behind the source, without any progress, since the last look.
// It looks at the partitions that both sides have now: the source may have got more, and a recovery may have taken some
// from the copy. s has passed its check.
func (o *otherMirror) stalled(ctx context.Context, m *Mirror, s sides) bool {
	if time.Since(o.looked) < standbyPatience {
		return false
	}
	ids := source.PartitionsOf(*s.source)
	listed, err := m.listBounds(ctx, ids)
	var copies []*logv1.Partition
	if err == nil {
		_, copies, err = m.cfg.Admin.Topic(ctx, s.copy.GetName())
	}
	if err != nil { // then this mirror could not copy either
		return false
	}
	now := otherMirror{looked: time.Now(), tails: make(map[int32]int64), behind: make(map[int32]bool)}
	for _, id := range ids {
		tail := int64(-1)
		if int(id.Number) < len(copies) {
			tail = fetch.Offset(wpd.LSN(copies[id.Number].GetTailLsn()))
		}
		now.tails[id.Number] = tail
		now.behind[id.Number] = tail < listed[id].Stable
	}
	before := *o
	*o = now
	for i, behind := range before.behind {
		if behind && before.tails[i] == now.tails[i] {
			return true
		}
	}
	return false
}

func (t *topic) judge(i identity) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.judged = i
}

// ended reports whether the topic needs no further attempt as it is in a view.
func (t *topic) ended(v *view) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return (t.state == Promoted || t.state == Stopped) && t.judged == v.topics[t.name].identity()
}

// enter changes the state, and logs that unless it is a repetition.
func (t *topic) enter(state State, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	repeated := state == t.state && fmt.Sprint(err) == fmt.Sprint(t.err)
	t.state, t.err = state, err
	switch {
	case repeated || !t.m.cfg.Follow:
	case err != nil:
		t.m.cfg.Logger.Warn("a topic is not being copied", "topic", t.name, "state", string(state), "err", err)
	default:
		t.m.cfg.Logger.Info("a topic has a new state", "topic", t.name, "state", string(state))
	}
}

// warningsMax bounds what a follower remembers of one topic.
const warningsMax = 32

func (t *topic) warnOnce(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	t.mu.Lock()
	defer t.mu.Unlock()
	if slices.Contains(t.warnings, text) {
		return
	}
	if len(t.warnings) == warningsMax {
		t.warnings = slices.Delete(t.warnings, 0, 1)
	}
	t.warnings = append(t.warnings, text)
	t.m.cfg.Logger.Warn(text, "topic", t.name)
}

func (t *topic) count(records, bytes int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.records += int64(records)
	t.bytes += int64(bytes)
}

// attachment returns that of the last attempt that got so far, or nil.
func (t *topic) attachment() *attachment {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.attached
}

// attachment is a topic's copy during one attempt.
type attachment struct {
	name       string    // as a log's
	created    time.Time // zero: not known
	sourceID   [16]byte
	partitions []*partition
	// mayHaveKept says that an override may be why the copy has records that the source had deleted before this attempt.
	mayHaveKept bool

	stopping  sync.Mutex // held while a partition stores a stop
	stopCause string

	storing singleflight.Group // one partition stores a warning, and the others wait for that
	warned  sync.Map           // has the words of the warnings that need not be stored again
}

// isNew reports whether this attempt has created the copy. It is for the time before the partitions are opened.
func (a *attachment) isNew() bool { return a.partitions[0].untouched }

func (a *attachment) id() uint64 { return uint64(a.partitions[0].log) }

// each runs f for all partitions at once. The first error ends the others.
func (a *attachment) each(ctx context.Context, f func(context.Context, *partition) error) error {
	g, inner := errgroup.WithContext(ctx)
	for _, p := range a.partitions {
		g.Go(func() error {
			if err := f(inner, p); err != nil {
				return fmt.Errorf("partition %d: %w", p.id.Number, err)
			}
			return nil
		})
	}
	err := g.Wait()
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
