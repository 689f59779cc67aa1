package bench

import (
	"cmp"
	"context"
	"errors"
	"runtime/metrics"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/node"
)

// embedded is a node in this process, as a benchPlace.
type embedded struct {
	cfg    *benchConfig
	bucket *blobstore.Bucket
	direct *blobstore.Bucket    // bucket without its delay or profile
	asked  *prometheus.Registry // of the bucket alone
	raw    *rawLimit
	node   *node.Node // nil while none is open
}

func openEmbedded(ctx context.Context, c *benchConfig, id string) (*embedded, error) {
	asked := prometheus.NewRegistry()
	opts := blobstore.Options{Registerer: asked}
	bucket, err := drivers.Open(ctx, c.bucket, opts)
	if err != nil {
		return nil, err
	}
	e := &embedded{cfg: c, bucket: c.store.apply(bucket, c.seed, opts), direct: bucket, asked: asked}
	if c.delay+c.jitter > 0 {
		e.bucket = newSlowStore(bucket, lateness{creates: c.delay, jitter: c.jitter})
	}
	unhedged := blobstore.New(e.bucket.Raw(), blobstore.Options{HedgePercent: -1}) // closed with e.bucket
	e.raw = newRawLimit(unhedged, "bench/"+id+"/", c.smallBytes(), c.seed)
	if err := e.openNode(ctx); err != nil {
		return nil, errors.Join(err, e.close(ctx))
	}
	return e, nil
}

func (e *embedded) openNode(ctx context.Context) (err error) {
	e.node, err = node.Open(ctx, node.Config{Store: e.bucket, DataDir: e.cfg.dataDir, Log: e.cfg.log})
	return err
}

func (e *embedded) closeNode() error {
	n := e.node
	e.node = nil
	if n == nil {
		return nil
	}
	return n.Close()
}

func (e *embedded) client() *wpd.Client { return e.node.Client() }

func (e *embedded) reopen(ctx context.Context) error {
	if e.cfg.dataDir == "" {
		return nil // in memory: it would be another one
	}
	if err := e.closeNode(); err != nil {
		return err
	}
	return e.openNode(ctx)
}

func (e *embedded) usage(context.Context) (nodeUsage, error) {
	_, rss := telemetry.ProcessRSS()
	requests, err := requestsIn(e.asked)
	return nodeUsage{cpu: telemetry.ProcessCPU(), creates: e.node.Logs().Creates(), rss: rss, bucket: e.cfg.bucket, requests: requests, allocated: allocated()}, err
}

// allocated is how many bytes this process has allocated so far.
func allocated() uint64 {
	s := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}

func (e *embedded) resetPeak() { telemetry.ResetPeakRSS() }

func (e *embedded) shared() bool { return true }

func (e *embedded) rawCreates(ctx context.Context, bytes int64, smallFor time.Duration) (*rawPart, error) {
	return e.raw.measure(ctx, e.cfg.window(), bytes, smallFor)
}

// rawReads has, if not so many requests at once as is fastest, then as many as a
// reader of wpd fetches ahead by default.
func (e *embedded) rawReads(ctx context.Context, bytes int64, smallFor time.Duration) (*rawPart, error) {
	return e.raw.measureReads(ctx, cmp.Or(e.cfg.rawAtOnce, readAhead), bytes, smallFor)
}

// readAhead is how many full fragments the default prefetch of a reader holds.
const readAhead = 6

// discard leaves the logs: a temporary bucket goes with them, and who named a
// bucket may want to read them again.
func (e *embedded) discard(context.Context, []*wpd.Log) error { return nil }

func (e *embedded) close(ctx context.Context) error {
	return errors.Join(e.closeNode(), e.removeRaw(ctx), e.bucket.Close())
}

// removeRaw bypasses a store profile, on which thousands of deletes would take minutes.
func (e *embedded) removeRaw(ctx context.Context) error {
	if !e.cfg.store.given() {
		return e.raw.remove(ctx)
	}
	_, err := doctor.SweepScratch(ctx, e.direct, e.raw.prefix, 8)
	return err
}
