package fsm

// ListenersBytesMax bounds Node.KafkaListeners, so that a node fits into one record of a snapshot.
const ListenersBytesMax = 1536

func checkListeners(listeners string) error {
	return checkText("kafka listeners", listeners, ListenersBytesMax, '!')
}
