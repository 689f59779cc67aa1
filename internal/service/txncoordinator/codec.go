package txncoordinator

import (
	"encoding/binary"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// codec encodes or decodes, so that the fields are listed once.
type codec struct {
	b        []byte
	decoding bool
	err      error
}

func (c *codec) fail() {
	c.b = nil
	c.err = errors.New("it ends in the middle of a row")
}

func number[T ~int | ~int16 | ~int32 | ~int64 | ~uint8 | ~uint32 | ~uint64](c *codec, fields ...*T) {
	for _, v := range fields {
		if !c.decoding {
			c.b = binary.AppendUvarint(c.b, uint64(*v))
			continue
		}
		value, n := binary.Uvarint(c.b)
		if n <= 0 {
			c.fail()
			continue
		}
		*v = T(value)
		c.b = c.b[n:]
	}
}

func (c *codec) count(n int) int {
	number(c, &n)
	if c.decoding && uint(n) > uint(len(c.b)) {
		c.fail()
		return 0
	}
	return n
}

func (c *codec) text(s *string) {
	n := c.count(len(*s))
	if c.decoding {
		*s = string(c.b[:n])
		c.b = c.b[n:]
	} else {
		c.b = append(c.b, *s...)
	}
}

func (c *codec) flags(all ...*bool) {
	var bits uint64
	for i, set := range all {
		if *set {
			bits |= 1 << i
		}
	}
	number(c, &bits)
	if c.decoding {
		for i, set := range all {
			*set = bits>>i&1 == 1
		}
	}
}

func list[T any](c *codec, all *[]T, each func(*T)) {
	if n := c.count(len(*all)); c.decoding && n > 0 {
		*all = make([]T, n)
	}
	for i := range *all {
		each(&(*all)[i])
	}
}

func (c *codec) row(r *row) {
	c.text(&r.id)
	number(c, &r.producer.ID)
	if !r.exists() {
		return
	}
	number(c, &r.previous.ID, &r.last.of.ID, &r.last.next.ID)
	number(c, &r.producer.Epoch, &r.previous.Epoch, &r.last.of.Epoch, &r.last.next.Epoch)
	number(c, &r.serial, &r.last.serial, &r.sequence, &r.digest)
	c.flags(&r.last.commit, &r.restored, &r.atomic, &r.announced)
	number(c, &r.last.cause)
	number(c, &r.timeout)
	number(c, &r.updated)
	c.text(&r.token)
	list(c, &r.participants, func(log *fragment.LogID) { number(c, log) })
	list(c, &r.acks, func(a *api.Ack) {
		number(c, &a.From, &a.To)
		number(c, &a.Time)
		number(c, &a.Durability)
	})
}
