package cursors

import (
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// metadata is the state that all nodes of a test share.
type metadata struct{ *fsm.State }

func (m metadata) apply(c *fsmpb.Command) error {
	_, err := m.Apply(m.AppliedIndex()+1, c)
	return err
}

// slowNode pauses before each of its steps.
type slowNode struct {
	shardlog.Meta
	logservice.Router
	m     metadata
	pause func()
}

func (n slowNode) View(f func(*fsm.State)) {
	n.pause()
	f(n.m.State)
}

func (n slowNode) SetHold(_ context.Context, log fragment.LogID, h api.Hold) (api.Hold, error) {
	n.pause()
	return h, n.m.apply(fsm.NewSetHold(log, h.Name, h.From))
}

func (n slowNode) ReleaseHold(_ context.Context, log fragment.LogID, name string) error {
	n.pause()
	if n.m.apply(fsm.NewReleaseHold(log, name)) != nil {
		return api.ErrNotFound
	}
	return nil
}

// A cursor is committed, set and released, while nodes move its hold by tables of any age.
func TestLateNodesNeverUncoverACursor(t *testing.T) {
	for seed := range uint64(100) {
		rnd, m := rand.New(rand.NewPCG(seed, 0)), metadata{fsm.New()}
		require.NoError(t, m.apply(fsm.NewInitCluster(fragment.ClusterID{1}, 1)))
		require.NoError(t, m.apply(fsm.NewCreateLog("a", fsm.LogConfig{EntryBytesMax: 1}, 1)))
		var tail, floor fragment.LSN = 1, 0
		pass := func() func() (struct{}, bool) {
			asOf, floor := tail, floor
			step, _ := iter.Pull(func(yield func(struct{}) bool) {
				n := slowNode{m: m, pause: func() { yield(struct{}{}) }}
				require.NoError(t, (&Service{cfg: Config{Meta: n, Logs: n}}).applyFloor(t.Context(), 1, asOf, floor))
			})
			return step
		}
		var nodes []func() (struct{}, bool)
		advance := func() {
			i := rnd.IntN(len(nodes))
			if _, more := nodes[i](); !more {
				nodes = slices.Delete(nodes, i, i+1)
			}
			l, _ := m.Log(1)
			if h, held := l.LowestHold(); floor != 0 && (!held || h.From > floor) {
				t.Fatalf("seed %d: the cursor is at %d, and the holds are %v", seed, floor, l.Holds)
			}
		}
		for range 200 {
			switch choice := rnd.IntN(20); {
			case choice < 2:
				floor = fragment.LSN(1 + rnd.IntN(4))
				require.NoError(t, m.apply(fsm.NewSetHold(1, hold{tail, floor}.public().Name, floor)))
				tail++
			case choice < 4 && floor != 0:
				floor, tail = floor+fragment.LSN(rnd.IntN(2)), tail+1
			case choice == 4:
				floor, tail = 0, tail+1
			case choice < 8 || len(nodes) == 0:
				nodes = append(nodes, pass())
			default:
				advance()
			}
		}
		for range 2 { // the late nodes, and then one pass alone
			for len(nodes) > 0 {
				advance()
			}
			tail++
			nodes = append(nodes, pass())
		}
		for len(nodes) > 0 {
			advance()
		}
		l, _ := m.Log(1)
		h, _ := l.LowestHold()
		require.Equal(t, floor, h.From, seed)
		require.LessOrEqual(t, len(l.Holds), 1, seed)
	}
}
