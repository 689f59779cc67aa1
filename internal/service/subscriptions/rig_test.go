package subscriptions_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// rig is one node in fake time, whose periodic collection is off.
type rig struct {
	*testing.T
	mem     *blobtest.Mem
	world   *testcluster.World
	proc    *testcluster.Proc
	metrics *prometheus.Registry
}

func onNode(t *testing.T, test func(*rig)) {
	bubble.Test(t, func(t *testing.T) {
		r := &rig{T: t}
		r.moveTo(blobtest.NewMem())
		r.start()
		test(r)
	})
}

func (r *rig) moveTo(mem *blobtest.Mem) {
	r.mem = mem
	r.world = &testcluster.World{Raw: mem, Dir: filepath.Join(r.TempDir(), "node"), Config: node.Config{Log: wal.Settings{CutFragments: 8}}}
	r.world.Config.GC.Interval = -1
}

func (r *rig) start() {
	r.metrics = prometheus.NewRegistry()
	r.world.Config.Registerer = r.metrics
	p, err := r.world.Start(r.Context())
	require.NoError(r, err)
	r.Cleanup(p.Crash)
	r.proc = p
}

func (r *rig) restart() {
	r.proc.Crash()
	r.start()
}

// recoverFrom replaces the node by one that has only a copy of the bucket.
func (r *rig) recoverFrom(mem *blobtest.Mem) {
	r.proc.Crash()
	r.moveTo(mem)
	recovery, err := node.OpenRecovery(r.Context(), node.RecoverConfig{Store: blobstore.New(mem, blobstore.Options{}), DataDir: r.world.Dir})
	require.NoError(r, err)
	_, err = recovery.Look(r.Context())
	require.NoError(r, err)
	_, err = recovery.Run(r.Context())
	require.NoError(r, err)
	require.NoError(r, recovery.Close())
	r.start()
}

func (r *rig) client() *wpd.Client { return r.proc.Client() }

func (r *rig) gc() api.GCReport {
	report, err := r.client().Service().RunGC(r.Context(), logservice.EmptyingCycle)
	require.NoError(r, err)
	return report
}

func (r *rig) log(name string) *wpd.Log {
	log, err := r.client().CreateOrOpen(r.Context(), name, wpd.LogConfig{})
	require.NoError(r, err)
	return log
}

// put appends one batch. An entry "k=v" has the key k.
func (r *rig) put(log string, texts ...string) {
	var entries []wpd.Entry
	for _, text := range texts {
		e := wpd.Entry{Data: []byte(text)}
		if key, _, keyed := strings.Cut(text, "="); keyed {
			e = wpd.Keyed([]byte(key), e.Data)
		}
		entries = append(entries, e)
	}
	w, err := r.log(log).Writer(r.Context())
	require.NoError(r, err)
	_, err = w.AppendBatch(r.Context(), entries)
	require.NoError(r, err)
	require.NoError(r, w.Close())
}

func numbered(format string, n int) (texts []string) {
	for i := range n {
		texts = append(texts, fmt.Sprintf(format, i))
	}
	return texts
}

// read returns a log's entries.
func (r *rig) read(log string) (all []wpd.Entry) {
	for e, err := range r.log(log).Read(r.Context(), wpd.Earliest) {
		require.NoError(r, err)
		all = append(all, e)
	}
	return all
}

// gauge returns the sum of a metric's series.
func (r *rig) gauge(name string) (sum float64) {
	families, err := r.metrics.Gather()
	require.NoError(r, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == name {
				sum += m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

// worker makes the raw calls of one subscription.
type worker struct {
	*rig
	request api.PullRequest
}

// subscribe takes a source that ends in a slash as a prefix.
func (r *rig) subscribe(source string, config api.SubscriptionConfig) *worker {
	ref := api.SubscriptionRef{Name: "s", Log: source}
	if strings.HasSuffix(source, "/") {
		ref = api.SubscriptionRef{Name: "s", Prefix: source}
	}
	return &worker{r, api.PullRequest{Ref: ref, Config: config, Entries: 1000, Run: 100}}
}

// inSources runs a test for a log and for a prefix that has it, in each order.
func inSources(t *testing.T, test func(w *worker, log string)) {
	for _, source := range []string{"job/a", "job/"} {
		for _, order := range []api.Order{api.OrderByLog, api.OrderByKey, api.OrderNone} {
			t.Run(fmt.Sprintf("%s by %v", source, order), func(t *testing.T) {
				onNode(t, func(r *rig) {
					r.log("job/a")
					test(r.subscribe(source, api.SubscriptionConfig{Order: order}), "job/a")
				})
			})
		}
	}
}

func (w *worker) service() logservice.Service { return w.client().Service() }

func (w *worker) pull() []api.Delivery {
	w.Helper()
	pulled, err := w.service().Pull(w.Context(), w.request)
	require.NoError(w, err)
	return pulled.Deliveries
}

func (w *worker) pullOne() api.Delivery {
	w.Helper()
	all := w.pull()
	require.Len(w, all, 1)
	return all[0]
}

// answer reports whether the answer was accepted.
func (w *worker) answer(d api.Delivery, a api.Answer) bool {
	w.Helper()
	a.Receipt = d.Receipt
	late, err := w.service().Answer(w.Context(), w.request.Ref, []api.Answer{a})
	require.NoError(w, err)
	return len(late) == 0
}

var (
	done    = api.Answer{Outcome: api.OutcomeDone}
	working = api.Answer{Outcome: api.OutcomeWorking}
	failed  = api.Answer{Outcome: api.OutcomeRetry, Error: "no luck"}
)

func textsOf(deliveries ...api.Delivery) (texts []string) {
	for _, d := range deliveries {
		for _, e := range d.Entries {
			texts = append(texts, string(e.Data))
		}
	}
	return texts
}

// drain does all that can be delivered now, and returns it. An entry that contains "bad" fails.
func (w *worker) drain() (texts []string) {
	w.Helper()
	for deliveries := w.pull(); len(deliveries) > 0; deliveries = w.pull() {
		var answers []api.Answer
		for _, d := range deliveries {
			a := done
			for _, e := range d.Entries {
				if strings.Contains(string(e.Data), "bad") {
					a = failed
					a.Next = e.LSN
					break
				}
				texts = append(texts, string(e.Data))
			}
			a.Receipt = d.Receipt
			answers = append(answers, a)
		}
		late, err := w.service().Answer(w.Context(), w.request.Ref, answers)
		require.NoError(w, err)
		require.Empty(w, late)
	}
	return texts
}

func (w *worker) info() api.Subscription {
	w.Helper()
	info, err := w.service().Subscription(w.Context(), w.request.Ref)
	require.NoError(w, err)
	return info
}

func (w *worker) skip(e api.StuckEntry) {
	w.Helper()
	require.NoError(w, w.service().SkipEntry(w.Context(), w.request.Ref, e.LogID, e.LSN))
}

// afterLeases waits until the default lease and the first delay have passed.
func afterLeases() { time.Sleep(api.DefaultLease + 2*time.Second) }

// killAt cuts the node off at its nth upload from now, which lands or not.
func killAt(r *rig, n int, lands bool) *atomic.Bool {
	var uploads atomic.Int32
	var killed atomic.Bool
	p := r.proc
	p.Faults.Hook(func(ctx context.Context, op blobtest.Op) error {
		if op.Kind != blobtest.Create {
			return nil
		}
		switch i := int(uploads.Add(1)); {
		case i < n:
			return nil
		case i == n && lands:
			killed.Store(true)
			return nil
		}
		killed.Store(true)
		return testcluster.ErrCut
	})
	return &killed
}
