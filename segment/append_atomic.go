package segment

import (
	"encoding/binary"
	"errors"

	"github.com/wpd-io/wpd/fragment"
)

// AppendAtomic is Append for any number of batches of one log, together with a change of its
// state. They go into one fragment and one journal record, so a crash keeps all or nothing.
// s names the log, and says where it ends after the batches. It has no producers.
func (w *Writer) AppendAtomic(s fragment.LogState, batches []fragment.Batch, waiter Waiter) (uint64, error) {
	return w.append(s, batches, true, 0, waiter)
}

func (f *filling) addAtomic(s fragment.LogState, batches []fragment.Batch) {
	for _, b := range batches {
		f.add(s.Log, b)
	}
	if s.Stream != nil || len(batches) == 0 {
		f.note(s) // the next fragment repeats it: the loss of one must not open a closed log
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
	f.addAtomic(s, batches)
	return nil
}
