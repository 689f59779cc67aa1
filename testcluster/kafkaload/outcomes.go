package kafkaload

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
)

// outcomes collects what answers and reads say about each transaction. An aborted read, a lost
// commit, a torn transaction and a false abort all show as evidence for both outcomes.
type outcomes struct {
	mu     sync.Mutex
	all    []*transaction // by number
	writes map[string]*write
}

type transaction struct {
	number             int64
	id                 string
	offsets            bool   // it commits its number as the group's offset
	mayCommit          bool   // its producer has asked for the commit
	committed, aborted string // the first evidence
}

// write is one record of a transaction.
type write struct {
	*transaction
	value     string
	partition int32
	offset    int64 // -1: not known
}

func (t *transaction) learn(commit bool, evidence string) error {
	if commit {
		t.committed = cmp.Or(t.committed, evidence)
	} else {
		t.aborted = cmp.Or(t.aborted, evidence)
	}
	if t.committed != "" && (t.aborted != "" || !t.mayCommit) {
		return fmt.Errorf("transaction %d of %s: %s, but %s", t.number, t.id, t.committed, cmp.Or(t.aborted, "no commit was asked for"))
	}
	return nil
}

func (w *write) place(partition int32, offset int64) error {
	if partition != w.partition || w.offset >= 0 && w.offset != offset {
		return fmt.Errorf("record %s is at offset %d of partition %d, and also at %d of %d", w.value, w.offset, w.partition, offset, partition)
	}
	w.offset = offset
	return nil
}

func (o *outcomes) begin(id string, offsets bool) *transaction {
	o.mu.Lock()
	defer o.mu.Unlock()
	t := &transaction{number: int64(len(o.all)), id: id, offsets: offsets}
	o.all = append(o.all, t)
	return t
}

func (o *outcomes) intend(t *transaction, partition int32) *write {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.writes == nil {
		o.writes = make(map[string]*write)
	}
	w := &write{t, fmt.Sprintf("%d/%d", t.number, len(o.writes)), partition, -1}
	o.writes[w.value] = w
	return w
}

func (o *outcomes) stored(w *write, offset int64) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return w.place(w.partition, offset)
}

// askCommit must precede the request.
func (o *outcomes) askCommit(t *transaction) {
	o.mu.Lock()
	defer o.mu.Unlock()
	t.mayCommit = true
}

func (o *outcomes) told(t *transaction, commit bool, evidence string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return t.learn(commit, evidence)
}

// read takes all values that a committed reader got for the offsets [from, to), and the stable offset that it was told.
func (o *outcomes) read(partition int32, from, to, stable int64, values map[int64]string) (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for offset, value := range values {
		w := o.writes[value]
		if w == nil {
			return fmt.Errorf("record %q at offset %d was never sent", value, offset)
		}
		err = errors.Join(err, w.place(partition, offset), w.learn(true, "a reader got record "+value))
	}
	for _, w := range o.writes {
		switch {
		case w.partition != partition || w.offset < from:
		case w.offset < to && values[w.offset] != w.value:
			err = errors.Join(err, w.learn(false, fmt.Sprintf("a reader passed over offset %d of partition %d", w.offset, partition)))
		case w.offset < stable && !w.mayCommit:
			err = errors.Join(err, w.learn(false, "the stable offset passed record "+w.value+" before the commit"))
		}
	}
	return err
}

// whole takes all values that a committed reader got from a copy of the cluster.
func (o *outcomes) whole(values map[string]bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	shown := make(map[*transaction]string)
	for value := range values {
		w := o.writes[value]
		if w == nil || !w.mayCommit {
			return fmt.Errorf("a reader got record %q, for which no commit was asked", value)
		}
		shown[w.transaction] = value
	}
	for _, w := range o.writes {
		if other, ok := shown[w.transaction]; ok && w.offset >= 0 && !values[w.value] {
			return fmt.Errorf("transaction %d of %s is torn: a reader got record %s, but not %s", w.number, w.id, other, w.value)
		}
	}
	return nil
}

// fetched takes the group's offset for an id, at a time when all its transactions have ended.
func (o *outcomes) fetched(id string, offset int64) (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	sent := offset >= 0 && offset < int64(len(o.all)) && o.all[offset].id == id && o.all[offset].offsets
	if offset >= 0 && !sent {
		return fmt.Errorf("the group has the offset %d, which %s never sent", offset, id)
	}
	for _, t := range o.all[max(offset, 0):] {
		if t.id == id && t.offsets {
			err = errors.Join(err, t.learn(t.number == offset, fmt.Sprint("the group had the offset ", offset)))
		}
	}
	return err
}

// end returns the offset after the last record that is known to be stored.
func (o *outcomes) end(partition int32) (end int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range o.writes {
		if w.partition == partition {
			end = max(end, w.offset+1)
		}
	}
	return end
}

func (o *outcomes) count() (committed, aborted int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, t := range o.all {
		if t.committed != "" {
			committed++
		} else if t.aborted != "" {
			aborted++
		}
	}
	return committed, aborted
}
