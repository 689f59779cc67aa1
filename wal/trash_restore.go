package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	// endsAtOnce is how many partitions' ends are looked up at a time. Those of one chain share their requests.
	endsAtOnce = 256
	// uploadTimeout outlasts a takeover.
	uploadTimeout = 30 * time.Second
	// finishTimeout bounds the steps that follow the creation of the logs. They go on if the caller leaves.
	finishTimeout = time.Minute
)

// trashRestore is one call of RestoreTrash.
type trashRestore struct {
	*Trash
	item *fsm.TrashItem
	// copies says that the item stays. A caller that may not purge it must not take it from its owner by a restore.
	// It also stays if the restore leaves out groups.
	copies     bool
	answer     api.TrashRestored
	remembered []logEnd // see Trash.ends
}

// RestoreTrash implements logservice.Trash. The caller must have checked the permissions.
func (s *Trash) RestoreTrash(ctx context.Context, q api.TrashRestore) (api.TrashRestored, error) {
	items, err := s.named(ctx, q.Name, q.ID)
	if err != nil {
		return api.TrashRestored{}, err
	}
	r := &trashRestore{Trash: s, item: items[len(items)-1], answer: api.TrashRestored{Name: cmp.Or(q.As, q.Name)}}
	defer r.forgetEnds()
	s.meta.View(func(m *fsm.State) { r.answer.Item = s.describe(m, r.item, auth.From(ctx)) })
	r.copies = r.answer.Name != q.Name && !r.answer.Item.MayPurge
	if len(items) > 1 {
		r.warn("This is the newest of %d states of %q in the trash. wpd trash list shows the others.", len(items), q.Name)
	}
	if r.answer.Item.RestoredAs != r.answer.Name {
		err := r.create(ctx)
		if errs.Has[nameTaken](err) {
			err = r.joinEarlierAttempt(ctx, err)
		}
		if err != nil {
			return api.TrashRestored{}, err
		}
	}
	ctx, cancel := retry.Detach(ctx, finishTimeout)
	defer cancel()
	if err := r.finish(ctx); err != nil { // not wrapped: a client would take most errors for "nothing was done"
		err = fmt.Errorf("%w: %q is restored, but a later step failed; repeat the restore to finish it: %v", api.ErrUncertain, r.answer.Name, err)
		changelog.Restored(ctx, s.meta.Logger, r.answer.Item, r.answer.Name, err)
		return api.TrashRestored{}, err
	}
	changelog.Restored(ctx, s.meta.Logger, r.answer.Item, r.answer.Name, nil)
	return r.answer, nil
}

// FinishRestore implements trash.Finisher.
func (s *Trash) FinishRestore(ctx context.Context, item *fsm.TrashItem) error {
	r := &trashRestore{Trash: s, item: item, copies: true}
	s.meta.View(func(m *fsm.State) { r.answer.Name = restoredAs(m, item) })
	if r.answer.Name == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, finishTimeout)
	defer cancel()
	if err := r.finish(ctx); err != nil { // not wrapped: the error is about the restored log, and not about the item
		return fmt.Errorf("%w: %q needs item %d of the trash until its restore has finished, which fails; try again, or delete %[2]q: %[4]v",
			api.ErrUnavailable, r.answer.Name, item.ID, err)
	}
	s.meta.Logger.Info("finished an interrupted restore from the trash", "name", r.answer.Name, "item", item.ID, "warnings", r.answer.Warnings)
	return nil
}

func (r *trashRestore) warn(format string, args ...any) {
	r.answer.Warnings = append(r.answer.Warnings, fmt.Sprintf(format, args...))
}

// create makes the logs.
func (r *trashRestore) create(ctx context.Context) error {
	creator := auth.From(ctx).Creator()
	if err := r.checkName(creator); err != nil {
		return err
	}
	if r.copies { // otherwise the logs take the place of the item's copies
		if err := r.meta.CheckRoom(ctx, logbudget.Unnamed(len(r.item.Logs))); err != nil {
			return metadata.Refusal(err)
		}
	}
	tails, err := r.tailsBetweenCommits(ctx)
	if err != nil {
		return err
	}
	if err := r.awaitUploaded(ctx); err != nil {
		return err
	}
	states, err := r.lastStates(ctx)
	if err != nil {
		return err
	}
	ends := r.endsOf(states, tails)
	if err := r.endTransactions(ctx, states, ends); err != nil {
		return err
	}
	r.rememberEnds(states, ends)
	r.warnOfOtherTopic()
	command := fsm.NewRestoreTrash(r.item.ID, r.answer.Name, nowMicros(), creator, r.forkPoints(states, ends))
	command.GetRestoreTrash().Groups = r.allowedGroups(auth.From(ctx))
	if command.GetRestoreTrash().KeyId, err = r.logs.keys.ForRestore(ctx, r.item, r.answer.Name, r.copies); err != nil {
		return err
	}
	if risk := r.riskFromLimits(); risk != "" {
		command.GetRestoreTrash().Hold = api.RecoveryHold
		r.warn("Entries of %q %s, so retention is paused for it. Read them or raise its limit, and then run: wpd gc resume --retention %[1]s", r.answer.Name, risk)
	}
	if r.logs.cfg.refusesJournals() && r.item.Logs[0].Config.Journal {
		command.GetRestoreTrash().NoJournal = true
		r.warn("%q had durability journal, and has durability bucket now, because this node is stateless and has no journal_buckets.", r.answer.Name)
	}
	done, err := r.meta.Propose(ctx, command)
	if err != nil {
		return r.refusal(err)
	}
	restored := *r.item
	restored.Restored = done.Log.ID
	r.item = &restored
	return nil
}

// joinEarlierAttempt returns taken, unless it is this item that has the name. The command of an attempt that
// got no answer can be committed while the next attempt is under way.
func (r *trashRestore) joinEarlierAttempt(ctx context.Context, taken error) error {
	if err := r.reload(ctx, nil); err != nil {
		return err
	}
	var name string
	r.meta.View(func(m *fsm.State) { name = restoredAs(m, r.item) })
	if name != r.answer.Name {
		return taken
	}
	return nil
}

// riskFromLimits says why the next cycle could remove entries that the restore brings back; "" if it cannot. The
// copy of a log that lived on has kept what that log's size limit has removed since the change.
func (r *trashRestore) riskFromLimits() string {
	l := r.item.Logs[0].Log
	livedOn := r.item.Reason != fsm.TrashDeleted && r.item.Logs[0].Tail == 0
	switch {
	case mayHaveExpired(l):
		return "may have expired"
	case livedOn && l.Config.RetentionBytes > 0:
		return "may exceed its size limit"
	}
	return ""
}

// mayHaveExpired reports whether the next cycle could remove entries that nobody could read while the trash had
// them. It reads no index, so it takes a log to be as old as its creation, and a fork or an import to be of any age.
func mayHaveExpired(l *fsm.Log) bool {
	if a, err := streams.ParseAttributes(l.Config.Attributes); err == nil && a.ExpiresAt != nil && *a.ExpiresAt <= nowMicros() {
		return true
	}
	if l.Config.RetentionAge == 0 {
		return false
	}
	return l.Fork != nil || l.Import != nil || nowMicros()-l.Created > l.Config.RetentionAge
}

func (r *trashRestore) checkName(creator string) (err error) {
	name := r.answer.Name
	if !r.item.Whole() && name == r.item.Name() {
		return fmt.Errorf("%w: %q is one partition of a topic, and can come back only as a log of its own: give it a new name with --as", api.ErrInvalid, name)
	}
	if kafkaName, ok := topics.NameOf(name); ok && len(r.item.Logs) > 1 {
		if err := topics.CheckUnreserved(kafkaName); err != nil {
			return err
		}
	}
	r.meta.View(func(m *fsm.State) { err = m.CheckRestore(r.item, name, creator) })
	return r.refusal(err)
}

// nameTaken is api.ErrExists with advice.
type nameTaken struct {
	name string
	item fragment.LogID
}

func (e nameTaken) Error() string {
	return fmt.Sprintf("%q exists, and a restore never overwrites: restore under another name with --as, or stop its producers and consumers, delete it and then restore item %d with --id", e.name, e.item)
}

func (nameTaken) Unwrap() error { return api.ErrExists }

func (r *trashRestore) refusal(err error) error {
	switch {
	case errors.Is(err, fsm.ErrExists):
		return nameTaken{r.answer.Name, r.item.ID}
	case errors.Is(err, fsm.ErrNotFound):
		return notInTrash(fmt.Sprintf("item %d of %q has just left the trash", r.item.ID, r.item.Name()))
	}
	return metadata.Refusal(err)
}

// awaitUploaded waits until the bucket has the item's entries that were acknowledged from journals. A fork
// may share no others.
func (r *trashRestore) awaitUploaded(ctx context.Context) error {
	request := uint64(math.MaxUint64) // which no chain has served
	if r.lateChain(request) == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	defer cancel()
	if _, err := r.meta.Propose(ctx, fsm.NewRequestCuts()); err != nil {
		return metadata.Harmless(metadata.Refusal(err))
	}
	r.meta.View(func(m *fsm.State) { request = m.Collection().CutsRequested })
	for {
		changed := r.meta.Changed()
		late := r.lateChain(request)
		if late == nil {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: node %s has not uploaded the newest entries of %q: %w", api.ErrUnavailable, late.Node, r.item.Name(), ctx.Err())
		}
	}
}

// lateChain returns a journal chain with an open extent of the item that has not served a request for cuts, or nil.
func (r *trashRestore) lateChain(request uint64) (late *fsm.Chain) {
	r.meta.View(func(m *fsm.State) {
		for _, l := range r.item.Logs {
			if _, c, ok := m.Attached(l.Log); ok && c.Kind == fsm.KindJournal && c.CutsDone < request {
				late = c
				return
			}
		}
	})
	return late
}

// lastStates reads the state of each log of the item.
func (r *trashRestore) lastStates(ctx context.Context) ([]fragment.LogState, error) {
	states := make([]fragment.LogState, len(r.item.Logs))
	g, each := errgroup.WithContext(ctx)
	g.SetLimit(endsAtOnce)
	for p, l := range r.item.Logs {
		g.Go(func() (err error) {
			states[p], err = r.stateOf(each, l.Log)
			return err
		})
	}
	if err := r.reload(ctx, g.Wait()); err != nil {
		return nil, err
	}
	return states, nil
}

// forkPoints returns the ends of the item's logs, with their times.
func (r *trashRestore) forkPoints(states []fragment.LogState, ends []fragment.LSN) []*fsmpb.ForkLog {
	points := make([]*fsmpb.ForkLog, len(states))
	for p, l := range r.item.Logs {
		last := states[p].Time
		if !l.Import.Active() { // an importer goes on with the times of its source
			last = max(last, r.item.Time)
		}
		if l.Fork != nil {
			last = max(last, l.Fork.Time)
		}
		points[p] = &fsmpb.ForkLog{At: uint64(ends[p]), TimeMicros: int64(last)}
	}
	return points
}

// reload gets the item again after the states were read, and returns their error unless the item is gone. If a log
// has moved on meanwhile, its state may be that of a later extent. The item then has the end of its own.
func (r *trashRestore) reload(ctx context.Context, failed error) error {
	if err := r.meta.Confirm(ctx); err != nil {
		return err
	}
	var item *fsm.TrashItem
	r.meta.View(func(m *fsm.State) { item, _ = m.TrashItem(r.item.ID) })
	if item == nil {
		return r.refusal(fsm.ErrNotFound)
	}
	if len(item.Logs) != len(r.item.Logs) {
		return fmt.Errorf("%w: %q has just got more partitions; repeat the restore", api.ErrUnavailable, item.Name())
	}
	r.item = item
	return failed
}

// endsOf returns where each log of the item ends. tails are those of tailsBetweenCommits.
func (r *trashRestore) endsOf(states []fragment.LogState, tails []fragment.LSN) []fragment.LSN {
	ends := make([]fragment.LSN, len(states))
	for p, l := range r.item.Logs {
		state := states[p]
		ends[p] = endOf(l, state)
		// Without a later marker the log may end with its state, which then has all producers.
		if tails != nil && state.Txns != nil && state.Txns.Version > tails[p] {
			ends[p] = min(ends[p], tails[p])
		}
	}
	return ends
}

// endOf never lies beyond the state, although the copy may have followed its log further since that was read.
func endOf(l fsm.TrashedLog, state fragment.LogState) fragment.LSN {
	last, _ := l.Last()
	return min(state.End, cmp.Or(last.End, fsm.NoEnd), cmp.Or(l.Tail, fsm.NoEnd))
}

// warnOfOtherTopic warns if clients may have positions in other records under the new name.
func (r *trashRestore) warnOfOtherTopic() {
	ownName := r.answer.Name == r.item.Name()
	wasOther := ownName && r.item.Reason != fsm.TrashDeleted
	r.meta.View(func(m *fsm.State) {
		for other := range m.Trash() {
			deleted := other.Reason == fsm.TrashDeleted && other.Name() == r.answer.Name
			if deleted && (!ownName || other.ID > r.item.ID) {
				wasOther = true
			}
		}
	})
	if wasOther {
		r.warn("%q had other records before this restore. Restart its Kafka consumers outside groups, or they go on at their offsets in those records.", r.answer.Name)
	}
}

// warnOfDepth tells of the limits that a long series of restores meets.
func (r *trashRestore) warnOfDepth(depth int) {
	switch {
	case depth >= metadata.RestoreDepthMax:
		r.warn("%q shares entries of %d earlier logs, so it takes no new entries until its oldest ones are trimmed.", r.answer.Name, depth)
	case depth >= metadata.ForkDepthMax:
		r.warn("%q shares entries of %d earlier logs, and each restore can add one. At %d it takes no new entries: trim its oldest ones before that.",
			r.answer.Name, depth, metadata.RestoreDepthMax)
	}
}

// warnOfTerm tells of the first restored log whose name has had a higher term than the item.
func (r *trashRestore) warnOfTerm(logs []*fsm.Log) {
	var known map[int]uint64
	r.meta.View(func(m *fsm.State) { known = fsm.KnownTerms(m, r.answer.Name) })
	for p, l := range logs {
		switch kept := r.item.Logs[p].Term(); {
		case l.Term() < known[p]:
			r.warn("%q has term %d, and a deleted log of that name had term %d. Open its primary before an older one can reach it.", l.Name, l.Term(), known[p])
			return
		case l.Term() > kept:
			r.warn("%q has term %d in place of %d, because another log of its old or new name had that. It refuses exclusive writers with a lower one.", l.Name, l.Term(), kept)
			return
		}
	}
}

// finish writes a checkpoint, stores the states, restores the positions and releases the item. It can be repeated.
func (r *trashRestore) finish(ctx context.Context) error {
	depth := 0
	var logs []*fsm.Log
	for p := range r.item.Logs {
		l, err := r.meta.Log(r.item.Restored + fragment.LogID(p))
		if err != nil {
			return err
		}
		r.answer.Tails = append(r.answer.Tails, l.Fork.Start())
		depth = max(depth, metadata.Depth(l))
		logs = append(logs, l)
	}
	r.warnOfDepth(depth)
	r.warnOfTerm(logs)
	if err := r.settleMirrored(ctx); err != nil {
		return err
	}
	// Chains record only the partitions that are written to. A recovery from the bucket would find the others empty.
	if r.node.Checkpoint != nil {
		if err := r.node.Checkpoint(ctx); err != nil {
			return err
		}
	}
	if err := r.recordStates(ctx, logs); err != nil {
		return err
	}
	if r.node.Positions != nil {
		positions, err := r.node.Positions.Restore(ctx, r.item)
		if err != nil {
			return err
		}
		r.copies = r.copies || positions.Denied > 0 // only the item has those offsets
		r.answer.Groups = positions.Groups
		r.answer.Cursors = positions.Cursors
		r.answer.Warnings = append(r.answer.Warnings, positions.Warnings...)
	}
	command := fsm.NewPurgeTrash([]fragment.LogID{r.item.ID})
	if r.copies {
		command = fsm.NewFinishRestore(r.item)
	}
	_, err := r.meta.Propose(ctx, command)
	return err
}

// allowedGroups returns the groups that the restore may give offsets to; nil: all. Under its own name, a topic only
// gives each group back what it had. Under another name it adds to the groups, as the copy into a fork does.
func (r *trashRestore) allowedGroups(caller *auth.Call) *fsmpb.GroupPatterns {
	patterns, all := caller.GroupPatterns()
	hasGroups := r.node.Positions != nil && r.node.HasGroups()
	if all || !hasGroups || r.answer.Name == r.item.Name() {
		return nil
	}
	return &fsmpb.GroupPatterns{Patterns: patterns}
}

// settleMirrored decides what a restored copy of a mirror is. A mirror finds its copies by name, so under the old name
// it goes on with it. Under another name no mirror would ever complete the copy, so it becomes an ordinary topic, as a
// fork does. It can be repeated.
func (r *trashRestore) settleMirrored(ctx context.Context) error {
	was := r.item.Logs[0].Import
	if !was.Active() || !importing.IsMirrored(was.Source) {
		return nil
	}
	if r.answer.Name == r.item.Name() {
		r.warn("%q is a mirror's copy again, and takes no other appends. Run wpd mirror to go on with it: that names each group which no longer gets the source's offsets.", r.answer.Name)
		return nil
	}
	r.warn("%q has the records that a mirror had copied. It is an ordinary topic, because a mirror goes on with a copy only under the old name.", r.answer.Name)
	_, err := r.meta.Propose(ctx, fsm.NewPromoteImport(r.item.Restored))
	return err
}
