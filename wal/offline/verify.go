package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/wal/api"
)

// VerifyOptions tune Verify.
type VerifyOptions struct {
	Options
	// Keep bounds the problems, and the notes, that the report holds; the
	// others are counted only. Default 1,000.
	Keep int
	// Chain limits the check to the objects of one chain; 0 means the whole bucket.
	Chain fragment.Epoch
	// URL is what the report calls the bucket. It must have no secrets.
	URL string
}

// Verify reads a whole bucket and checks that it is consistent:
//   - Every object decodes, down to its entries, and is stored under its own key.
//   - Every chain is complete up to its seal or end, was written by one boot, and matches its sums and indexes.
//   - Every LSN of every log exists once, in the order of append times and of its producer's sequence.
//   - With a checkpoint or Options.Metadata, the bucket holds everything that they refer to.
//   - With Options.Keys, the key store has every key that a log needs.
//
// Of a backup with a history, it verifies the last run in this way, and checks the checksums and indexes of all
// that the other runs need. With Options.At it verifies only the run that is chosen.
//
// Garbage is not read. Verify may run while nodes write, compact and collect. Problems of the bucket are in the report;
// an error is the store's or the key store's. A loss that an operator has accepted is a note.
func Verify(ctx context.Context, store segment.Store, o VerifyOptions) (*Report, error) {
	if o.Keep <= 0 {
		o.Keep = 1000
	}
	store, err := o.view(ctx, store)
	if err != nil {
		return nil, fmt.Errorf("open bucket offline: %w", err)
	}
	b := &Bucket{store: store, opts: o.Options, noSpans: true}
	undescribed := b.open(ctx)
	if undescribed != nil && !errors.Is(undescribed, ErrNoCheckpoint) {
		return nil, fmt.Errorf("open bucket offline: %w", undescribed)
	}
	v := &verifier{
		Bucket: b, opts: o, logs: make(map[fragment.LogID]*logCheck), lacking: make(map[fragment.KeyID]error),
		unaccepted: make(map[fragment.LogID]bool), boots: make(map[string]string), identity: b.clusterErr == nil, surveyed: b.meta.id,
		r: &Report{Bucket: o.URL, Chains: uint64(len(b.chains)), Logs: uint64(len(b.logs)), keep: o.Keep, Problems: []Problem{}, Notes: []Problem{}},
	}
	if view, isCopy := store.(*backup.View); isCopy {
		v.copyView = view
	}
	if undescribed != nil {
		v.r.problem(Problem{Kind: KindMissing, Object: checkpoint.Prefix, Detail: undescribed.Error() + "; no chain was checked"})
		b.chains, b.logs = nil, nil
	}
	if err := v.run(ctx); err != nil {
		return nil, fmt.Errorf("verify: %w", err)
	}
	v.r.listEachRepair()
	v.r.sort()
	if err := v.searchBucket(ctx); err != nil {
		return nil, fmt.Errorf("verify: %w", err)
	}
	if err := v.describeCluster(ctx); err != nil {
		return nil, fmt.Errorf("verify: %w", err)
	}
	v.advise()
	return v.r, nil
}

// verifier is one run of Verify.
type verifier struct {
	*Bucket
	opts     VerifyOptions
	r        *Report
	logs     map[fragment.LogID]*logCheck
	boots    map[string]string // nonces by key; empty for a record that is missing or damaged
	identity bool              // the bucket has cluster.json or boot objects
	progress Progress
	surveyed checkpoint.ID // the metadata that the logs come from; meta is newer once a collection has overtaken the run

	copyView  *backup.View // the store without read-ahead; nil unless the bucket is a backup copy
	keptNeeds backup.KeptNeeds

	lastIncarnation string // the key of its object; empty if there was no recovery
	hasBackupKeys   bool
	hasBackupRecord bool
	hasBackupRun    bool                    // its summary, or a run of a history
	unaccepted      map[fragment.LogID]bool // the logs that have a problem

	unchecked    int // encrypted batches whose entries were not checked
	whyUnchecked error
	lacking      map[fragment.KeyID]error // keys of those batches, with the key store's errors
}

func (v *verifier) run(ctx context.Context) error {
	if !v.cluster.IsZero() {
		v.r.Cluster = v.cluster.String()
	}
	v.r.Checkpoint = v.checkpoint.Key
	chains := v.chains
	if v.opts.Chain != 0 {
		chains = slices.DeleteFunc(slices.Clone(chains), func(c *chain) bool { return c.epoch != v.opts.Chain })
		v.r.Chains = uint64(len(chains))
	}
	for _, c := range chains {
		v.progress.Of += c.listed.Len() + uint64(len(c.indexes))
	}
	if err := v.inWholeBucket(ctx, v.own, v.keyStoreObject, v.checkpoints, v.records); err != nil {
		return err
	}
	for _, l := range v.Bucket.logs {
		v.logs[l.ID] = newLogCheck(l)
		if _, isData := fsm.SnapshotOwner(l.Name); isData || fsm.IsBase(l.Name) {
			v.r.Logs--
		}
		if l.MayBeIncomplete {
			v.r.IncompleteLogs++
		}
		v.bounds(l)
		v.sharedEnds(l)
	}
	if err := v.checkChains(ctx, chains); err != nil {
		return err
	}
	for _, l := range v.Bucket.logs {
		if l.Base == nil || !v.inScope(l.Base.Log) {
			continue
		}
		if err := v.base(ctx, l); err != nil {
			return err
		}
	}
	v.nameTrashedBases()
	if err := v.inWholeBucket(ctx, v.noteCleanedLosses, v.noteStrays, v.keys, v.olderRuns); err != nil {
		return err
	}
	if v.unchecked > 0 {
		v.r.note(Problem{Kind: NoteEncrypted, Object: fragment.ChainsPrefix(), Detail: fmt.Sprintf(
			"%d encrypted batches were checked by their checksums only; the last: %v", v.unchecked, v.whyUnchecked)})
	}
	v.opts.reportProgress(v.progress)
	return nil
}

// inWholeBucket runs checks that belong to no chain, unless only one chain is verified.
func (v *verifier) inWholeBucket(ctx context.Context, checks ...func(context.Context) error) error {
	if v.opts.Chain != 0 {
		return nil
	}
	for _, check := range checks {
		if err := check(ctx); err != nil {
			return err
		}
	}
	return nil
}

// inScope reports whether a log may have entries on the chains that are verified.
func (v *verifier) inScope(id fragment.LogID) bool {
	if v.opts.Chain == 0 {
		return true
	}
	l := v.logByID(id)
	return l != nil && slices.ContainsFunc(l.Extents, func(x api.Extent) bool { return x.Chain == v.opts.Chain })
}

func (v *verifier) noteStrays(context.Context) error {
	for _, key := range v.strays {
		v.foreign(key)
	}
	if v.lostBackupRecords() {
		v.problem(Problem{Kind: KindMissing, Object: backupRecords, Detail: "holds no record, though the bucket is a backup copy, so no run can be restored. " +
			"If the cluster is gone, copy the bucket without " + backup.Prefix + ", and recover that as the cluster's own"})
	}
	return nil
}

const backupRecords = backup.Prefix + "records/"

// lostBackupRecords reports whether the bucket is a backup copy that has lost all its records.
func (v *verifier) lostBackupRecords() bool {
	return v.hasBackupRun && !v.hasBackupRecord && v.Bucket.run == nil && v.opts.Metadata == nil
}

func (v *verifier) checkChains(ctx context.Context, chains []*chain) error {
	defer v.readAhead(ctx, objectKeys(chains, true))()
	for _, c := range chains {
		if err := v.chain(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// bounds checks that a log's extents reach its trim point from both sides.
func (v *verifier) bounds(l *Log) {
	if len(l.places) == 0 {
		return
	}
	if p := l.places[0]; p.attached != nil {
		from := max(p.attached.Trim, 1)
		if l.Metadata != nil {
			from = l.uncleaned()
		}
		if from = max(from, l.Fork.Start()); p.first > from {
			gone := Problem{
				Kind: KindMissing, Object: fragment.ChainsPrefix(), Log: l.ID, Name: l.Name,
				From: from, To: p.first, Detail: "the chain that held these entries is gone",
			}
			// A recovery extends the log's first extent over such entries, so their loss can be accepted on its chain.
			if x, known := v.meta.extents[p.attachment]; known && x.First <= from {
				gone.Chain = p.chain.epoch
				gone.Attachment = p.attachment
				gone.Repair = RepairAccept
			}
			v.lost(gone, &loss{key: fragment.ChainPrefix(gone.Chain)})
		}
	}
	if x := l.Extents[len(l.Extents)-1]; x.To < l.uncleaned() {
		v.problem(Problem{Kind: KindMissing, Object: fragment.ChainPrefix(x.Chain), Log: l.ID, Name: l.Name, Detail: fmt.Sprintf(
			"holds the log up to LSN %d, but the metadata know that it reached its trim point, %d: the newest objects are missing", x.To, l.uncleaned())})
	}
}

// own checks the cluster's JSON objects, and looks for keys that are not wpd's.
func (v *verifier) own(ctx context.Context) error {
	var history []string
	for after, more := "", true; more; {
		more = false
		for key, err := range v.store.List(ctx, "", after) {
			if err != nil {
				return fmt.Errorf("list the bucket: %w", err)
			}
			after = key
			if dir, _, ok := strings.Cut(key, "/"); ok && (dir == "chains" || dir == "index" || dir == "scratch") {
				if dir == "scratch" { // one note for the whole prefix: it may have thousands of keys
					v.foreign(dir + "/")
				}
				after = dir + "0" // skip all keys below dir, which are handled elsewhere; '0' follows '/'
				more = true
				break
			}
			switch {
			case strings.HasPrefix(key, fragment.NodesPrefix()), strings.HasPrefix(key, fragment.IncarnationsPrefix()):
				history = append(history, key)
			case isOfStatelessNode(key):
			case key != fragment.ClusterKey && key != keys.StoreObject && !strings.HasPrefix(key, keys.InUsePrefix) && !isPackOrCheckpoint(key):
				v.foreign(key)
			}
		}
	}
	if err := v.history(ctx, history); err != nil {
		return err
	}
	v.identity = len(v.boots) > 0 || v.clusterErr == nil
	switch {
	case v.clusterErr == nil:
		v.count(0)
	case errors.Is(v.clusterErr, fs.ErrNotExist) && !v.identity:
		if len(v.chains) > 0 {
			v.r.note(Problem{Kind: NoteForeign, Object: fragment.ClusterKey, Detail: "is not there, nor is any other sign of a node: the chains are taken as they are"})
		}
	default:
		v.object(fragment.ClusterKey, v.clusterErr)
	}
	return nil
}

// history checks the objects of boots and incarnations.
func (v *verifier) history(ctx context.Context, objects []string) error {
	for _, key := range objects {
		if _, err := fragment.ParseIncarnationKey(key); err == nil {
			v.lastIncarnation = max(v.lastIncarnation, key)
		}
	}
	defer v.readAhead(ctx, slices.Values(objects))()
	for _, key := range objects {
		check := v.incarnation
		if strings.HasPrefix(key, fragment.NodesPrefix()) {
			check = v.boot
		}
		if err := check(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

// isHistory reports whether a key is that of a boot or of an earlier incarnation. Nothing can write such an object
// again, and a node starts without it.
func (v *verifier) isHistory(key string) bool {
	earlier := strings.HasPrefix(key, fragment.IncarnationsPrefix()) && key != v.lastIncarnation
	return earlier || strings.HasPrefix(key, fragment.NodesPrefix())
}

// isPackOrCheckpoint reports whether a key is that of a pack or a checkpoint. Such an object is verified if the
// metadata refers to it. Otherwise it is garbage, or newer than the metadata.
func isPackOrCheckpoint(key string) bool {
	_, _, err := fragment.ParsePackKey(key)
	_, isCheckpoint := checkpoint.ParseKey(key)
	return err == nil || isCheckpoint
}

// boot checks nodes/<identity>/<boot>.
func (v *verifier) boot(ctx context.Context, key string) error {
	r, size, err := checked.ReadRecord(ctx, v.store, key, func(r checked.BootRecord) error {
		if key == fragment.ProbeKey(r.Identity) { // a node's test of whether others see its writes: nothing depends on it
			return nil
		}
		return checked.Parse(v.cluster, key).CheckBoot(r)
	})
	v.boots[key] = ""
	if err == nil {
		v.boots[key] = r.Nonce
	}
	return v.record(key, size, err)
}

// incarnation checks incarnations/<n>.
func (v *verifier) incarnation(ctx context.Context, key string) error {
	_, size, err := checked.ReadRecord(ctx, v.store, key, checked.Parse(v.cluster, key).CheckIncarnation)
	return v.record(key, size, err)
}

// record counts a JSON object that was read, and reports its damage. It returns err if that is the store's.
func (v *verifier) record(key string, size int64, err error) error {
	if checked.VerdictOf(err) == checked.Unanswered {
		return err
	}
	v.count(size)
	if err != nil {
		v.object(key, err)
	}
	return nil
}

// errOtherNonce says that a boot's record and an object of that boot have different nonces.
var errOtherNonce = errors.New("the boot has another nonce")

// written checks that the boot that wrote an object has a boot object with the same nonce.
func (v *verifier) written(ctx context.Context, object, node string, boot uint64, nonce fragment.Nonce) error {
	key := fragment.BootKey(node, boot)
	contradicts := func(have string) bool {
		return have != "" && have != nonce.String() && nonce != fragment.Nonce{} // a rebuilt opening may have none
	}
	if have, known := v.boots[key]; !v.identity || known && !contradicts(have) {
		return nil
	}
	r, _, err := checked.ReadRecord(ctx, v.store, key, func(r checked.BootRecord) error {
		err := checked.Parse(v.cluster, key).CheckBoot(r)
		if err == nil && contradicts(r.Nonce) {
			return checked.Doubt(errOtherNonce)
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		v.problem(Problem{Kind: KindMissing, Object: key, Detail: "is not there, though that boot wrote " + object})
	}
	if errs.Damaged(err) {
		v.boots[key] = ""
		return nil
	}
	have := r.Nonce
	v.boots[key] = have
	switch {
	case !errors.Is(err, errOtherNonce):
		return err
	case checked.NoncesOfTwoBoots(have, nonce.String()):
		v.problem(Problem{Kind: KindMismatch, Object: object, Detail: fmt.Sprintf(
			"has nonce %s, its boot %s has %s: a clone wrote one of them, or the node's disk was rolled back", nonce, key, have)})
	default:
		v.boots[key] = ""
		v.problem(Problem{Kind: KindCorrupt, Object: key, Detail: fmt.Sprintf("has nonce %q, and %s of that boot has %s", have, object, nonce)})
	}
	return nil
}

func (v *verifier) foreign(key string) {
	detail := "is none of wpd's keys"
	switch {
	case strings.HasPrefix(key, backup.Prefix):
		v.hasBackupKeys = true
		v.hasBackupRecord = v.hasBackupRecord || strings.HasPrefix(key, backupRecords)
		v.hasBackupRun = v.hasBackupRun || key == backup.Prefix+"summary" || strings.HasPrefix(key, backup.Prefix+"runs/")
		return
	case key == "probe/unsafe":
		detail = "records that the bucket failed a startup check; wpd doctor shows details"
	case strings.HasPrefix(key, "probe/"):
		detail = "was left by a check of the bucket that was cut short; it may be deleted"
	case strings.HasPrefix(key, "scratch/"):
		detail = "what a bench makes and removes; if none is running, one was cut short, and it may be deleted"
	}
	v.r.note(Problem{Kind: NoteForeign, Object: key, Detail: detail})
}

// object reports an unreadable object, without a range of entries.
func (v *verifier) object(key string, err error) {
	v.problem(Problem{Kind: kindOf(err), Object: key, Detail: reason(err)})
}

// count counts an object that was read.
func (v *verifier) count(size int64) {
	v.r.Objects++
	v.r.Bytes += uint64(size)
	v.progress.Objects, v.progress.Bytes = v.r.Objects, v.r.Bytes
	v.progress.Of = max(v.progress.Of, v.r.Objects) // only their indexes say how many packs there are
	if v.r.Objects%progressEvery == 0 {
		v.opts.reportProgress(v.progress)
	}
}

// name returns the name of a log.
func (v *verifier) name(id fragment.LogID) string {
	if l := v.logs[id]; l != nil {
		return l.name
	}
	return ""
}

// successor returns a chain of a later boot of the same node. Chains of the same boot do not count, because a boot may
// write several at once.
func (v *verifier) successor(c *chain) *chain {
	if c.opening == nil {
		return nil
	}
	i := slices.IndexFunc(v.chains, func(x *chain) bool {
		return x.opening != nil && x.opening.Node == c.opening.Node && x.opening.Boot > c.opening.Boot
	})
	if i < 0 {
		return nil
	}
	return v.chains[i]
}
