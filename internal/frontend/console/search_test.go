package console

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// metadataNode is a Node that has only metadata. fsm.ScanLogs takes a view for every thousand logs.
type metadataNode struct {
	Node
	state *fsm.State
	views int
}

func newMetadataNode(t *testing.T) *metadataNode {
	n := &metadataNode{state: fsm.New()}
	n.apply(t, fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	return n
}

func (n *metadataNode) View(f func(*fsm.State)) {
	n.views++
	f(n.state)
}

// apply ignores a refusal, such as that of a name that is taken.
func (n *metadataNode) apply(t *testing.T, c *fsmpb.Command) {
	_, err := n.state.Apply(n.state.AppliedIndex()+1, c)
	require.NoError(t, err)
}

func TestFirstRowsAreThoseOfAFullSearch(t *testing.T) {
	n := newMetadataNode(t)
	rnd := rand.New(rand.NewPCG(1, 2))
	n.apply(t, fsm.NewCreateInternalLog("$internal", fsm.LogConfig{EntryBytesMax: 1}, 1))
	for range 100 {
		name := fmt.Sprintf("%06b", rnd.IntN(64))[:1+rnd.IntN(6)]
		n.apply(t, fsm.NewCreateTopic(name, fsm.LogConfig{EntryBytesMax: 1, Topic: fragment.Topic{Partitions: 1 + rnd.Uint32N(3)}}, 1, ""))
	}
	c := &console{Config: Config{Node: n}}
	all := c.search(t.Context(), searchRequest{}).logs
	require.Greater(t, len(all), 30)
	for offset := range len(all) + 2 {
		q := searchRequest{paging: paging{Offset: offset, Limit: 2}}
		found, total, err := c.findRows(t.Context(), caller{}, q)
		require.NoError(t, err)
		require.Equal(t, len(all), total)
		require.True(t, slices.Equal(pageOf(all, q.paging), pageOf(found.logs, q.paging)), offset)
	}
}

func TestRefreshDoesNotScanManyLogs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newMetadataNode(t)
		for i := range freshLogsMax + 1 {
			n.apply(t, fsm.NewCreateLog(fmt.Sprint("log", i), fsm.LogConfig{EntryBytesMax: 1}, 1))
		}
		c := &console{Config: Config{Node: n}}
		views := func(q searchRequest, want int) int {
			n.views = 0
			_, total, err := c.findRows(t.Context(), caller{}, q)
			require.NoError(t, err)
			require.Equal(t, want, total)
			return n.views
		}
		require.Equal(t, 2, views(searchRequest{}, freshLogsMax+1))
		require.Greater(t, views(searchRequest{Query: "G9999"}, 11), 50)
		time.Sleep(5 * time.Second)
		require.Equal(t, 1, views(searchRequest{Query: "G9999", paging: paging{Offset: 5}}, 11))
		n.apply(t, fsm.NewCreateLog("log9999x", fsm.LogConfig{EntryBytesMax: 1}, 1))
		time.Sleep(5 * time.Second)
		require.Greater(t, views(searchRequest{Query: "G9999"}, 12), 50)
	})
}
