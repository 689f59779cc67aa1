package cursors

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
)

const (
	entryVersion = 1

	flagHold = 1
	// These two need api.LevelFirstPass.
	flagUnread     = 2
	flagNeededFrom = 4 // the number follows the name
	flagsKnown     = flagHold | flagUnread | flagNeededFrom
)

// entry is one entry of a shard's log.
type entry struct {
	base    fragment.LSN // of the newest snapshot; the entry's own if it is one
	epoch   uint64       // the highest that the shard has given out
	records []record
}

type key struct {
	log  fragment.LogID
	name string
}

// record is the state of one cursor. next 0 says that it does not exist.
type record struct {
	key
	next    fragment.LSN
	epoch   uint64
	updated fragment.Micros
	hold    bool
	pass    firstPass
}

func (e entry) encode() []byte {
	b := appendUvarints([]byte{entryVersion}, uint64(e.base), e.epoch)
	for _, r := range e.records {
		var flags uint64
		if r.hold {
			flags |= flagHold
		}
		if r.pass.unread {
			flags |= flagUnread
		}
		if r.pass.neededFrom != 0 {
			flags |= flagNeededFrom
		}
		b = appendUvarints(b, uint64(r.log), uint64(r.next), r.epoch, uint64(r.updated), flags, uint64(len(r.name)))
		b = append(b, r.name...)
		if r.pass.neededFrom != 0 {
			b = appendUvarints(b, uint64(r.pass.neededFrom))
		}
	}
	return b
}

func appendUvarints(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func decodeEntry(b []byte) (e entry, err error) {
	if len(b) == 0 || b[0] != entryVersion {
		return e, fmt.Errorf("it does not begin with the version %d", entryVersion)
	}
	b = b[1:]
	number := func() uint64 {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			err = errors.New("it ends in the middle of a record")
			return 0
		}
		b = b[n:]
		return v
	}
	e.base, e.epoch = fragment.LSN(number()), number()
	for len(b) > 0 && err == nil {
		r := record{key: key{log: fragment.LogID(number())}}
		r.next, r.epoch, r.updated = fragment.LSN(number()), number(), fragment.Micros(number())
		flags, length := number(), number()
		if flags&^flagsKnown != 0 || length > uint64(len(b)) {
			return e, fmt.Errorf("record %d has the flags %#x and a name of %d bytes", len(e.records)+1, flags, length)
		}
		r.name, b = string(b[:length]), b[length:]
		r.hold = flags&flagHold != 0
		r.pass.unread = flags&flagUnread != 0
		if flags&flagNeededFrom != 0 {
			r.pass.neededFrom = fragment.LSN(number())
		}
		e.records = append(e.records, r)
	}
	return e, err
}
