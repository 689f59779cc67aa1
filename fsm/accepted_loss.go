package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// LevelAcceptedLoss is the feature level at which an operator can accept the loss of objects and entries.
const LevelAcceptedLoss uint64 = 8

// acceptedLossesMax bounds the runs of objects and the ranges of entries that one chain records, together.
const acceptedLossesMax = 1 << 16

// skippedLSNs is how many LSNs a log skips if its sealer cannot know where it ends.
const skippedLSNs = 1 << 32

// LostObjects names objects of one chain: Count consecutive keys under chains/, or one pack or index.
type LostObjects struct {
	Key   string // of the first
	Count uint64
}

// LostEntries is the LSNs [From, To) of one attachment. Forks and the trash share a log's attachments, so
// it holds for them too.
type LostEntries struct {
	Attachment fragment.Attachment
	From, To   fragment.LSN
}

// acceptedLoss is what an operator has given up of a chain. Both lists are sorted, and no two of their
// items overlap or touch. They are replaced as a whole, never changed in place.
type acceptedLoss struct {
	objects []LostObjects
	entries []LostEntries
}

// NewAcceptLoss records that an operator has given up objects and entries of a chain. It adds to what was
// accepted before, so the same again is no change, and neither is a command for a retired chain. Refused
// with *NotFoundError, *InvalidError.
func NewAcceptLoss(e fragment.Epoch, objects []LostObjects, entries []LostEntries) *fsmpb.Command {
	c := &fsmpb.AcceptLoss{Epoch: uint64(e)}
	for _, o := range objects {
		c.Objects = append(c.Objects, o.proto())
	}
	for _, x := range entries {
		c.Entries = append(c.Entries, x.proto())
	}
	return &fsmpb.Command{Command: &fsmpb.Command_AcceptLoss{AcceptLoss: c}}
}

// NewAcceptLosses is NewAcceptLoss for lists of any length: each command is below CommandBytesMax. The entries
// come first, so that an interrupted series has given up no object before its entries.
func NewAcceptLosses(e fragment.Epoch, objects []LostObjects, entries []LostEntries) (commands []*fsmpb.Command) {
	const itemsPerCommand = 1024
	for part := range slices.Chunk(entries, itemsPerCommand) {
		commands = append(commands, NewAcceptLoss(e, nil, part))
	}
	for part := range slices.Chunk(objects, itemsPerCommand) {
		commands = append(commands, NewAcceptLoss(e, part, nil))
	}
	return commands
}

// ObjectLossAccepted reports whether an operator has accepted that an object of a chain is missing or damaged.
func ObjectLossAccepted(s *State, key string) bool {
	e, ok := epochOfKey(key)
	if !ok {
		return false
	}
	c, ok := s.Chain(e)
	if !ok {
		return false
	}
	all := c.accepted.objects
	i := sort.Search(len(all), func(i int) bool { return all[i].lastKey() >= key })
	return i < len(all) && all[i].Key <= key
}

// EntryLossAccepted reports whether an operator has accepted the loss of all of x, which is on the chain e.
// At any feature level, that includes the LSNs that a log has skipped because the loss of journals was accepted.
func EntryLossAccepted(s *State, e fragment.Epoch, x LostEntries) bool {
	if c, ok := s.Chain(e); ok && c.LossAccepted && x.From+skippedLSNs <= x.To {
		return true
	}
	found := acceptedWithin(s, e, x)
	return len(found) == 1 && found[0] == x
}

// AcceptedLosses returns the accepted losses among the entries that a log keeps, by LSN. That includes
// what a fork shares with its source. The base of a cleaned log is a log of its own.
func AcceptedLosses(s *State, l *Log) (all []LostEntries) {
	for _, x := range l.Shared() {
		all = append(all, acceptedWithin(s, x.Epoch, LostEntries{x.Attachment, max(x.First, l.First), x.End})...)
	}
	for _, x := range l.AllExtents() {
		all = append(all, acceptedWithin(s, x.Epoch, LostEntries{x.Attachment, max(x.First, l.First), cmp.Or(x.End, lsnMax)})...)
	}
	return all
}

// acceptedWithin returns the parts of x whose loss is accepted.
func acceptedWithin(s *State, e fragment.Epoch, x LostEntries) (found []LostEntries) {
	c, ok := s.Chain(e)
	if !ok || x.From >= x.To {
		return nil
	}
	all := c.accepted.entries
	first := sort.Search(len(all), func(i int) bool {
		return cmp.Or(cmp.Compare(all[i].Attachment, x.Attachment), cmp.Compare(all[i].To, x.From)) > 0
	})
	for _, have := range all[first:] {
		if have.Attachment != x.Attachment || have.From >= x.To {
			break
		}
		found = append(found, LostEntries{x.Attachment, max(have.From, x.From), min(have.To, x.To)})
	}
	return found
}

func acceptLoss(s *State, c *fsmpb.AcceptLoss) (Result, error) {
	old, err := s.chain(fragment.Epoch(c.GetEpoch()))
	if err != nil || old.Retired {
		return Result{}, err
	}
	var added acceptedLoss
	for _, p := range c.GetObjects() {
		added.objects = append(added.objects, lostObjectsOf(p))
	}
	for _, p := range c.GetEntries() {
		added.entries = append(added.entries, lostEntriesOf(p))
	}
	if err := added.checkItems(old.Epoch); err != nil {
		return Result{}, &InvalidError{Field: "loss of chain " + old.Epoch.String(), Reason: err.Error()}
	}
	next := *old
	next.accepted = old.accepted.with(added)
	if err := next.accepted.checkSize(); err != nil {
		return Result{}, &InvalidError{Field: "loss of chain " + old.Epoch.String(), Reason: err.Error()}
	}
	s.putChain(&next)
	return Result{}, nil
}

// with returns the union of a and b. Their items must be valid, but need not be in order.
func (a acceptedLoss) with(b acceptedLoss) acceptedLoss {
	return acceptedLoss{
		objects: joinObjects(slices.Concat(a.objects, b.objects)),
		entries: joinEntries(slices.Concat(a.entries, b.entries)),
	}
}

func joinObjects(all []LostObjects) (joined []LostObjects) {
	slices.SortFunc(all, func(a, b LostObjects) int { return cmp.Compare(a.Key, b.Key) })
	for _, o := range all {
		if len(joined) == 0 || !joined[len(joined)-1].extend(o) {
			joined = append(joined, o)
		}
	}
	return joined
}

// extend adds next to o if they overlap or touch. next must not begin before o.
func (o *LostObjects) extend(next LostObjects) bool {
	_, from, err := fragment.ParseChainKey(o.Key)
	_, nextFrom, nextErr := fragment.ParseChainKey(next.Key)
	if err != nil || nextErr != nil {
		return o.Key == next.Key
	}
	if nextFrom > from+o.Count {
		return false
	}
	o.Count = max(o.Count, nextFrom+next.Count-from)
	return true
}

func (o LostObjects) lastKey() string {
	if e, n, err := fragment.ParseChainKey(o.Key); err == nil {
		return fragment.ChainKey(e, n+o.Count-1)
	}
	return o.Key
}

func joinEntries(all []LostEntries) (joined []LostEntries) {
	slices.SortFunc(all, func(a, b LostEntries) int {
		return cmp.Or(cmp.Compare(a.Attachment, b.Attachment), cmp.Compare(a.From, b.From))
	})
	for _, x := range all {
		if n := len(joined); n > 0 && joined[n-1].Attachment == x.Attachment && x.From <= joined[n-1].To {
			joined[n-1].To = max(joined[n-1].To, x.To)
			continue
		}
		joined = append(joined, x)
	}
	return joined
}

// epochOfKey returns the chain of a key under chains/, packs/ or index/.
func epochOfKey(key string) (fragment.Epoch, bool) {
	_, rest, _ := strings.Cut(key, "/")
	epoch, _, _ := strings.Cut(rest, "/")
	e, err := fragment.ParseEpoch(epoch)
	if err != nil {
		return 0, false
	}
	_, _, notInChain := fragment.ParseChainKey(key)
	return e, notInChain == nil || strings.HasPrefix(key, fragment.PackPrefix(e)) || strings.HasPrefix(key, fragment.IndexPrefix(e))
}

// checkAccepted checks the accepted loss of a chain.
func checkAccepted(s *State, c *Chain) error {
	a := c.accepted
	if len(a.objects)+len(a.entries) == 0 {
		return nil
	}
	if c.Retired || s.cluster.Feature < LevelAcceptedLoss {
		return errors.New("it has an accepted loss, but is retired, or the feature level is too low")
	}
	if err := cmp.Or(a.checkSize(), a.checkItems(c.Epoch)); err != nil {
		return err
	}
	if joined := a.with(acceptedLoss{}); !slices.Equal(joined.objects, a.objects) || !slices.Equal(joined.entries, a.entries) {
		return errors.New("its accepted losses overlap, touch or are out of order")
	}
	return nil
}

func (a acceptedLoss) checkSize() error {
	if n := len(a.objects) + len(a.entries); n > acceptedLossesMax {
		return fmt.Errorf("it has %d runs of objects and ranges of entries, the limit is %d", n, acceptedLossesMax)
	}
	return nil
}

func (a acceptedLoss) checkItems(e fragment.Epoch) error {
	for _, o := range a.objects {
		if err := o.check(e); err != nil {
			return err
		}
	}
	for _, x := range a.entries {
		if x.Attachment == 0 || x.From == 0 || x.To <= x.From || x.To > lsnMax {
			return fmt.Errorf("[%d, %d) of attachment %d is no range of entries", x.From, x.To, x.Attachment)
		}
	}
	return nil
}

func (o LostObjects) check(e fragment.Epoch) error {
	if of, ok := epochOfKey(o.Key); !ok || of != e || len(o.Key) > RefKeyBytesMax || strings.ContainsFunc(o.Key, outside(keyCharacters)) {
		return fmt.Errorf("%.100q is no key of this chain", o.Key)
	}
	countMax := uint64(1)
	if _, n, err := fragment.ParseChainKey(o.Key); err == nil {
		countMax = highestMax - min(n, highestMax)
	}
	if o.Count == 0 || o.Count > countMax {
		return fmt.Errorf("the count of objects from %s is %d, want 1 to %d", o.Key, o.Count, countMax)
	}
	return nil
}

// put is Frozen.records for the accepted loss of one chain.
func (a acceptedLoss) put(put func(*fsmpb.Record) bool) bool {
	for _, o := range a.objects {
		if !put(&fsmpb.Record{Record: &fsmpb.Record_LostObjects{LostObjects: o.proto()}}) {
			return false
		}
	}
	for _, x := range a.entries {
		if !put(&fsmpb.Record{Record: &fsmpb.Record_LostEntries{LostEntries: x.proto()}}) {
			return false
		}
	}
	return true
}

func (l *loader) lostObjects(p *fsmpb.LostObjects) error {
	if l.chain == nil {
		return errOrder
	}
	l.chain.accepted.objects = append(l.chain.accepted.objects, lostObjectsOf(p))
	return nil
}

func (l *loader) lostEntries(p *fsmpb.LostEntries) error {
	if l.chain == nil {
		return errOrder
	}
	l.chain.accepted.entries = append(l.chain.accepted.entries, lostEntriesOf(p))
	return nil
}

func (o LostObjects) proto() *fsmpb.LostObjects {
	return &fsmpb.LostObjects{Key: o.Key, Count: o.Count}
}

func lostObjectsOf(p *fsmpb.LostObjects) LostObjects {
	return LostObjects{Key: p.GetKey(), Count: p.GetCount()}
}

func (x LostEntries) proto() *fsmpb.LostEntries {
	return &fsmpb.LostEntries{Attachment: uint64(x.Attachment), From: uint64(x.From), To: uint64(x.To)}
}

func lostEntriesOf(p *fsmpb.LostEntries) LostEntries {
	return LostEntries{Attachment: fragment.Attachment(p.GetAttachment()), From: fragment.LSN(p.GetFrom()), To: fragment.LSN(p.GetTo())}
}
