package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/offline"
)

// JournalLossError means that a recovery would lose entries that were acknowledged from journals,
// because too few of the journals are available. Nothing was changed in the bucket.
type JournalLossError struct {
	Chains []string // for each chain, what is missing
	// InBuckets says that the journals of such a chain are buckets.
	InBuckets bool
}

func (e *JournalLossError) Error() string {
	return "acknowledged entries may be in journals that this recovery does not have: " + strings.Join(e.Chains, "; ")
}

// oldJournals are the journals that a recovery has, by the identity of their node.
type oldJournals map[string]*oldJournal

type oldJournal struct {
	*journal.Store
	dir  string
	user string // describes the node or process that uses it; empty: its node is stopped
}

// openOldJournals opens the journals in the data directory and in Config.JournalDirs.
func (r *Recovery) openOldJournals() error {
	r.journals = oldJournals{}
	for i, dir := range append([]string{filepath.Join(r.cfg.DataDir, journal.DirName)}, r.cfg.JournalDirs...) {
		if i == 0 && r.cfg.DataDir == "" {
			continue
		}
		entries, err := os.ReadDir(dir)
		if err != nil && (i > 0 || !errors.Is(err, fs.ErrNotExist)) {
			return fmt.Errorf("read the journal directory: %w", err)
		}
		for _, e := range entries {
			identity, err := url.PathUnescape(e.Name())
			// Two copies of one node's journal must not count as two journals.
			if err != nil || !e.IsDir() || fsm.CheckNodeName("identity", identity) != nil || r.journals[identity] != nil {
				continue
			}
			store, err := journal.Open(journal.Options{Dir: filepath.Join(dir, e.Name()), Logger: r.cfg.Logger})
			if err != nil {
				return err
			}
			r.journals[identity] = &oldJournal{Store: store, dir: filepath.Join(dir, e.Name())}
		}
	}
	return nil
}

func (o oldJournals) close() (err error) {
	for _, store := range o {
		err = errors.Join(err, store.Close())
	}
	return err
}

// journaled reports whether a chain acknowledged from journals, and the metadata lack its seal.
func (r *Recovery) journaled(x *offline.FoundChain) bool {
	if _, isCopy := r.view.(*backup.View); isCopy || x == nil {
		return false // a backup copy ends where it was taken, like that of a bucket chain
	}
	if c, known := r.State().Chain(x.Epoch); known {
		return c.Kind == fsm.KindJournal && c.State != fsm.ChainSealed
	}
	return x.Opening != nil && x.Opening.Type == fragment.OpeningJournal
}

// needsJournals reports whether a chain may have acknowledged entries that the bucket lacks.
// A log takes no appends on a journal chain before the bucket has its attach record.
func (r *Recovery) needsJournals(x *offline.FoundChain, f adopt.Found) bool {
	return r.journaled(x) && !x.Sealed && len(r.exposed(x, f)) > 0
}

// exposed returns the stays on a chain that nothing shows to be over. A log leaves a chain
// only after all of it is uploaded.
func (r *Recovery) exposed(x *offline.FoundChain, f adopt.Found) []offline.FoundStay {
	last := lastAttachments(f)
	s := r.State()
	return slices.DeleteFunc(slices.Clone(x.Stays), func(stay offline.FoundStay) bool {
		_, exists := s.Log(stay.Log)
		return stay.Attachment < last[stay.Log] || ended(s, stay) || !exists && stay.Log <= s.HighestLog()
	})
}

// lastAttachments returns the highest attachment of each log on the found chains.
func lastAttachments(f adopt.Found) map[fragment.LogID]fragment.Attachment {
	last := make(map[fragment.LogID]fragment.Attachment)
	for _, c := range f.Chains {
		for _, stay := range c.Stays {
			last[stay.Log] = max(last[stay.Log], stay.Attachment)
		}
	}
	return last
}

// journalCount returns how many journals a chain has on disks: one or three. In doubt it says three,
// because one journal of three may lack acknowledged entries.
func (r *Recovery) journalCount(x *offline.FoundChain) int {
	if c, known := r.State().Chain(x.Epoch); known {
		return len(c.Journals)
	}
	if x.Journals > 0 {
		return x.Journals
	}
	if len(r.identities) < 3 && slices.Contains(r.identities, x.Opening.Node) {
		return 1
	}
	return 3
}

// membersOf returns a chain's members. With readOnly, they answer a fence without being fenced.
func (r *Recovery) membersOf(x *offline.FoundChain, readOnly bool) (members []journal.Member) {
	size := r.journalCount(x)
	var inUse []journal.Member
	for _, identity := range slices.Sorted(maps.Keys(r.journals)) {
		switch j := r.journals[identity]; {
		case !slices.Contains(j.Epochs(), x.Epoch):
		case j.user != "":
			inUse = append(inUse, journal.Absent(fmt.Errorf("the journal in %s is in use by %s", j.dir, j.user)))
		case readOnly:
			members = append(members, journal.Unfenced(j.Store))
		default:
			members = append(members, j.Store)
		}
	}
	for members = append(members, inUse...); len(members) < size; {
		members = append(members, journal.Absent(errors.New("its journal directory was not given")))
	}
	return members[:size]
}

// tail returns what a chain's journals hold, as journal.Recover does; nil if the chain has been sealed meanwhile.
func (r *Recovery) tail(ctx context.Context, x *offline.FoundChain, readOnly bool) (*journal.Held, error) {
	if r.inBuckets(x) {
		return r.tailInBuckets(ctx, x, readOnly)
	}
	held, err := journal.Recover(ctx, x.Epoch, r.membersOf(x, readOnly))
	return &held, err
}

// checkJournals fences the journals, and refuses to give up entries unless the caller accepts that.
func (r *Recovery) checkJournals(ctx context.Context) error {
	var short JournalLossError
	for _, x := range r.found.Chains {
		if r.cfg.AcceptJournalLoss || !r.needsJournals(x, r.found) {
			continue
		}
		_, err := r.tail(ctx, x, false)
		if errors.Is(err, errLessThanPreview) {
			return err
		}
		if err != nil {
			short.Chains = append(short.Chains, err.Error())
			short.InBuckets = short.InBuckets || r.inBuckets(x)
		}
	}
	if len(short.Chains) > 0 && ctx.Err() == nil {
		return &short
	}
	// A node that started meanwhile may have read a journal before it was fenced.
	started, err := r.findLockedJournals()
	if started && err == nil {
		return r.checkJournals(ctx)
	}
	return cmp.Or(ctx.Err(), err)
}

// withJournals completes the request to seal a chain that needs journals. A chain that was
// opened after checkJournals may lack those on disks too: the report then lists its logs as lost.
func (s *sealing) withJournals(ctx context.Context, q *segment.SealRequest, x *offline.FoundChain, f adopt.Found) error {
	if !s.journaled(x) {
		return nil
	}
	if s.needsJournals(x, f) { // such chains are sealed one at a time
		held, err := s.tail(ctx, x, s.preview)
		if err != nil && s.inBuckets(x) && !s.preview && !s.cfg.AcceptJournalLoss || errors.Is(err, errLessThanPreview) {
			return fmt.Errorf("read the journal buckets: %w", err) // they may answer again
		}
		if err != nil {
			s.missing = append(s.missing, err.Error())
			s.missingBuckets = s.missingBuckets || s.inBuckets(x)
		}
		if held != nil {
			q.Tail = segment.TailOf(*held)
			q.Durable = max(q.Durable, held.Uploaded)
		}
	}
	// Also for a chain that has its seal already: every run must arrive at the same index.
	found := attachmentsOf(x.Stays)
	exposed := attachmentsOf(s.exposed(x, f))
	q.Attached = slices.DeleteFunc(q.Attached, func(k segment.Stay) bool {
		if !found[k.Attachment] {
			return !x.Incomplete // without its attach record, the log has taken no append here
		}
		return !exposed[k.Attachment]
	})
	return ctx.Err()
}

func attachmentsOf(stays []offline.FoundStay) map[fragment.Attachment]bool {
	all := make(map[fragment.Attachment]bool, len(stays))
	for _, stay := range stays {
		all[stay.Attachment] = true
	}
	return all
}

// journalsLostSince returns the value of Found.JournalsLostSince. A chain that was sealed without
// its journals has a gap at its end, which shows the loss also to a recovery that is run again.
func (r *Recovery) journalsLostSince(f adopt.Found) (since fragment.Micros) {
	for _, x := range f.Chains {
		if r.journaled(x) && x.Damaged {
			covered := max(x.Covered, 1)
			since = min(cmp.Or(since, covered), covered)
		}
	}
	return since
}

// noteJournalGaps finds what the flag AcceptJournalLoss gives up of a sealed chain: the gaps in places that were
// never durable. The bucket has lost any other object, and a backup may have it.
func (s *sealing) noteJournalGaps(ctx context.Context, q segment.SealRequest, sealed segment.Sealed) error {
	if len(sealed.Lost) == 0 {
		return nil
	}
	var gaps adopt.Gaps
	isGap := make(map[uint64]bool)
	for n, durable := sealed.At-1, q.Durable; n > durable && n >= sealed.Content.From; n-- {
		key := fragment.ChainKey(q.Chain.Epoch, n)
		b, _, err := s.store.ReadRange(ctx, key, 0, fragment.HeadLen)
		if err != nil && !errs.Damaged(err) {
			return errs.Object("read", key, err)
		}
		switch h, damage := fragment.DecodeHead(b); {
		case damage != nil:
		case h.Kind == fragment.KindGap:
			isGap[n] = true
			gaps.Objects = append(gaps.Objects, fsm.LostObjects{Key: key, Count: 1})
		default:
			durable = max(durable, h.Durable)
		}
	}
	if len(isGap) == 0 {
		return nil
	}
	for _, l := range sealed.Content.Logs {
		for _, row := range l.Rows {
			if row.Lost && isGap[row.N] {
				gaps.Entries = append(gaps.Entries, fsm.LostEntries{Attachment: l.Attachment, From: row.First, To: row.End()})
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.journalGaps == nil {
		s.journalGaps = make(map[fragment.Epoch]adopt.Gaps)
	}
	s.journalGaps[q.Chain.Epoch] = gaps
	return nil
}

// skippedIn lists where the seal of a journal chain made logs skip LSNs: at their ends, and in
// the fragments whose upload a later one had overtaken.
func skippedIn(s segment.Sealed) (lost []adopt.LostRange) {
	for _, l := range s.Content.Logs {
		for i, row := range l.Rows {
			if !row.Lost {
				continue
			}
			if i == 0 || !l.Rows[i-1].Lost {
				lost = append(lost, adopt.LostRange{ID: l.Log, From: row.First})
			}
			if next := i + 1; next < len(l.Rows) && !l.Rows[next].Lost {
				lost[len(lost)-1].To = row.End()
			}
		}
	}
	return lost
}

// addLost adds ranges to a report, unless it has a range of the log with the same end.
func addLost(report *adopt.Report, lost []adopt.LostRange) {
	if len(lost) == 0 {
		return
	}
	names := make(map[fragment.LogID]string)
	for _, l := range report.Logs {
		names[l.ID] = l.Name
	}
	type end struct {
		log fragment.LogID
		to  fragment.LSN
	}
	listed := make(map[end]bool)
	for _, l := range report.Lost {
		listed[end{l.ID, l.To}] = true
	}
	for _, l := range lost {
		l.Name = names[l.ID]
		if l.Name != "" && !listed[end{l.ID, l.To}] {
			report.Lost = append(report.Lost, l)
			listed[end{l.ID, l.To}] = true
		}
	}
	slices.SortFunc(report.Lost, func(a, b adopt.LostRange) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.From, b.From))
	})
}
