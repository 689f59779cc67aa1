package catalog_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestLayout(t *testing.T) {
	_, n := newWorld(t, fsm.FeatureLevel)
	chains := make(map[string]fragment.Epoch)
	for _, name := range []string{"n1", "n2", "n3"} {
		n.must(fsm.NewRegisterBoot(fsm.Node{Identity: name, Name: name, Boot: 1, Nonce: fragment.Nonce{1}, GRPC: name + ":1", Zone: "zone-" + name, Feature: fsm.FeatureLevel}))
		n.must(fsm.NewRegisterBroker(name, 1, name+":9092", ""))
		chains[name] = n.must(fsm.NewGrantChain(name, 1, fsm.Grant{Window: 4})).Epoch
	}
	leaders := func(topic *topics.Topic) []int32 {
		var logs []fragment.LogID
		for _, p := range topic.Partitions {
			logs = append(logs, p.Log)
		}
		return n.Layout(nil, logs).Leaders
	}
	spread := n.create("spread", 3, topics.Config{})
	require.ElementsMatch(t, []int32{1, 2, 3}, leaders(spread))

	zoned := n.create("zoned", 2, topics.Config{LogConfig: api.LogConfig{Zone: "zone-n2"}})
	require.Equal(t, []int32{2, 2}, leaders(zoned))
	n.must(fsm.NewAttach(zoned.Partitions[0].Log, chains["n3"], 1, 0, false))
	require.Equal(t, []int32{3, 2}, leaders(zoned), "a log's writer is its leader")

	n.must(fsm.NewBeginSeal(chains["n2"], 0, "n1"))
	layout := n.Layout(nil, []fragment.LogID{1000})
	require.Equal(t, []topics.Broker{{ID: 1, Addr: "n1:9092", Zone: "zone-n1", Node: "n1"}, {ID: 3, Addr: "n3:9092", Zone: "zone-n3", Node: "n3"}}, layout.Brokers)
	require.EqualValues(t, 1, layout.Self)
	require.Equal(t, []int32{topics.NoBroker}, layout.Leaders, "the log does not exist")
	require.NotContains(t, leaders(spread), int32(2))
}
