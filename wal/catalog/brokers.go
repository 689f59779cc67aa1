package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// Advertise implements topics.Local. It works in the background.
func (c *Catalog) Advertise(address, named string) {
	registered := make(chan struct{})
	c.advertising.Store(&registered)
	self := c.Meta.Self
	c.Meta.Tasks.Go(func() {
		if c.register(fsm.NewRegisterBroker(self.Node, self.Boot, address, named)) {
			c.advertising.Store(nil)
			close(registered)
		}
	})
}

// register commits a registration. It reports false if the node stops first.
func (c *Catalog) register(command *fsmpb.Command) bool {
	for n := 0; ; n++ {
		_, err := c.Meta.ProposeUntilKnown(command)
		if err == nil || !c.Meta.Tasks.Pause(n) {
			return err == nil
		}
		broker := command.GetRegisterBroker()
		c.Meta.Logger.Warn("register the Kafka address", "address", broker.GetAddress(), "listeners", broker.GetListeners(), "err", err)
	}
}

// registrationWait lets a client that connects as soon as the node has started be served.
const registrationWait = 2 * time.Second

// Advertised waits a short time for Advertise to succeed, and returns an error if it has not.
func (c *Catalog) Advertised() error {
	registered := c.advertising.Load()
	if registered == nil {
		return nil
	}
	select {
	case <-*registered:
		return nil
	case <-time.After(registrationWait):
	case <-c.Meta.Tasks.Context().Done():
	}
	return fmt.Errorf("%w: this node has not registered its Kafka address yet", api.ErrUnavailable)
}

// Layout implements topics.Local.
func (c *Catalog) Layout(sick []string, logs []fragment.LogID) topics.Layout {
	layout := topics.Layout{Self: topics.NoBroker, Leaders: make([]int32, len(logs)), Journals: c.JournalCopies}
	c.Meta.View(func(s *fsm.State) {
		layout.Cluster = s.Cluster().ID.String()
		// A node loses its open chains when it stops, and when its lease expires.
		live := map[string]bool{c.Meta.Self.Node: true}
		for x := range s.Unsealed() {
			live[x.Node] = live[x.Node] || x.State == fsm.ChainOpen
		}
		layout.Lacking = lackingJournals(s, logs, live, c.JournalCopies)
		for _, identity := range sick {
			live[identity] = writesAny(s, identity, logs)
		}
		numbers := make(map[string]int32)
		for n := range s.Nodes() {
			b := topics.Broker{ID: int32(n.Broker), Zone: n.Zone, Node: n.Name}
			switch {
			case n.Removed || n.Broker == 0:
			case !live[n.Identity]:
				layout.Down = append(layout.Down, b)
			case n.Kafka != "" || n.KafkaListeners != "":
				b.Addr, b.Listeners = n.Kafka, n.KafkaListeners
				numbers[n.Identity] = b.ID
				layout.Brokers = append(layout.Brokers, b)
			}
		}
		slices.SortFunc(layout.Brokers, func(a, b topics.Broker) int { return cmp.Compare(a.ID, b.ID) })
		zones := make(map[string][]topics.Broker)
		for _, b := range layout.Brokers {
			zones[b.Zone] = append(zones[b.Zone], b)
		}
		layout.Self = cmp.Or(numbers[c.Meta.Self.Node], topics.NoBroker)
		for i, id := range logs {
			layout.Leaders[i] = topics.NoBroker
			if owner, ok := s.Owner(id); ok {
				layout.Leaders[i] = cmp.Or(numbers[owner.Node], topics.NoBroker)
			} else if l, ok := s.Log(id); ok && len(layout.Brokers) > 0 {
				among := layout.Brokers
				if near := zones[l.Config.Zone]; l.Config.Zone != "" && len(near) > 0 {
					among = near
				}
				// A topic's partitions have consecutive ids, so they spread evenly.
				layout.Leaders[i] = among[uint64(id)%uint64(len(among))].ID
			}
		}
	})
	return layout
}

// writesAny reports whether a node writes one of the logs.
func writesAny(s *fsm.State, identity string, logs []fragment.LogID) bool {
	return slices.ContainsFunc(logs, func(id fragment.LogID) bool {
		owner, ok := s.Owner(id)
		return ok && owner.Node == identity
	})
}
