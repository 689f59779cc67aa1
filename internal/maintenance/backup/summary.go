package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

const (
	summaryKey     = Prefix + "summary"
	summaryVersion = 1
	// partialSummaryVersion has left out the ends of some chains. An older release would take their logs for empty.
	partialSummaryVersion = 2
	// recheckEvery is after how long a run checks the whole copy again.
	recheckEvery = 7 * 24 * time.Hour
	// sampleKeys is how many keys of each directory summary.Sample covers: one page of a listing.
	sampleKeys = 1000
)

// summary is what a run leaves for the next, so that this opens only the cuts that are new. Without
// it a run rechecks everything. A reader uses it only to notice that the newest record is missing.
type summary struct {
	Version   int       `json:"version"`
	Record    string    `json:"record"`           // the nonce of the record that committed the run
	Number    uint64    `json:"number,omitempty"` // of that record
	Whole     bool      `json:"whole"`            // it found no damage, and has deleted its garbage
	Rechecked time.Time `json:"rechecked"`        // when the last run began that opened all cuts
	Swept     uint64    `json:"swept"`            // raft index of the checkpoint whose garbage is deleted; 0: none
	Sample    uint32    `json:"sample"`           // see sampleOf
	// Ends has how far the cuts reach, for each extent whose end the metadata lack or whose chain is not sealed.
	Ends endList `json:"ends"`
	// Sizes has, by epoch, the bytes of the entries in each of chainmeta.AllCuts. A sealed chain that it lacks may have no Ends either.
	Sizes map[uint64][]uint64 `json:"sizes,omitempty"`
}

// previous is the backup that a run builds on. The target has all objects of its cuts.
type previous struct {
	summary
	state *fsm.State
}

// loadPrevious returns the backup that last has committed, or nil if the run must recheck the whole copy.
// copied are its metadata, and may be nil. It sets c.swept.
func (c *Config) loadPrevious(ctx context.Context, last *record, copied *fsm.State) (*previous, error) {
	s, err := readAs(ctx, c.Target, summaryKey, decodeSummary)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case errs.Damaged(err):
		c.Logger.Warn("the whole copy is rechecked, because the last run's summary cannot be read", "err", err)
		return nil, nil
	case err != nil:
		return nil, err
	}
	p := &previous{summary: s, state: copied}
	c.swept = max(c.swept, p.Swept)
	if c.Recheck || last.State != stateComplete || last.lost != nil || copied == nil {
		return nil, nil
	}
	age := c.now().Sub(p.Rechecked)
	known := p.Version == summaryVersion || p.Version == partialSummaryVersion
	describesLastRun := known && p.Record == last.Nonce
	recheckDue := age < 0 || age >= recheckEvery
	if !describesLastRun || !p.Whole || recheckDue {
		return nil, nil
	}
	sample, err := last.sampleOf(ctx, c.Target)
	if err != nil {
		return nil, err
	}
	if sample != p.Sample {
		c.Logger.Info("the whole copy is rechecked, because objects were deleted or added since the last run")
		return nil, nil
	}
	return p, nil
}

// readSummary returns zeros if the copy's summary is damaged or missing.
func readSummary(ctx context.Context, store segment.Store) (summary, error) {
	s, err := readAs(ctx, store, summaryKey, decodeSummary)
	if errs.Damaged(err) {
		return summary{}, nil
	}
	return s, err
}

func decodeSummary(key string, b []byte) (s summary, err error) {
	if err := verifyChecksum(key, b); err != nil {
		return s, err
	}
	if err := json.Unmarshal(b, &s); err != nil {
		return s, &fragment.CorruptError{Object: key, Reason: "it is not a backup summary: " + err.Error()}
	}
	return s, nil
}

// sampleOf returns a checksum of the first keys of the chains' directories, and of the kept runs. So a run
// notices any object that was deleted from a small copy, at a cost that does not grow with a large one.
func (r *record) sampleOf(ctx context.Context, store segment.Store) (uint32, error) {
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	prefixes := []string{fragment.ChainsPrefix(), "index/", fragment.PacksPrefix()}
	if r.History != nil {
		prefixes = append(prefixes, runsPrefix)
	}
	for _, prefix := range prefixes {
		n := 0
		for key, err := range store.List(ctx, prefix, "") {
			if err != nil {
				return 0, errs.Object("list", prefix, err)
			}
			fmt.Fprintln(sum, key)
			n++
			if n == sampleKeys {
				break
			}
		}
	}
	return sum.Sum32(), nil
}

// chain returns a chain as the previous backup has it; nil if it has not. p may be nil.
func (p *previous) chain(e fragment.Epoch) *fsm.Chain {
	if p == nil {
		return nil
	}
	c, known := p.state.Chain(e)
	if !known {
		return nil
	}
	return c
}

// describes reports whether the summary has what the indexes of one of its chains say.
func (p *previous) describes(was *fsm.Chain) bool {
	return was.State != fsm.ChainSealed || len(p.Sizes[uint64(was.Epoch)]) == len(chainmeta.AllCuts(was))
}

// copySizes sets the sizes of those cuts that the previous backup has in its chain was.
func (p *previous) copySizes(sizes []uint64, cuts []fragment.Cut, was *fsm.Chain) {
	known := make(map[fragment.Cut]uint64)
	for i, cut := range chainmeta.AllCuts(was) {
		if before := p.Sizes[uint64(was.Epoch)]; i < len(before) {
			known[cut] = before[i]
		}
	}
	for i, cut := range cuts {
		sizes[i] = known[cut]
	}
}

// summarize replaces the summary. whole and swept are its fields.
func (p *pass) summarize(ctx context.Context, whole bool, swept uint64) error {
	s := summary{Version: summaryVersion, Record: p.committed.Nonce, Number: p.committed.n, Whole: whole, Rechecked: p.report.Began, Swept: swept}
	s.Sizes = maps.Clone(p.sizes)
	maps.DeleteFunc(s.Sizes, func(_ uint64, cuts []uint64) bool { return len(cuts) == 0 })
	if p.previous != nil {
		s.Rechecked = p.previous.Rechecked
	}
	var err error
	if s.Sample, err = p.committed.sampleOf(ctx, p.Target); err != nil {
		return err
	}
	b, err := p.encodeWithEnds(s)
	if err != nil {
		return err
	}
	if b == nil {
		p.Logger.Warn("the next run rechecks the whole copy, because the summary of so many logs does not fit into an object")
		return nil
	}
	err = p.Target.Delete(ctx, summaryKey)
	if err == nil {
		err = p.Target.Create(ctx, summaryKey, b)
	}
	if err != nil && !errors.Is(err, fs.ErrExist) { // that of a run that overlaps with this one
		return fmt.Errorf("the backup is committed, but the next run must recheck it: replace %s: %w", summaryKey, err)
	}
	return nil
}

// encodeWithEnds adds the ends to a summary, and encodes it. To make it fit into an object, it leaves out the sealed
// chains with the most ends. It returns nil if that is not enough.
func (p *pass) encodeWithEnds(s summary) ([]byte, error) {
	omitted := make(map[fragment.Epoch]bool)
	for {
		var sizes map[fragment.Epoch]int
		s.Ends, sizes = p.neededEnds(omitted)
		b, err := encodeChecked(s)
		excess := len(b) + 1 - cmp.Or(p.summaryBytesMax, fragment.ObjectBytesMax)
		if err != nil || excess <= 0 {
			return b, err
		}
		for e := range p.tails {
			delete(sizes, fragment.Epoch(e))
		}
		if len(sizes) == 0 {
			return nil, nil
		}
		largestFirst := func(a, b fragment.Epoch) int { return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a, b)) }
		for _, e := range slices.SortedFunc(maps.Keys(sizes), largestFirst) {
			if excess <= 0 {
				break
			}
			omitted[e] = true
			s.Version = partialSummaryVersion
			delete(s.Sizes, uint64(e))
			excess -= sizes[e]
		}
	}
}
