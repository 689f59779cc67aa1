package metalog_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var testCluster = fragment.ClusterID{1}

// nextBoot is the claim of a starting instance.
func nextBoot(s *fsm.State) (metalog.Claim, error) {
	c := metalog.Claim{Cluster: testCluster}
	node := fsm.Node{Identity: "n1-a", Name: "n1", Boot: 1, Feature: fsm.FeatureLevel}
	if last := metalog.NodeOf(s); last != nil {
		node.Boot = last.Boot + 1
	} else {
		c.Commands = append(c.Commands, fsm.NewInitCluster(testCluster, fsm.FeatureLevel))
	}
	c.Commands = append(c.Commands, fsm.NewRegisterBoot(node))
	return c, nil
}

// process is an instance with its own connection to a bucket, and its metadata.
type process struct {
	*metalog.Owner
	t      *testing.T
	mem    *blobtest.Mem
	faults *blobtest.Faults
	store  *blobstore.Bucket
	state  *fsm.State
	budget *requestbudget.Budget
}

func connect(t *testing.T, mem *blobtest.Mem) *process {
	faults := blobtest.NewFaults(mem)
	return &process{t: t, mem: mem, faults: faults, store: blobstore.New(faults, blobstore.Options{HedgePercent: -1})}
}

func (p *process) start(nonce byte, claim func(*fsm.State) (metalog.Claim, error)) (err error) {
	if p.state, err = metalog.Fence(p.t.Context(), p.store, fragment.Nonce{nonce}, claim); err == nil {
		p.Owner = metalog.NewOwner(p.store, p, fragment.Nonce{nonce}, p.state, p.budget)
	}
	return err
}

func started(t *testing.T, mem *blobtest.Mem, nonce byte) *process {
	p := connect(t, mem)
	require.NoError(t, p.start(nonce, nextBoot))
	return p
}

func (p *process) Apply(r *metalog.Record) (outcomes []metalog.Outcome) {
	for i, b := range r.Commands {
		c, err := fsm.Decode(b)
		require.NoError(p.t, err)
		o := metalog.Outcome{Index: r.ID.Index + uint64(i)}
		o.Result, o.Err = p.state.Apply(o.Index, c)
		outcomes = append(outcomes, o)
	}
	return outcomes
}

func (p *process) Replace(s *fsm.State) { p.state = s }

func (p *process) Copy() *fsm.State { return p.state.Freeze().Copy() }

func (p *process) createLog(name string) metalog.Outcome {
	b, err := fsm.Encode(fsm.NewCreateLog(name, fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault}, 1))
	require.NoError(p.t, err)
	return p.Propose(p.t.Context(), b)
}

func logsOf(s *fsm.State) (names []string) {
	for l := range s.Logs("") {
		names = append(names, l.Name)
	}
	return names
}

// collect creates a log, makes the state with it the collection point, and deletes what that allows.
func (p *process) collect(name string) {
	require.NoError(p.t, p.createLog(name).Err)
	point, err := checkpoint.Write(p.t.Context(), p.store, p.state)
	require.NoError(p.t, err)
	b, err := fsm.Encode(fsm.NewBeginCollection())
	require.NoError(p.t, err)
	require.NoError(p.t, p.Propose(p.t.Context(), b).Err)
	_, err = checkpoint.Write(p.t.Context(), p.store, p.state)
	require.NoError(p.t, err)
	for _, key := range p.mem.Keys(metalog.Prefix) {
		data, _ := p.mem.Object(key)
		head, err := metalog.DecodeHead(key, data)
		require.NoError(p.t, err)
		if !head.Fence && head.ID.Compare(point) <= 0 {
			p.mem.Lose(key)
		}
	}
}

func TestWaitingCommandsShareARecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := blobtest.NewMem()
		p := started(t, mem, 1)
		slow := p.faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		var wg sync.WaitGroup
		for i := range 10 {
			wg.Go(func() {
				name := fmt.Sprint("log", i)
				o := p.createLog(name)
				if o.Err != nil || o.Result.Log.Name != name {
					t.Errorf("%s: %+v", name, o)
				}
			})
		}
		synctest.Wait()
		slow.Remove()
		wg.Wait()
		require.EqualValues(t, 2, p.Records())
		require.ErrorIs(t, p.createLog("log0").Result.Err, fsm.ErrExists)

		next := started(t, mem, 2)
		require.Equal(t, logsOf(p.state), logsOf(next.state))
		require.Equal(t, p.state.AppliedIndex()+1, next.state.AppliedIndex())
	})
}

func TestFenceStopsTheOwnerForEver(t *testing.T) {
	for name, call := range map[string]func(*process) error{
		"propose": func(p *process) error { return p.createLog("late").Err },
		"confirm": func(p *process) error { return p.Confirm(p.t.Context()) },
	} {
		mem := blobtest.NewMem()
		old := started(t, mem, 1)
		require.NoError(t, old.createLog("a").Err)
		require.NoError(t, old.Confirm(t.Context()))
		started(t, mem, 2).collect("b")
		require.ErrorIs(t, call(old), metalog.ErrSuperseded, name)
		s, err := metalog.Load(t.Context(), old.store, nil)
		require.NoError(t, err)
		require.Equal(t, []string{"a", "b"}, logsOf(s))
	}
}

// The key of a create in flight is free again once a successor has collected the record.
func TestConfirmDuringCreate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := blobtest.NewMem()
		old := started(t, mem, 1)
		response := make(chan struct{})
		old.faults.Hook(func(ctx context.Context, op blobtest.Op) error {
			if op.Kind == blobtest.Create {
				require.NoError(t, mem.Create(ctx, op.Key, op.Parts))
				<-response
			}
			return nil
		})
		created := make(chan error)
		go func() { created <- old.createLog("a").Err }()
		synctest.Wait()
		next := started(t, mem, 2)
		next.collect("b")

		confirmed := make(chan error)
		go func() { confirmed <- old.Confirm(t.Context()) }()
		synctest.Wait()
		close(response)
		require.NoError(t, <-created)
		require.ErrorIs(t, <-confirmed, metalog.ErrSuperseded)
		require.Equal(t, []string{"a", "b"}, logsOf(next.state))
	})
}

func TestFenceInCollectedKeyBeginsAgain(t *testing.T) {
	mem := blobtest.NewMem()
	old := started(t, mem, 1)
	next := connect(t, mem)
	pause := sync.OnceFunc(func() { old.collect("a") })
	require.NoError(t, next.start(2, func(s *fsm.State) (metalog.Claim, error) {
		pause()
		return nextBoot(s)
	}))
	require.Equal(t, []string{"a"}, logsOf(next.state))
	require.EqualValues(t, 2, metalog.NodeOf(next.state).Boot)
	require.ErrorIs(t, old.Confirm(t.Context()), metalog.ErrSuperseded)
}

func TestStopRequestReachesTheTrueOwner(t *testing.T) {
	mem := blobtest.NewMem()
	old := started(t, mem, 1)
	attempts := 0
	err := connect(t, mem).start(2, func(s *fsm.State) (metalog.Claim, error) {
		claim, err := nextBoot(s)
		require.NoError(t, err)
		attempts++
		require.Less(t, attempts, 10)
		if attempts == 1 { // another instance that was paused as long leaves a stray fence
			old.collect("a")
			command, err := fsm.Encode(claim.Commands[0])
			require.NoError(t, err)
			id := checkpoint.ID{Incarnation: 1, Index: s.AppliedIndex() + 1}
			stray := metalog.Record{Head: metalog.Head{ID: id, Fence: true, Cluster: testCluster}, Commands: [][]byte{command}}
			mem.Put(metalog.Key(id), stray.Encode())
		} else if old.CheckStopRequest(t.Context()) == nil {
			require.NoError(t, old.createLog(fmt.Sprint("busy", attempts)).Err)
		}
		return claim, nil
	})
	require.NoError(t, err)
	require.ErrorIs(t, old.Err(), metalog.ErrSuperseded)
	requests := mem.Keys(metalog.StopPrefix)
	require.Len(t, requests, 1)
	require.True(t, metalog.IsStopKey(requests[0]))
}

func TestWrongClaimIsNotStored(t *testing.T) {
	mem := blobtest.NewMem()
	old := started(t, mem, 1)
	command := fsm.NewBeginCollection()
	for _, c := range []metalog.Claim{
		{Cluster: testCluster},
		{Cluster: testCluster, Commands: []*fsmpb.Command{command, command}},
		{Cluster: fragment.ClusterID{2}, Commands: []*fsmpb.Command{command}},
	} {
		require.Error(t, connect(t, mem).start(2, func(*fsm.State) (metalog.Claim, error) { return c, nil }))
	}
	require.NoError(t, old.Confirm(t.Context()))
}

func TestDamagedRecordIsNeverApplied(t *testing.T) {
	mem := blobtest.NewMem()
	p := started(t, mem, 1)
	require.NoError(t, p.createLog("a").Err)
	require.NoError(t, p.createLog("b").Err)
	key := mem.Keys(metalog.Prefix)[1]
	good, _ := mem.Object(key)
	for i := range good {
		flipped := append([]byte(nil), good...)
		flipped[i] ^= 1
		for _, bad := range [][]byte{flipped, good[:i]} {
			mem.Put(key, bad)
			_, err := metalog.Load(t.Context(), p.store, nil)
			require.ErrorIs(t, err, fragment.ErrCorrupt, "byte %d", i)
		}
	}
	mem.Lose(key)
	_, err := metalog.Load(t.Context(), p.store, nil)
	require.ErrorContains(t, err, "missing")
}
