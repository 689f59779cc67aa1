package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// probePrefix starts the keys of temporary objects, which do not make a bucket non-empty.
	probePrefix = "probe/"
	// cleanupTimeout bounds the removal of a probe after the caller's context has ended.
	cleanupTimeout = 10 * time.Second
	// elsewhere ends most refusals.
	elsewhere = "; back up into an empty bucket or prefix"
)

// ErrOverlap refuses a target that shares keys with the source.
var ErrOverlap = refuse("the target is the cluster's own bucket, lies inside it or contains it" + elsewhere + " outside of it")

func refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %s", api.ErrInvalid, fmt.Sprintf(format, args...))
}

// admit reads both buckets, and returns the record that the run's first one follows.
//
// The target must be empty, or a copy of this incarnation of the cluster. No node starts on
// a copy, so this also refuses the bucket of any cluster, however its URL is spelled.
func (c *Config) admit(ctx context.Context, state *fsm.State) (*record, error) {
	mine := state.Cluster().ID.String()
	if err := c.checkSource(ctx, mine); err != nil {
		return nil, err
	}
	last, err := usableRecord(ctx, c.Target)
	if last == nil && (err == nil || errors.Is(err, ErrNoRecord)) {
		if rebuilt, failure := c.rebuildRecord(ctx, state); rebuilt != nil || failure != nil {
			last, err = rebuilt, failure
		}
	}
	switch {
	case err != nil:
		return nil, err
	case last == nil:
		err = c.checkEmpty(ctx, mine)
	case !last.isCopy():
		err = refuse("the target was a backup, but a cluster was recovered from it and uses it as its bucket" + elsewhere)
	case last.From != nil:
		err = refuse("the target is the new bucket of a recovery that has not ended" + elsewhere)
	default:
		if err = last.fits(state); err == nil {
			err = c.checkHistory(ctx, state)
		}
	}
	if err != nil {
		return nil, err
	}
	if last == nil {
		last = &record{Cluster: mine, Incarnation: state.Cluster().Incarnation}
	}
	return last, nil
}

// probe checks that the target can be written and, if it has no record to prove that, that it is not part of the source.
func (c *Config) probe(ctx context.Context, last *record) error {
	if err := c.Target.Probe(ctx); err != nil || last.n > 0 && !last.rebuilt {
		return err
	}
	return c.checkOutside(ctx)
}

// owner returns the cluster that a bucket belongs to; "" if there is none. Any other than the expected one
// counts only after a second read.
func owner(ctx context.Context, store segment.Store, expected string) (string, error) {
	r, _, err := checked.ReadRecord(ctx, store, fragment.ClusterKey, func(r checked.ClusterRecord) error {
		if r.Cluster != expected {
			return &checked.RecordError{Object: fragment.ClusterKey, Reason: "it names another cluster", Misplaced: true}
		}
		return nil
	})
	switch checked.VerdictOf(err) {
	case checked.Intact, checked.Misplaced:
		return r.Cluster, nil
	case checked.Unanswered:
		return "", err
	}
	return "", nil // it is missing, the file of another program, or too damaged to name a cluster
}

func (c *Config) checkSource(ctx context.Context, mine string) error {
	there, err := owner(ctx, c.Source, mine)
	if err != nil {
		return err
	}
	if there != mine {
		return refuse("the source is not the bucket of cluster %s: its %s is missing, damaged or names another cluster; if it is that bucket, run wpd verify", mine, fragment.ClusterKey)
	}
	isCopy, err := IsCopy(ctx, c.Source)
	if isCopy {
		return refuse("the source is a backup copy, not the bucket that cluster %s writes to", mine)
	}
	return err
}

func (c *Config) checkEmpty(ctx context.Context, mine string) error {
	switch there, err := owner(ctx, c.Target, mine); {
	case err != nil:
		return err
	case there == mine:
		return refuse("the target is the cluster's own bucket, or a copy of it that wpd backup did not make" + elsewhere)
	case there != "":
		return refuse("the target is the bucket of another cluster, %.64s"+elsewhere, there)
	}
	return c.checkNoKeys(ctx)
}

func (c *Config) checkNoKeys(ctx context.Context) error {
	for key, err := range c.Target.List(ctx, "", "") {
		if err != nil {
			return fmt.Errorf("list the target: %w", err)
		}
		if !strings.HasPrefix(key, probePrefix) {
			return refuse("the target is not empty and holds no backup: it has %.200q"+elsewhere, key)
		}
	}
	return nil
}

// checkOutside finds out whether an empty target is a prefix inside the source. URLs cannot
// tell, since a store has many names. So it stores a probe, and looks for it in the source.
func (c *Config) checkOutside(ctx context.Context) (err error) {
	probe := probePrefix + rand.Text()
	defer func() {
		ctx, cancel := retry.Outlast(ctx, cleanupTimeout)
		defer cancel()
		err = errors.Join(err, c.Target.Delete(ctx, probe))
	}()
	if err := c.Target.Create(ctx, probe, []byte(probe)); err != nil {
		return fmt.Errorf("create %s in the target: %w", probe, err)
	}
	inside := false
	err = eachKey(ctx, c.Source, "", func(key string) { inside = inside || strings.HasSuffix(key, probe) })
	if inside {
		return ErrOverlap
	}
	return err
}

// fits checks that a state continues the history that the copy holds. A recovery may have
// sealed chains elsewhere or brought back what the copy has deleted, so it needs a new copy.
func (r *record) fits(s *fsm.State) error {
	switch c := s.Cluster(); {
	case r.Cluster != c.ID.String():
		return refuse("the target is a backup of another cluster, %.64s"+elsewhere, r.Cluster)
	case r.Incarnation != c.Incarnation:
		return refuse("the target is a backup of incarnation %d, and the cluster was restored or recovered as incarnation %d"+elsewhere, r.Incarnation, c.Incarnation)
	case r.Backup != nil && r.Backup.Index > s.AppliedIndex():
		return refuse("the target has newer metadata (raft index %d) than the cluster (%d)"+elsewhere, r.Backup.Index, s.AppliedIndex())
	}
	return nil
}

// checkHistory refuses a copy with a boot or an incarnation that the cluster has not had.
// Every node and every recovery stores one before it writes or seals anything.
func (c *Config) checkHistory(ctx context.Context, state *fsm.State) error {
	theirs, err := historyKeys(ctx, c.Target)
	if err != nil {
		return err
	}
	ours, err := historyKeys(ctx, c.Source)
	if err != nil {
		return err
	}
	for key := range theirs {
		same := ours[key]
		if !same && isPast(state, key) { // the source has lost it
			delete(theirs, key)
			continue
		}
		// Two recoveries from two copies claim the same number.
		if same && strings.HasPrefix(key, fragment.IncarnationsPrefix()) {
			if same, err = c.sameClaim(ctx, checked.Parse(state.Cluster().ID, key)); err != nil {
				return err
			}
		}
		if !same {
			return refuse("the target has a history that the cluster's bucket lacks (%s): a node or a recovery has used it"+elsewhere+
				", or copy that object back if the cluster has lost it", key)
		}
	}
	return c.checkNoClone(ctx, newestBoots(theirs), newestBoots(ours))
}

// errOtherClaim says that source and target have different records of one incarnation.
var errOtherClaim = errors.New("the claims differ")

// sameClaim reports whether source and target may have the same record of an incarnation. A damaged one says nothing.
func (c *Config) sameClaim(ctx context.Context, name checked.Name) (bool, error) {
	same, err := checked.Twice(func() (bool, error) {
		ours, errOurs := read(ctx, c.Source, name.Key)
		theirs, errTheirs := read(ctx, c.Target, name.Key)
		if err := errors.Join(errOurs, errTheirs); err != nil {
			return false, err
		}
		_, ourDamage := name.Check(ours)
		_, theirDamage := name.Check(theirs)
		if bytes.Equal(ours, theirs) || ourDamage != nil || theirDamage != nil {
			return true, nil
		}
		return false, checked.Doubt(errOtherClaim)
	})
	if errors.Is(err, errOtherClaim) {
		return false, nil
	}
	return same, err
}

// isPast reports whether the metadata know of the boot or the incarnation with a key.
func isPast(s *fsm.State, key string) bool {
	if n, err := fragment.ParseIncarnationKey(key); err == nil {
		return n <= s.Cluster().Incarnation
	}
	identity, boot, err := fragment.ParseBootKey(key)
	if err != nil {
		return false
	}
	if node, known := s.Node(identity); known {
		return boot <= node.Boot
	}
	for c := range s.Chains() { // they outlast their node
		if c.Node == identity {
			return true
		}
	}
	return false
}

// checkNoClone refuses a cluster that runs on copies of the original's bucket and data directories. Its nodes have
// the original's identities and boot numbers, but their boots have other nonces and name another bucket.
func (c *Config) checkNoClone(ctx context.Context, theirs, ours map[string]string) error {
	for identity, key := range theirs {
		_, err := checked.Twice(func() (struct{}, error) { return struct{}{}, c.compareBoots(ctx, key, ours[identity]) })
		if err != nil {
			return err
		}
	}
	return nil
}

// compareBoots compares the target's last boot of a node with the same boot in the source, and with the newest there.
func (c *Config) compareBoots(ctx context.Context, key, newestKey string) error {
	copied, errCopied := readBoot(ctx, c.Target, key)
	same, errSame := readBoot(ctx, c.Source, key)
	newest, errNewest := readBoot(ctx, c.Source, newestKey)
	if err := errors.Join(errCopied, errSame, errNewest); err != nil {
		return err
	}
	if checked.NoncesOfTwoBoots(copied.Nonce, same.Nonce) {
		return refuse("the target and the cluster's bucket differ in %s, so one belongs to a clone of the other's cluster"+elsewhere, key)
	}
	hasDataDir := newest.Process.Dir != "" // any copy of a stateless node's bucket can be started
	was, is := copied.Process.Bucket, newest.Process.Bucket
	if was != "" && is != "" && !bucketurl.Parse(is).Continues(bucketurl.Parse(was), hasDataDir) {
		return checked.Doubt(refuse("the target is a backup of the cluster on %q, and this cluster runs on %q, so it may be a clone"+elsewhere, was, is))
	}
	return nil
}

// readBoot returns zeros for a damaged object, which says nothing about whose it is.
func readBoot(ctx context.Context, store segment.Store, key string) (checked.BootRecord, error) {
	r, _, err := checked.ReadRecord[checked.BootRecord](ctx, store, key, nil)
	garbled := strings.ContainsRune(r.Process.Bucket, utf8.RuneError) // package json puts that in place of invalid bytes
	if garbled || errors.Is(err, fragment.ErrCorrupt) {
		return checked.BootRecord{}, nil
	}
	return r, err
}

// newestBoots returns the key of each identity's last boot.
func newestBoots(history map[string]bool) map[string]string {
	newest := make(map[string]string)
	for key := range history {
		if identity, _, err := fragment.ParseBootKey(key); err == nil {
			newest[identity] = max(newest[identity], key)
		}
	}
	return newest
}

// historyKeys lists the boots and the incarnations of a bucket.
func historyKeys(ctx context.Context, store segment.Store) (map[string]bool, error) {
	all := make(map[string]bool)
	err := eachKey(ctx, store, fragment.NodesPrefix(), func(key string) {
		if _, _, err := fragment.ParseBootKey(key); err == nil {
			all[key] = true
		}
	})
	if err != nil {
		return nil, err
	}
	return all, eachKey(ctx, store, fragment.IncarnationsPrefix(), func(key string) {
		if _, err := fragment.ParseIncarnationKey(key); err == nil {
			all[key] = true
		}
	})
}
