package segment

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

func (f *filling) addAtomic(s fragment.LogState, batches []fragment.Batch, bound fragment.TimeBound) {
	for _, b := range batches {
		f.add(s.Log, b, bound)
	}
	if s.Stream != nil || len(batches) == 0 {
		f.note(s) // the next fragment repeats it: the loss of one must not open a closed log
		return
	}
	if s.Kafka != nil {
		f.addKafka(s)
	}
	if s.Txns != nil {
		f.addTxns(s)
	}
}

// addTxns replaces the log's transactions. One note stands for all changes in the fragment, and the next
// fragment repeats it: the loss of one must not open a transaction again.
func (f *filling) addTxns(s fragment.LogState) {
	if t := f.log(s.Log, s.Attachment); t.state.Txns == nil {
		f.note(fragment.LogState{Log: s.Log, Attachment: s.Attachment, Txns: s.Txns})
	} else {
		f.extra += s.Txns.EncodedMax() - t.state.Txns.EncodedMax()
		t.state.Txns = s.Txns
	}
}

// addKafka adds the change of a Kafka producer. Like that of any producer's batch, it is not repeated.
func (f *filling) addKafka(s fragment.LogState) {
	t := f.log(s.Log, s.Attachment)
	if t.kafka == nil {
		t.kafka = make(map[int64]*fragment.KafkaProducer)
	}
	for _, p := range s.Kafka.Producers {
		if t.kafka[p.ID] == nil {
			f.extra += s.Kafka.EncodedMax()
		}
		t.kafka[p.ID] = p
	}
}

// mergeKafka puts what addKafka has collected into the log's state.
func (t *touched) mergeKafka() {
	if len(t.kafka) > 0 {
		byID := func(a, b *fragment.KafkaProducer) int { return cmp.Compare(a.ID, b.ID) }
		change := &fragment.KafkaState{Producers: slices.SortedFunc(maps.Values(t.kafka), byID)}
		t.state.Kafka = t.state.Kafka.Merge(change.Newest(fragment.KafkaProducersMax))
	}
}

func atomicRecord(n uint64, s fragment.LogState, batches []fragment.Batch) (head, body []byte) {
	note := noteRecord(n, nil, s)[1:]
	head = append(binary.AppendUvarint([]byte{recordAtomic}, uint64(len(note))), note...)
	if len(batches) == 1 {
		return head, batches[0].Bytes()
	}
	for _, b := range batches {
		body = append(body, b.Bytes()...)
	}
	return head, body
}

func (f *filling) replayAtomic(body []byte) error {
	size, n := binary.Uvarint(body)
	if n <= 0 || size > uint64(len(body)-n) {
		return errors.New("its state is cut off")
	}
	o, err := fragment.Decode(body[n:][:size])
	if err != nil {
		return err
	}
	if len(o.Directory.States) != 1 {
		return errors.New("it does not have the state of exactly one log")
	}
	s := o.Directory.States[0]
	var batches []fragment.Batch
	for rest := body[n:][size:]; len(rest) > 0; {
		var b fragment.Batch
		if b, rest, err = fragment.ReadBatch(rest, s.Log); err != nil {
			return err
		}
		batches = append(batches, b)
	}
	f.addAtomic(s, batches, 0)
	return nil
}
