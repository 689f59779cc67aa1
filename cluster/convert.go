package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/base"
	"github.com/wpd-io/wpd/segment/checked"
)

// A conversion is a recovery from metadata that are known to be complete. This file has the checks
// that establish that. They run when the recovery is opened, and again after its claim.

// ErrAlreadyConverted means that the metadata are already where a conversion would put them. Nothing was changed.
var ErrAlreadyConverted = errors.New("the deployment is already converted")

// ConversionError refuses a conversion that could lose something.
type ConversionError struct {
	Reason string
	Remedy string // what the operator can do
}

func (e *ConversionError) Error() string { return e.Reason + ": " + e.Remedy }

// checkNotConverted finds most converted buckets before a data directory is changed or created.
func (r *Recovery) checkNotConverted(ctx context.Context, c Config) error {
	mode, err := readBucketMode(ctx, r.config.Bucket)
	if err != nil || mode.stateless != r.config.Stateless {
		return err
	}
	claim, err := r.claimOf(ctx, mode.incarnation)
	if err != nil {
		return err
	}
	if done, err := r.incarnationIsComplete(ctx, mode, claim); err != nil || !done {
		return err
	}
	if mode.stateless && c.Dir == "" {
		return ErrAlreadyConverted
	}
	err = r.openDirUnchanged(c)
	// The directory of a running node cannot be read. A node of another incarnation would have stopped.
	running := !mode.stateless && errs.Has[*LockedError](err)
	nameFits := r.config.Name == "" || r.config.Name == nameOf(claim.Identity)
	switch {
	case running && nameFits:
		return ErrAlreadyConverted
	case err != nil:
		return err
	}
	// This refuses the directory of another cluster, or of a node with another name.
	if err := raftstore.Guard(func() error { return r.load(mode.cluster) }); err != nil {
		return err
	}
	if mode.stateless { // the directory is no longer needed, and may have been deleted
		return ErrAlreadyConverted
	}
	return r.convertedInto(mode.incarnation)
}

// incarnationIsComplete reports whether the bucket shows that no interrupted run has left its newest incarnation unfinished.
func (r *Recovery) incarnationIsComplete(ctx context.Context, mode bucketMode, claim checked.IncarnationRecord) (bool, error) {
	if mode.incarnation == 1 {
		return true, nil
	}
	if mode.stateless {
		all, err := checkpoint.List(ctx, r.config.Bucket)
		point, _ := checkpoint.Point(all)
		return point.Incarnation == mode.incarnation, err // see base.Base.WriteStateless
	}
	boots, err := highestBoots(ctx, r.config.Bucket)
	return startedIn(claim, boots), err
}

// convertedInto ends a conversion to a data directory if the bucket's incarnation already has one. It returns
// ErrAlreadyConverted only if the given directory has the metadata of that incarnation.
func (r *Recovery) convertedInto(incarnation uint64) error {
	if r.local != nil && r.local.Cluster().Incarnation == incarnation {
		return ErrAlreadyConverted
	}
	return &ConversionError{
		Reason: fmt.Sprintf("%s already belongs to a node with a data directory, and %s is not that directory", r.config.BucketURL, r.config.Dir),
		Remedy: "use that directory, or convert it with --to stateless and then run this command again; if it is lost, use wpd cluster recover",
	}
}

// claimOf returns the object of an incarnation, which is zero if there is none. For the first
// incarnation, it has only what cluster.json says.
func (r *Recovery) claimOf(ctx context.Context, incarnation uint64) (claim checked.IncarnationRecord, err error) {
	if incarnation == 1 {
		founded, err := readClusterObject(ctx, r.config.Bucket)
		return checked.IncarnationRecord{Stateless: founded.Stateless}, err
	}
	_, err = readJSON(ctx, r.config.Bucket, fragment.IncarnationKey(incarnation), &claim)
	return claim, err
}

// startedIn reports whether a node has started in an incarnation. Boot 1 is the recovery itself.
func startedIn(claim checked.IncarnationRecord, boots map[string]uint64) bool {
	return boots[claim.Identity] > 1
}

// checkConversion refuses a conversion unless the base has all that was committed, and fits the target.
func (r *Recovery) checkConversion(ctx context.Context) error {
	if !r.config.Convert {
		return nil
	}
	if r.base.Unproven && r.base.Name != base.Directory { // checkSoleMember has its own proof
		return r.incomplete("garbage was collected, and the checkpoints are lost")
	}
	boots, err := highestBoots(ctx, r.config.Bucket)
	if err != nil {
		return err
	}
	incarnation := r.base.State.Cluster().Incarnation
	for n := incarnation + 1; n <= r.begun; n++ {
		claim, err := r.claimOf(ctx, n)
		switch {
		case err != nil:
			return err
		case startedIn(claim, boots):
			return r.incomplete("the metadata of incarnation %d are neither in the bucket nor in the data directory", n)
		case !claim.Conversion:
			return &ConversionError{Reason: fmt.Sprintf("the recovery that began incarnation %d was cut off", n), Remedy: "run it again first"}
		}
	}
	claim, err := r.claimOf(ctx, incarnation)
	resumes := r.cut && claim.Conversion && !startedIn(claim, boots) // the base is the result of an earlier run
	switch {
	case err != nil:
		return err
	case claim.Stateless:
		err = r.checkRecords(incarnation == 1 || startedIn(claim, boots))
	case resumes:
	case r.cut && incarnation >= r.begun:
		err = &ConversionError{Reason: "a recovery in data directory " + r.config.Dir + " was cut off", Remedy: "run it again first"}
	case !r.config.Stateless && incarnation >= r.begun:
		err = r.convertedInto(incarnation)
	default:
		err = r.checkSoleMember(boots)
	}
	if err != nil || !r.config.Stateless {
		return err
	}
	return r.checkFitsStateless(ctx)
}

func (r *Recovery) incomplete(format string, args ...any) error {
	command := "wpd cluster recover"
	if r.config.Stateless {
		command += " --stateless"
	}
	return &ConversionError{Reason: fmt.Sprintf(format, args...), Remedy: command + " goes on with the metadata that are left"}
}

func (r *Recovery) checkRecords(started bool) error {
	switch {
	case r.base.Damage != nil:
		return r.incomplete("the metadata in the bucket are damaged (%v)", r.base.Damage)
	case r.base.Name == base.None:
		return &ConversionError{Reason: r.config.BucketURL + " has no metadata yet", Remedy: "start the stateless node first"}
	case started && !r.base.HasRecords:
		return r.incomplete("the records under %s are missing", metalog.Prefix)
	}
	return nil
}

// checkSoleMember makes sure that the base is the Raft log of the only member. No command was
// then committed without it, and it would commit all of its log at its next start.
func (r *Recovery) checkSoleMember(boots map[string]uint64) error {
	if r.local == nil {
		return &ConversionError{Reason: "the metadata are in a node's data directory", Remedy: "give that directory; if it is lost, use wpd cluster recover"}
	}
	var members []string
	for n := range r.local.Nodes() {
		if !n.Removed {
			members = append(members, n.Name)
		}
	}
	stored, err := loadBoot(r.stores.Stable, r.config.Dir)
	switch {
	case err != nil:
		return err
	case len(members) > 1 || len(r.servers) != 1 || string(r.servers[0].ID) != r.was.Identity:
		return &ConversionError{
			Reason: fmt.Sprintf("node %s is not the cluster's only member (%s), so its data directory may lack changes", r.was.Name, strings.Join(members, ", ")),
			Remedy: "start the cluster, remove all nodes but one with wpd cluster remove, and convert that one; or use wpd cluster recover --stateless",
		}
	case r.base.Name != base.Directory || boots[r.was.Identity] > stored.Number:
		return r.outdated()
	}
	return nil
}

func (r *Recovery) outdated() error {
	return &ConversionError{Reason: "data directory " + r.config.Dir + " is older than the bucket shows", Remedy: "give the one that was used last; if it is lost, use wpd cluster recover"}
}

// checkNothingNewer refuses a conversion if the chains show commands that the base lacks.
func (r *Recovery) checkNothingNewer(f adopt.Found) error {
	if !r.config.Convert {
		return nil
	}
	for _, c := range f.Chains {
		laterCommand := c.Highest == r.base.State.Cluster().Incarnation && c.Applied > r.base.State.AppliedIndex()
		switch {
		case !laterCommand && c.Epoch <= r.base.State.HighestEpoch():
		case r.base.Name == base.Directory:
			return r.outdated()
		default:
			return r.incomplete("chain %d is newer than the metadata, so the node is running or its last records are lost", uint64(c.Epoch))
		}
	}
	return nil
}

// namesShown bounds the logs that an error names.
const namesShown = 10

func (r *Recovery) checkFitsStateless(ctx context.Context) error {
	if has, err := r.hasJournalBuckets(ctx); has || err != nil {
		return err
	}
	var names []string
	for _, l := range adopt.JournalLogs(r.base.State) {
		name, _ := fsm.SplitPartition(l.Name)
		names = append(names, name)
	}
	if len(names) == 0 {
		return nil
	}
	listed := strings.Join(names[:min(len(names), namesShown)], ", ")
	if more := len(names) - namesShown; more > 0 {
		listed += fmt.Sprintf(" and %d more", more)
	}
	return &ConversionError{
		Reason: "a stateless node has no journals without journal buckets, and these logs or topics have durability journal: " + listed,
		Remedy: "give --journal-buckets; or start the node, and run wpd log set NAME --durability bucket, or wpd topic set, for each",
	}
}
