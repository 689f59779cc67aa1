package testcluster

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestCreateHeldAcrossCollection: a request that creates a fragment is held back while its writer
// is cut off. The other nodes seal the chain, go on writing the log, compact and collect. Then the
// request arrives, while the writer still knows nothing. It is the first, a retried or a hedged
// request, and its key lies below the seal, at a gap, at the seal or beyond it.
//
// The writer acknowledges only what the seal counted. Seals and gaps stay as they are, and the
// next cycle deletes a fragment that was created again.
func TestCreateHeldAcrossCollection(t *testing.T) {
	t.Parallel()
	for _, request := range []string{"first", "retried", "hedged"} {
		for place, scenario := range map[string]func(*heldCreate){
			"below the seal": (*heldCreate).belowSeal, "at a gap": (*heldCreate).atGap,
			"at the seal": (*heldCreate).atSeal, "beyond the seal": (*heldCreate).beyondSeal,
		} {
			t.Run(request+"/"+place, func(t *testing.T) {
				if request != "first" && place != "at the seal" {
					testenv.Slow(t)
				}
				bubble.Test(t, func(t *testing.T) { scenario(newHeldCreate(t, request)) })
			})
		}
	}
}

// heldCreate is a cluster in which a node writes log a for a client in its own process.
type heldCreate struct {
	t *testing.T
	*Cluster
	mem     *blobtest.Mem
	ledger  *Ledger
	request string // which request of a create is held

	old, other *Node
	writer     *wpd.Writer
	epoch      fragment.Epoch
	next       uint64 // the number of the old writer's next fragment
	sent       uint64 // entries
	held       *blobtest.Rule
}

func newHeldCreate(t *testing.T, request string) *heldCreate {
	x := &heldCreate{t: t, mem: blobtest.NewMem(), ledger: NewLedger(1, nil), request: request}
	x.Cluster = New(t, 3, WithStore(x.mem), WithConfig(func(_ int, c *node.Config) {
		c.Log.FragmentBytes, c.GC.Interval = 64<<10, -1
	}), func(o *options) {
		if request == "hedged" {
			o.hedgePercent = 100
		}
	})
	require.NoError(t, Load{Ledger: x.ledger, Logs: []string{"a"}, Anonymous: 1, Rounds: 1}.Run(t.Context(), x.Client()))
	i := x.Writer("a")
	x.old, x.other = x.Node(i), x.Node((i+1)%3)
	log, err := x.old.Client().Log(t.Context(), "a")
	require.NoError(t, err)
	x.writer, err = log.Writer(t.Context(), wpd.ProducerID("p"))
	require.NoError(t, err)
	for range 25 { // enough for the store's client to know what a slow create is
		x.acknowledged(x.send(0))
	}
	x.epoch = x.old.Node().Logs().Epoch()
	x.next = uint64(len(x.mem.Keys(fragment.ChainPrefix(x.epoch))))
	return x
}

func (x *heldCreate) belowSeal() {
	key := x.hold(x.next)
	landed := x.fault(key, blobtest.Fault{After: blobtest.ErrFault, Count: 1})
	x.fault(key, blobtest.Fault{Hang: true})
	lsn := wpd.LSN(x.ledger.Entries(Acknowledged) + 1)
	s := x.send(0)
	x.hit(landed)
	x.takeOver(x.next + 1)
	x.release(key, true)
	x.audit(key, true, s)
	require.Equal(x.t, lsn, x.ledger.appends[s.nonce].LSN, "the LSN that the seal counted")
}

func (x *heldCreate) atGap() {
	key := x.hold(x.next)
	lsn := x.acknowledged(x.send(0))
	x.acknowledged(x.send(0)) // its fragment records that the one before was durable
	require.True(x.t, x.mem.Lose(key))
	x.takeOver(x.next + 2)
	x.release(key, false)
	x.rejoin(key, false)

	lost := []Range{{lsn, lsn + 1}}
	throughNode, err := readLogs(x.t.Context(), x.other.Client(), []string{"a"}, x.ledger)
	require.NoError(x.t, err)
	fromBucket, err := ReadSecond(x.t.Context(), blobstore.New(x.mem, blobstore.Options{}), []string{"a"}, x.ledger)
	require.NoError(x.t, err)
	for _, all := range [][]Contents{throughNode, fromBucket} {
		require.Equal(x.t, lost, all[0].Lost)
		require.NoError(x.t, Check(x.ledger, all, Expect{Lost: map[string][]Range{"a": lost}}).Err())
	}
}

func (x *heldCreate) atSeal() {
	key := x.hold(x.next)
	x.fault(key, blobtest.Fault{Hang: true})
	s := x.send(0)
	x.takeOver(x.next)
	x.release(key, false, s)
	x.audit(key, false, s)
}

func (x *heldCreate) beyondSeal() {
	before := x.fault(fragment.ChainKey(x.epoch, x.next), blobtest.Fault{Hang: true})
	key := x.hold(x.next + 1)
	x.fault(key, blobtest.Fault{Hang: true})
	first := x.send(64 << 10)
	x.hit(before)
	second := x.send(64 << 10) // its fragment is full, so it waits for no other
	x.takeOver(x.next)
	x.release(key, true, first, second)
	x.audit(key, true, first, second)
}

// hold holds back the chosen request for fragment n, and returns its key.
func (x *heldCreate) hold(n uint64) string {
	key := fragment.ChainKey(x.epoch, n)
	held := blobtest.Fault{Late: true, Count: 1}
	switch x.request {
	case "retried":
		x.fault(key, blobtest.Fault{Before: blobtest.ErrFault, Count: 1})
	case "hedged":
		// A retry would come after the request timeout of 2 s. Then nothing is held, and the test fails.
		x.fault(key, blobtest.Fault{Hang: true, Count: 1})
		deadline := time.Now().Add(time.Second)
		held.Match = func(blobtest.Op) bool { return time.Now().Before(deadline) }
	}
	x.held = x.fault(key, held)
	return key
}

func (x *heldCreate) fault(key string, f blobtest.Fault) *blobtest.Rule {
	f.Kind, f.Prefix = blobtest.Create, key
	return x.old.Faults.Add(f)
}

func (x *heldCreate) hit(r *blobtest.Rule) {
	x.Await("a create", func() bool { return r.Hits() > 0 })
}

func (x *heldCreate) send(bytes int) sent {
	x.sent++
	a := x.ledger.Intend(Append{Nonce: x.sent, Log: "a", Producer: "p", Seq: x.sent, Count: 1, Bytes: bytes})
	return sent{a.Nonce, x.writer.AppendAsync(x.t.Context(), a.Entries(x.ledger.Run)[0])}
}

func (x *heldCreate) acknowledged(s sent) wpd.LSN {
	ctx, cancel := context.WithTimeout(x.t.Context(), patience)
	defer cancel()
	lsn, err := s.pending.Wait(ctx)
	require.NoError(x.t, err)
	x.ledger.Settle(s.nonce, lsn, nil)
	return lsn
}

// takeOver cuts the old writer off. The others must seal its chain at sealAt. They then append,
// and collect every fragment of the chain.
func (x *heldCreate) takeOver(sealAt uint64) {
	x.hit(x.held)
	rest := slices.DeleteFunc(x.Names(x.All()...), func(name string) bool { return name == x.old.Name })
	x.Partition([]string{x.old.Name}, append(rest, ClientHost))
	require.Equal(x.t, sealAt, x.awaitSeal(x.epoch))
	require.NoError(x.t, Load{Ledger: x.ledger, Logs: []string{"a"}, Anonymous: 1, Rounds: 3, Life: 1}.Run(x.t.Context(), x.other.Client()))
	x.collect()
	require.False(x.t, x.exists(fragment.ChainKey(x.epoch, x.next-1)), "the chain was collected")
}

func (x *heldCreate) collect() {
	_, err := x.other.Client().RunGC(x.t.Context())
	require.NoError(x.t, err)
}

func (x *heldCreate) exists(key string) bool {
	_, ok := x.mem.Object(key)
	return ok
}

// release lets the held request arrive, and then the old writer's retries. It lands if its key
// is free. The writer must not acknowledge the uncounted appends.
func (x *heldCreate) release(key string, lands bool, uncounted ...sent) {
	before, taken := x.mem.Object(key)
	require.NotEqual(x.t, lands, taken)
	require.Equal(x.t, 1, x.held.Waiting())
	x.held.Release()
	require.Equal(x.t, lands, x.old.Faults.Landed() == 1)
	x.old.Faults.Clear()
	time.Sleep(5 * time.Second)
	if after, _ := x.mem.Object(key); !lands {
		require.Equal(x.t, before, after)
	}
	for _, s := range uncounted {
		select {
		case <-s.pending.Done():
			x.t.Fatalf("append %d was answered by a writer whose chain is sealed before it", s.nonce)
		default:
		}
	}
}

// rejoin ends the partition, waits for the appends, and collects again.
func (x *heldCreate) rejoin(key string, garbage bool, waiting ...sent) {
	x.Heal()
	for _, s := range waiting {
		x.acknowledged(s)
	}
	require.NoError(x.t, x.writer.Close())
	x.AwaitReady()
	x.collect()
	require.NotEqual(x.t, garbage, x.exists(key))
}

func (x *heldCreate) audit(key string, garbage bool, waiting ...sent) {
	x.rejoin(key, garbage, waiting...)
	_, err := x.Audit(x.t.Context(), x.ledger, Expect{AcknowledgedMin: 25})
	require.NoError(x.t, err)
}
