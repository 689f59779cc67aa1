package journal

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// TooFewError means that too few members gave an intact answer, so committed records may be missing.
type TooFewError struct {
	Epoch        fragment.Epoch
	Intact, Need int
	// Problems has an element for each member. It is nil for an intact answer, and wraps
	// ErrDamaged for a journal that is lost or damaged. Any other error may pass.
	Problems []error
}

func (e *TooFewError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "chain %d has %d intact journals and needs %d", uint64(e.Epoch), e.Intact, e.Need)
	for i, err := range e.Problems {
		if err != nil {
			fmt.Fprintf(&b, "; member %d: %v", i+1, err)
		}
	}
	return b.String()
}

// damageError is a member's own description of its damage.
type damageError string

func (e damageError) Error() string      { return string(e) }
func (damageError) Is(target error) bool { return target == ErrDamaged }

// Recover fences a chain's members and returns the answer that reaches furthest. It has every
// committed record that is not uploaded, and perhaps some more. No further record can commit.
//
// Recover asks each member once and returns as soon as it has enough intact answers: two of
// three, or one of one or two. Otherwise it waits for all members or for ctx, and returns a
// *TooFewError. The result is then the furthest of all answers, damaged ones included, continued with
// the records of WithLater. It is not Intact, and serves an operator who accepts the loss.
func Recover(ctx context.Context, epoch fragment.Epoch, members []Member) (Held, error) {
	return recoverWithGrace(ctx, epoch, members, 0)
}

// recoverWithGrace is Recover. Unless grace is 0, it then gives the other members as long again, and at least grace,
// and also takes the records of damaged answers.
func recoverWithGrace(ctx context.Context, epoch fragment.Epoch, members []Member, grace time.Duration) (Held, error) {
	began := time.Now()
	type answer struct {
		member int
		held   Held
		err    error
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan answer, len(members))
	for i, m := range members {
		wg.Go(func() {
			held, err := m.Fence(ctx, epoch, nil)
			answers <- answer{i, held, err}
		})
	}
	short := &TooFewError{Epoch: epoch, Need: FenceQuorum(len(members)), Problems: make([]error, len(members))}
	var intact, partial Held
	var later []Record
	for range members {
		a := <-answers
		if a.err != nil {
			short.Problems[a.member] = a.err
			continue
		}
		partial = further(partial, a.held)
		if !a.held.Intact {
			later = append(later, a.held.later...)
			short.Problems[a.member] = damageError(a.held.Damage)
			continue
		}
		intact = further(intact, a.held)
		if short.Intact++; short.Intact != short.Need {
			continue
		}
		if grace == 0 {
			break
		}
		giveUp := time.AfterFunc(max(grace, time.Since(began)), cancel)
		defer giveUp.Stop()
	}
	if short.Intact >= short.Need && grace == 0 {
		return intact, nil
	}
	partial = extend(further(partial, intact), later)
	if short.Intact >= short.Need { // a damaged member may have what the others have lost unnoticed
		partial.Intact = true
		partial.Damage = ""
		return partial, nil
	}
	partial.Intact, partial.Damage = false, short.Error()
	return partial, short
}

// further returns the answer that reaches further, and b if they are alike.
func further(a, b Held) Held {
	if a.Last > b.Last || a.Last == b.Last && a.Uploaded > b.Uploaded {
		return a
	}
	return b
}

// WithLater adds records that do not follow its last one to an answer that is not intact. Another member may have those between.
func WithLater(held Held, records []Record) Held {
	held.later = slices.Concat(held.later, records)
	return held
}

// Join returns the records of two answers as one that is not intact.
func Join(a, b Held) Held {
	joined := further(a, b)
	joined.Intact = false
	joined.later = slices.Concat(a.later, b.later)
	return joined
}

// extend continues an answer with those of the records that follow it without a gap.
func extend(held Held, records []Record) Held {
	slices.SortFunc(records, func(a, b Record) int { return cmp.Compare(a.Seq, b.Seq) })
	held.Records = slices.Clip(held.Records) // a member may keep its answer
	held.later = nil
	for _, r := range records {
		if r.Seq == held.Last+1 {
			held.Records = append(held.Records, r)
			held.Last = r.Seq
		}
	}
	return held
}
