package segment

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
)

// The first byte of a journal record; docs/internals/format/journals.md, "Journal records".
const (
	recordEmpty  = 0 // adds nothing; it proves that its fragment was begun
	recordBatch  = 1 // the log's id as a uvarint, and a stamped batch
	recordNote   = 2 // a fragment without slices that holds the arguments of one Writer.Note
	recordAtomic = 3 // the length of such a fragment, the fragment, and the batches of one Write
)

func emptyRecord() []byte { return []byte{recordEmpty} }

func batchRecordHead(log fragment.LogID) []byte {
	return binary.AppendUvarint([]byte{recordBatch}, uint64(log))
}

func noteRecord(n uint64, a *fragment.Attached, s fragment.LogState) []byte {
	d := &fragment.Directory{States: []fragment.LogState{s}}
	if a != nil {
		d.Attached = []fragment.Attached{*a}
	}
	record := []byte{recordNote}
	for _, part := range fragment.Encode(fragment.Head{Kind: fragment.KindFragment, N: n}, d).Parts {
		record = append(record, part...)
	}
	return record
}

// replay adds a record to a fragment, as the call that made the record did.
func (f *filling) replay(record []byte) error {
	if len(record) == 0 {
		return errors.New("it has no bytes")
	}
	switch kind, body := record[0], record[1:]; kind {
	case recordEmpty:
	case recordBatch:
		log, n := binary.Uvarint(body)
		if n <= 0 {
			return errors.New("it names no log")
		}
		b, _, err := fragment.ReadBatch(body[n:], fragment.LogID(log))
		if err != nil {
			return err
		}
		f.add(fragment.LogID(log), b, 0)
	case recordAtomic:
		return f.replayAtomic(body)
	case recordNote:
		o, err := fragment.Decode(body)
		if err != nil {
			return err
		}
		f.attached = append(f.attached, o.Directory.Attached...)
		for _, s := range o.Directory.States {
			f.note(s)
		}
	default:
		return fmt.Errorf("its kind %d is unknown to this version", kind)
	}
	return nil
}
