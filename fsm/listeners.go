package fsm

import "github.com/wpd-io/wpd/fsm/fsmpb"

// LevelListeners is the feature level at which a node can register named Kafka listeners.
const LevelListeners uint64 = 6

// ListenersBytesMax bounds Node.KafkaListeners, so that a node fits into one record of a snapshot.
const ListenersBytesMax = 1536

// NewRegisterListeners is NewRegisterBroker for a node that has named listeners. listeners is as
// Node.KafkaListeners, and address may be empty.
func NewRegisterListeners(identity string, boot uint64, address, listeners string) *fsmpb.Command {
	c := NewRegisterBroker(identity, boot, address)
	c.GetRegisterBroker().Listeners = listeners
	return c
}

func checkListeners(listeners string) error {
	return checkText("kafka listeners", listeners, ListenersBytesMax, '!')
}
