package segment

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

const lossAccepted = "too few journals are left, and the operator has accepted the loss"

// endAfterLoss is what follows a fragment that may lack committed records.
var endAfterLoss = [...]fragment.Kind{fragment.KindGap, fragment.KindSeal}

// Tail is what the journals of a chain hold beyond the bucket.
type Tail struct{ held journal.Held }

// TailOf returns the Tail of fenced journals, or of a stopped writer. If held is not intact,
// committed records may be missing. The sealer then stores those that it has and ends the chain
// behind a gap, so that the attached logs skip the LSNs that may have been used.
func TailOf(held journal.Held) *Tail { return &Tail{held} }

// uploaded returns the last fragment that must have been in the bucket. A journal drops only those.
func (t *Tail) uploaded() uint64 {
	switch {
	case t == nil:
		return 0
	case len(t.held.Records) == 0:
		return t.held.Uploaded
	}
	return max(t.held.Uploaded, max(t.held.Records[0].Fragment, 1)-1)
}

// of returns the records of fragment n. complete says that a later fragment has some too.
func (t *Tail) of(n uint64) (records []journal.Record, complete bool) {
	from := sort.Search(len(t.held.Records), func(i int) bool { return t.held.Records[i].Fragment >= n })
	to := sort.Search(len(t.held.Records), func(i int) bool { return t.held.Records[i].Fragment > n })
	return t.held.Records[from:to], to < len(t.held.Records)
}

// fillJournalHole is fillHole for a hole in a journal chain that was never durable.
//
// Sealers may hold different records, but they differ only in uncommitted ones, and the
// conditional create chooses between them. A fragment that may lack records is marked final,
// so that a sealer with more of them does not continue behind it.
func (s *sealer) fillJournalHole(ctx context.Context, n uint64) (link, error) {
	records, complete := s.Tail.of(n)
	switch {
	case s.previous.final():
		return s.place(ctx, n, fragment.KindSeal, "")
	case complete && len(records) == 0:
		return link{}, fmt.Errorf("the journal has no record of fragment %d, but of a later one", n)
	case complete:
		return s.placeRecovered(ctx, n, records, false)
	case !s.Tail.held.Intact && hasContent(records):
		return s.placeBeforeGap(ctx, n, records)
	case !s.Tail.held.Intact && s.previous.lost():
		return s.place(ctx, n, fragment.KindSeal, "")
	case !s.Tail.held.Intact:
		return s.place(ctx, n, fragment.KindGap, lossAccepted)
	case hasContent(records):
		return s.placeRecovered(ctx, n, records, true)
	}
	return s.place(ctx, n, fragment.KindSeal, "")
}

func hasContent(records []journal.Record) bool {
	return slices.ContainsFunc(records, func(r journal.Record) bool { return len(r.Head)+len(r.Body) > len(emptyRecord()) })
}

// placeBeforeGap tries to create fragment n from records that may lack committed ones, and returns the object that is
// there afterwards.
//
// Nothing in such a fragment says that it is short. Another sealer would put the seal or more
// entries right behind it, and LSNs would be used twice or vanish without a report. So the
// gap and the seal that follow it are created first. If a fragment has taken one of their
// places, it would hide what n lacks, and n becomes a gap.
func (s *sealer) placeBeforeGap(ctx context.Context, n uint64, records []journal.Record) (link, error) {
	for i, kind := range endAfterLoss {
		l, err := s.place(ctx, n+1+uint64(i), kind, lossAccepted)
		if err != nil {
			return link{}, err
		}
		if l.damage != nil || l.head.Kind != kind {
			return s.place(ctx, n, fragment.KindGap, lossAccepted)
		}
	}
	return s.placeRecovered(ctx, n, records, false)
}

// placedAhead reports whether l is what placeBeforeGap creates behind the hole at n, and this
// sealer can fill that hole. l then does not show that n was durable.
func (s *sealer) placedAhead(n uint64, l link) bool {
	if s.Tail == nil || l.n-n > uint64(len(endAfterLoss)) {
		return false
	}
	for i, kind := range endAfterLoss[:l.n-n] {
		if x, ok := s.ahead[n+1+uint64(i)]; !ok || x.damage != nil || x.head.Kind != kind {
			return false
		}
	}
	records, _ := s.Tail.of(n)
	return hasContent(records)
}

// placeRecovered tries to create fragment n from its records, and returns the object that is there afterwards.
func (s *sealer) placeRecovered(ctx context.Context, n uint64, records []journal.Record, final bool) (link, error) {
	f := newFilling(n)
	for i, r := range records {
		if err := f.replay(slices.Concat(r.Head, r.Body)); err != nil {
			return link{}, fmt.Errorf("journal record %d of fragment %d: %w", i+1, n, err)
		}
	}
	slices.SortFunc(f.attached, func(a, b fragment.Attached) int { return cmp.Compare(a.Log, b.Log) })
	d := &fragment.Directory{
		Attached: f.attached, States: f.states(),
		Recovered: &fragment.Recovered{Node: s.Sealer.Node, Boot: s.Sealer.Boot, Final: final},
	}
	f.builder.Layout(d)
	head := s.head(n, fragment.KindFragment)
	head.Durable = n - 1
	return s.create(ctx, f.builder.Freeze(head, d).Object)
}

// recovered reports whether a sealer made the fragment. Such a fragment does not describe its predecessor.
func (l link) recovered() bool {
	return !l.lost() && l.directory != nil && l.directory.Recovered != nil
}

// final reports whether only the seal may follow.
func (l link) final() bool { return l.recovered() && l.directory.Recovered.Final }
