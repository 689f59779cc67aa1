package visibility

import (
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Outcome is what a committed reader does with a batch.
type Outcome int

// The outcomes.
const (
	Show      Outcome = iota // it is committed, or in no transaction
	Skip                     // it is aborted, or a marker
	Wait                     // its transaction is open
	Forgotten                // only the marker can tell
	Lost                     // the marker is lost
)

// ErrMarkerLost is the reason of the *api.DataLossError for a batch that is Lost.
var ErrMarkerLost = errors.New("the marker that says whether these entries were committed is lost")

// OutcomeOf returns what a durable state of a log says about one of its batches. fork may be nil.
func OutcomeOf(b fragment.Batch, s *fragment.TxnState, fork *fragment.Fork) Outcome {
	first := b.Txn()
	switch {
	case first == 0:
		return Show
	case b.Marker():
		return Skip
	case first < fork.Start() && s.IsOpen(first): // only a committed transaction stays open in a restored log
		return Show
	case first < fork.Start():
		return Forgotten
	case Undecided(s, first):
		return Wait
	case first < s.Floor:
		return Forgotten
	}
	if _, aborted := slices.BinarySearch(s.Aborted, first); aborted {
		return Skip
	}
	return Show
}

// Scan looks ahead from a reader's position, until it has seen the marker that the reader needs or has reached a Horizon.
type Scan func(horizon fragment.LSN) (*Lookahead, error)

// Decide returns the outcome of a batch from lsn on, for a reader of a bucket or a backup, whose state gets no newer.
// It is never Forgotten. With Lost it names an object that may have had the marker. Errors: those of scan.
func Decide(b fragment.Batch, lsn fragment.LSN, s *fragment.TxnState, fork *fragment.Fork, scan Scan) (_ Outcome, object string, _ error) {
	switch o := OutcomeOf(b, s, fork); {
	case o == Forgotten:
		return ByMarker(b.Txn(), lsn, s, fork, scan)
	case o == Wait && !s.IsOpen(b.Txn()): // the state that knew the transaction is lost
		return Lost, fragment.ChainsPrefix(), nil
	default:
		return o, "", nil
	}
}

// ByMarker returns Show, Skip or Lost for a Forgotten entry at lsn in the transaction first. With Lost it names an
// object that may have had the marker. Errors: those of scan.
func ByMarker(first, lsn fragment.LSN, s *fragment.TxnState, fork *fragment.Fork, scan Scan) (_ Outcome, object string, _ error) {
	horizon, shared := Horizon(lsn, s, fork)
	if s == nil && !shared { // nothing says how far the marker may be
		return Lost, fragment.ChainsPrefix(), nil
	}
	reach := horizon
	if shared { // a log from the trash begins with the markers of the commits that its source has missed
		reach = max(horizon, min(horizon+fragment.TxnsOpenMax, LastHorizon(lsn, s, fork)))
	}
	seen, err := scan(reach)
	if err != nil {
		return Forgotten, "", err
	}
	o, object := seen.Final(first, lsn, horizon, shared)
	return o, object, nil
}

// Stable lowers a tail to the first entry of an open transaction, but not below first, where the log's extents begin.
func Stable(s *fragment.TxnState, first, tail fragment.LSN) fragment.LSN {
	return max(s.Stable(tail), min(tail, first))
}

// Undecided reports whether a transaction is open in a state, or newer than it.
func Undecided(s *fragment.TxnState, first fragment.LSN) bool {
	return s == nil || first >= s.Version || s.IsOpen(first)
}

// Horizon returns the LSN before which a Forgotten entry has its marker. If the entry is shared, there
// may be none: its transaction was open at the fork point, and is aborted in the fork unless a marker follows that.
func Horizon(lsn fragment.LSN, s *fragment.TxnState, fork *fragment.Fork) (end fragment.LSN, shared bool) {
	if lsn >= fork.Start() {
		if s == nil {
			return lsn, false
		}
		return s.Version, false
	}
	extents := fork.From(lsn)
	for _, x := range extents {
		if x.Log != extents[0].Log {
			break
		}
		end = x.End
	}
	return end, true
}

// LastHorizon returns the highest Horizon of the Forgotten entries from an LSN on, for a reader that scans only once.
func LastHorizon(from fragment.LSN, s *fragment.TxnState, fork *fragment.Fork) fragment.LSN {
	if s != nil && s.Floor > 0 {
		return max(from, s.Version)
	}
	return max(from, fork.Start())
}

// Lookahead collects outcomes from the batches in front of a reader. It remembers no committed transaction.
type Lookahead struct {
	From, To fragment.LSN // the range that it has seen

	open    map[fragment.LSN]fragment.LSN // by transaction: the end of its last batch
	aborted map[fragment.LSN]fragment.LSN // by transaction: its marker
	losses  []*api.DataLossError
	pruneAt int
}

// NewLookahead returns one that begins at an LSN.
func NewLookahead(lsn fragment.LSN) *Lookahead {
	return &Lookahead{From: lsn, To: lsn, open: map[fragment.LSN]fragment.LSN{}, aborted: map[fragment.LSN]fragment.LSN{}}
}

// Covers reports whether a, which may be nil, has seen an LSN.
func (a *Lookahead) Covers(lsn fragment.LSN) bool { return a != nil && a.From <= lsn && lsn < a.To }

// See takes the next batch, of which the log has the entries before to.
func (a *Lookahead) See(b fragment.Batch, to fragment.LSN) {
	a.To = min(b.To(), to)
	switch first := b.Txn(); {
	case b.Marker():
		delete(a.open, first)
		if !b.Commits() {
			a.aborted[first] = b.From()
		}
	case first != 0:
		a.open[first] = a.To
	}
}

// Lose takes the next range, which is lost.
func (a *Lookahead) Lose(loss *api.DataLossError) {
	a.To = loss.To
	a.losses = append(a.losses, loss)
}

// Pass says that the reader needs nothing before an LSN any more.
func (a *Lookahead) Pass(lsn fragment.LSN) {
	a.From = lsn
	if len(a.aborted) > a.pruneAt {
		maps.DeleteFunc(a.aborted, func(_, marker fragment.LSN) bool { return marker < lsn })
		a.pruneAt = 2*len(a.aborted) + 64
	}
}

// Outcome returns that of the entry at lsn in the transaction first, or Forgotten while its marker is to come.
func (a *Lookahead) Outcome(first, lsn fragment.LSN) Outcome {
	switch {
	case !a.Covers(lsn), a.open[first] != 0:
		return Forgotten
	case a.aborted[first] != 0:
		return Skip
	case slices.ContainsFunc(a.losses, func(x *api.DataLossError) bool { return x.From <= lsn && lsn < x.To }):
		return Lost
	}
	return Show
}

// Final is Outcome once the marker or the Horizon is reached. With Lost it names an object that may have had the marker.
// A loss from the horizon on had none: the Lookahead of a reader that scans only once reaches further.
//
// If all LSNs up to the horizon are intact and none is the marker, the transaction is aborted. It was open at the
// fork point, or when a recovery gave up the log's state, so no writer will end it.
func (a *Lookahead) Final(first, lsn, horizon fragment.LSN, shared bool) (_ Outcome, object string) {
	if o := a.Outcome(first, lsn); o == Show || o == Skip {
		return o, ""
	}
	for _, x := range a.losses {
		if x.To > max(lsn, a.open[first]) && x.From < horizon {
			return Lost, x.Object
		}
	}
	if shared || a.To >= horizon {
		return Skip, ""
	}
	return Lost, fragment.ChainsPrefix()
}

// Last returns the LSN in [first, end] from which on a log has n committed entries before end, and how many
// it lacks. count reads up to most entries of a range, and returns their number and the LSN after the last.
func Last(first, end fragment.LSN, n uint64, count func(from, to fragment.LSN, most uint64) (uint64, fragment.LSN, error)) (_ fragment.LSN, lacks uint64, _ error) {
	for step := min(n, math.MaxInt64/2) + 1; n > 0 && end > first; step *= 2 {
		from := end - fragment.LSN(min(step, uint64(end-first)))
		found, _, err := count(from, end, math.MaxUint64)
		if err == nil && found > n {
			_, from, err = count(from, end, found-n)
		}
		if err != nil {
			return 0, 0, err
		}
		end = from
		n -= min(found, n)
	}
	return end, n, nil
}
