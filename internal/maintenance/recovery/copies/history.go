package copies

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/wal/api"
)

// A clone of a cluster, and a cluster whose disks were rolled back, use the original's keys for other bytes. But each
// start of a node has a random nonce, and the opening of a chain records it. Chains are granted in order, so if the
// backup's newest chain was opened by the same start as the bucket's, the two have shared their history until then.

// ErrOtherHistory means that a backup's objects may differ from those that a bucket has had under the same keys.
// It is an api.ErrInvalid.
var ErrOtherHistory = fmt.Errorf("%w: the backup is not of this bucket", api.ErrInvalid)

// orphansMax is how many objects behind a seal are passed over to find it.
const orphansMax = 64

func otherHistory(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrOtherHistory, fmt.Sprintf(format, args...))
}

func otherStart(key string) error {
	return otherHistory("another start of a node has written its %s, so it is of a clone, or the cluster's disks were rolled back", key)
}

func (b *Backup) checkHistory(ctx context.Context) error {
	if run := b.Run(); run.Cluster != b.cluster.String() {
		return otherHistory("it is of cluster %.64s, and the bucket belongs to cluster %s", run.Cluster, b.cluster)
	}
	later, err := b.view.MadeAfterRecords(ctx, b.bucket)
	if err != nil {
		return err
	}
	if !later {
		return otherHistory("the bucket is a backup itself, or was recovered from one and has no run in this one")
	}
	if err := b.checkChains(ctx); err != nil {
		return err
	}
	for e, end := range b.view.Tails() {
		at, err := b.sealInBucket(ctx, e, end)
		if err != nil {
			return err
		}
		if at > 0 {
			return otherHistory("it has %s, where the bucket has sealed that chain: were the cluster's disks rolled back?", fragment.ChainKey(e, at))
		}
	}
	return nil
}

// checkChains compares the backup's chains with the bucket's, from the newest to the first that both have.
func (b *Backup) checkChains(ctx context.Context) error {
	epochs, err := b.epochs(ctx)
	if err != nil {
		return err
	}
	for _, e := range slices.Backward(epochs) {
		if same, err := b.compareChain(ctx, e); same || err != nil {
			return err
		}
	}
	claims, err := list(ctx, b.bucket, fragment.IncarnationsPrefix(), "")
	if err != nil {
		return err
	}
	incarnation := uint64(1)
	for _, key := range claims {
		if n, err := fragment.ParseIncarnationKey(key); err == nil {
			incarnation = n
		}
	}
	if was := b.Run().Incarnation; was != incarnation {
		return otherHistory("it is of incarnation %d, the bucket is of incarnation %d, and no chain shows that one continues the other", was, incarnation)
	}
	return nil
}

// epochs returns the chains of the backup's newest run, in order. Without its checkpoint, the record names the unsealed ones.
func (b *Backup) epochs(ctx context.Context) ([]fragment.Epoch, error) {
	s, err := b.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	if s == nil {
		return slices.Sorted(maps.Keys(b.view.Tails())), nil
	}
	var epochs []fragment.Epoch
	for c := range s.Chains() {
		epochs = append(epochs, c.Epoch)
	}
	return epochs, nil
}

// compareChain reports whether one start of a node has opened a chain in both buckets. It returns false if that is not known.
func (b *Backup) compareChain(ctx context.Context, e fragment.Epoch) (same bool, _ error) {
	theirs, err := b.scan(ctx, b.store, e, 0)
	if err != nil || theirs.Directory == nil || theirs.Directory.Opening == nil {
		return false, err
	}
	ours, err := b.scan(ctx, b.bucket, e, 0)
	switch {
	case err != nil:
		return false, err
	case ours.Kind != fragment.KindOpening || ours.Damage != nil:
		if err := b.checkGranted(ctx, e); err != nil {
			return false, err
		}
		return b.compareBoot(ctx, theirs)
	case ours.Head.Nonce != theirs.Head.Nonce:
		return false, otherStart(ours.Key)
	}
	return true, nil
}

// checkGranted refuses a chain that a recovery of the bucket has passed over, because the bucket had nothing of it.
func (b *Backup) checkGranted(ctx context.Context, e fragment.Epoch) error {
	s, _, err := checkpoint.Newest(ctx, b.bucket)
	if err != nil && !errs.Damaged(err) {
		return err
	}
	if s == nil || e > s.HighestEpoch() {
		return nil
	}
	if _, known := s.Chain(e); !known {
		return otherHistory("it has chain %d, and the cluster has gone on without that chain: were its disks rolled back?", uint64(e))
	}
	return nil
}

// compareBoot is compareChain for an opening that only the backup has.
func (b *Backup) compareBoot(ctx context.Context, opening *segment.Scanned) (same bool, _ error) {
	node := opening.Directory.Opening.Node
	key := fragment.BootKey(node, opening.Directory.Opening.Boot)
	ours, err := readBoot(ctx, b.bucket, key)
	switch {
	case err != nil:
		return false, err
	case ours.Nonce == opening.Head.Nonce.String():
		return true, nil
	case checked.NoncesOfTwoBoots(ours.Nonce, opening.Head.Nonce.String()):
		return false, otherStart(key)
	}
	// The bucket has lost both objects, or that start was a clone's, which names another bucket.
	theirs, err := readBoot(ctx, b.store, key)
	if err != nil {
		return false, err
	}
	if ours, err = b.newestBoot(ctx, node); err != nil {
		return false, err
	}
	was, is := theirs.Process.Bucket, ours.Process.Bucket
	if was != "" && is != "" && !bucketurl.Parse(is).Continues(bucketurl.Parse(was), ours.Process.Dir != "") {
		return false, otherHistory("it is of the cluster on %q, and this one has run on %q, so one is a clone", was, is)
	}
	return false, nil
}

// readBoot returns zeros for an object that is damaged or missing.
func readBoot(ctx context.Context, store segment.Store, key string) (checked.BootRecord, error) {
	record, _, err := checked.ReadRecord[checked.BootRecord](ctx, store, key, nil)
	if errs.Damaged(err) {
		return checked.BootRecord{}, nil
	}
	return record, err
}

// newestBoot returns the last start of a node that the bucket records.
func (b *Backup) newestBoot(ctx context.Context, node string) (checked.BootRecord, error) {
	keys, err := list(ctx, b.bucket, fragment.NodePrefix(node), "")
	for _, key := range slices.Backward(keys) {
		if _, _, err := fragment.ParseBootKey(key); err == nil {
			return readBoot(ctx, b.bucket, key)
		}
	}
	return checked.BootRecord{}, err
}

// sealInBucket returns the position of a chain's seal if that is before end, and otherwise 0.
func (b *Backup) sealInBucket(ctx context.Context, e fragment.Epoch, end uint64) (uint64, error) {
	listed, err := segment.ListChain(ctx, b.bucket, e, 0)
	if err != nil {
		return 0, err
	}
	left := orphansMax
	for _, run := range slices.Backward(listed.Runs) {
		for n := run.To - 1; n >= max(run.From, 1) && left > 0; n-- {
			left--
			x, err := b.scan(ctx, b.bucket, e, n)
			switch {
			case err != nil:
				return 0, err
			case x.Kind == fragment.KindSeal && n < end:
				return n, nil
			case x.Kind == fragment.KindSeal, x.Kind == fragment.KindFragment && x.Head.Durable+1 >= end:
				return 0, nil
			}
		}
	}
	return 0, nil
}

// scan reads the directory of one object of a chain.
func (b *Backup) scan(ctx context.Context, store segment.Store, e fragment.Epoch, n uint64) (x *segment.Scanned, err error) {
	for x, err = range segment.ScanRange(ctx, store, segment.Chain{Cluster: b.cluster, Epoch: e}, n, n+1, segment.ScanOptions{}) {
		if err != nil {
			return nil, err
		}
	}
	return x, nil
}
