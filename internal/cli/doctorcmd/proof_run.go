package doctorcmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
)

// proofOptions describe a proof.
type proofOptions struct {
	Bucket   string        // a URL that several processes can open
	Prefix   string        // from newProofPrefix
	Duration time.Duration // of the faults; each kind happens at least once
	Limits   proofRequests
	Progress func(step string) // may be nil

	// JournalBuckets keep the journals of the stateless node's log, below Prefix. Each has Limits of its own.
	JournalBuckets []string
	JournalPrices  []*requestbudget.Prices // one for each, which may be nil
}

// newProofPrefix returns a prefix that no other run has.
func newProofPrefix() string {
	return doctor.ScratchPrefix + "proof-" + strings.ToLower(rand.Text()) + "/"
}

// WholePrefix returns Prefix behind that of the bucket's URL. It may name something of the user's.
func (o proofOptions) WholePrefix() string {
	u, err := url.Parse(o.Bucket)
	if err != nil {
		return o.Prefix // such a bucket does not open
	}
	return u.Query().Get("prefix") + o.Prefix
}

// runProof tests wpd on the bucket, and at the same time on the model of S3. When it returns, its processes have ended and
// its objects are removed, even if ctx has ended. The model's result is nil if the bucket's run has cut it short.
func runProof(ctx context.Context, o proofOptions) (store, model *proofResult) {
	addrs, err := freeAddrs(2 * addrsPerRun) // at once, so that the two runs cannot choose the same
	if err != nil {
		store = newResult()
		store.conclude(err)
		return store, nil
	}
	modelCtx, cancel := context.WithCancel(blobstore.WithOpenDefaults(ctx, blobstore.OpenDefaults{})) // without the command's logger
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		r := &run{proofOptions: o, model: true, addrs: addrs[addrsPerRun:]}
		r.Progress = nil
		model = r.once(modelCtx)
	}()
	store = (&run{proofOptions: o, addrs: addrs[:addrsPerRun]}).once(ctx)
	if store.Verdict != proofPassed {
		cancel()
	}
	if o.Progress != nil {
		o.Progress("wait for the run on the model")
	}
	<-done
	if errors.Is(model.Err, context.Canceled) {
		return store, nil
	}
	return store, model
}

// run is a proof on one store. Only the ledgers and stop are safe for concurrent use.
type run struct {
	proofOptions
	place       // in the main bucket
	journals    []*place
	journalURLs []string // of those places

	model bool
	addrs []string // for the nodes
	dir   string   // temporary
	stop  context.CancelCauseFunc

	processes []*process
	times     map[string][]time.Duration // of wpd's figures
	result    *proofResult
}

func (r *run) once(ctx context.Context) *proofResult {
	ctx, r.stop = context.WithCancelCause(ctx)
	defer r.stop(nil)
	r.times = map[string][]time.Duration{}
	r.result = newResult()
	err := r.inTempDir(ctx)
	for figure, times := range r.times {
		r.result.Times[figure] = summarize(times)
	}
	if r.ledger != nil {
		if broken := cmp.Or(r.ledger.fill(r.result), r.fillJournals()); broken != nil {
			err = broken
		}
	}
	r.result.conclude(err)
	return r.result
}

func (r *run) inTempDir(ctx context.Context) (err error) {
	if r.dir, err = os.MkdirTemp("", "wpd-proof-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.dir)) }()
	if r.model {
		r.Bucket = connect.FileURL(r.dir)
	}
	r.ledger = newLedger(r.WholePrefix(), r.Limits.beforeCleanup(), r.stop)
	r.localDir = bucketurl.Dir(r.url(""))
	r.planJournals()
	ctx = recording(ctx, r, r.model)
	if r.bucket, err = drivers.Open(ctx, r.url(""), blobstore.Options{HedgePercent: -1}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.closeBuckets()) }()
	err = r.steps(ctx)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	r.stop(nil)
	r.killAll()
	if err == nil {
		r.result.Step = stepCleanUp
	}
	return errors.Join(err, r.cleanUp(context.WithoutCancel(ctx)))
}

func (r *run) steps(ctx context.Context) error {
	if err := r.step(ctx, "reach the store", r.reach); err != nil {
		return err
	}
	if len(r.journals) > 0 {
		if err := r.step(ctx, "reach the journal buckets", r.reachJournals); err != nil {
			return err
		}
	}
	stopCanary := r.startCanary(ctx)
	defer stopCanary()
	if err := r.stateless(ctx, r.addrs[:statelessAddrs]); err != nil {
		return err
	}
	if err := r.cluster(ctx, r.addrs[statelessAddrs:]); err != nil {
		return err
	}
	stopCanary()
	return r.step(ctx, "read every object", r.readObjects)
}

// stepWait bounds a step, together with the stated time: some steps handle all that was written.
const stepWait = 2 * time.Minute

var errTimeout = errors.New("the step did not end in time")

// step runs a part of the proof. The result names the last step that has begun.
func (r *run) step(ctx context.Context, name string, do func(context.Context) error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	r.result.Step = name
	r.say(name)
	ctx, cancel := context.WithTimeoutCause(ctx, stepWait+r.Duration, errTimeout)
	defer cancel()
	err := do(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errTimeout) && !errors.Is(err, errTimeout) {
		return fmt.Errorf("%w: %w", errTimeout, err)
	}
	return err
}

func (r *run) say(step string) {
	if r.Progress != nil {
		r.Progress(step)
	}
}

// url returns the URL of a part of the run's prefix.
func (r *run) url(part string) string { return bucketurl.Below(r.Bucket, r.Prefix+part) }

// A node of the cluster has addresses for gRPC, Raft and gossip.
const addrsPerRun = statelessAddrs + 3*clusterNodes

// freeAddrs returns addresses on the loopback.
func freeAddrs(n int) (addrs []string, err error) {
	first, err := devcluster.FreePorts(n)
	if err != nil {
		return nil, err
	}
	for i := range n {
		addrs = append(addrs, net.JoinHostPort("127.0.0.1", strconv.Itoa(first+i)))
	}
	return addrs, nil
}
