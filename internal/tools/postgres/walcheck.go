package postgres

import (
	"fmt"
	"hash/crc32"
)

const (
	walPageDefault = 8192
	recordAlign    = 8
	// pageOverwrites is a flag: the page should continue a record, but the server crashed before it had written the rest.
	pageOverwrites = 8
	// kindSwitch is the kind of a record that ends its segment. The rest is padding.
	kindSwitch = 0x40
	// kindSettings is the kind of the record that a server writes when it starts with other limits or another wal_level.
	kindSettings = 0x60
)

// serverLimits has max_connections and the four limits that follow it, both in pg_control and in a record of kindSettings.
type serverLimits [5]uint32

// raise makes each limit at least as high as that in data.
func (l *serverLimits) raise(data []byte) {
	for i := range l {
		l[i] = max(l[i], le.Uint32(data[4*i:]))
	}
}

// recordChecker checks WAL as recovery does: the address of each page, the checksum of each record, and
// its link to the record before. It keeps no record in memory, and a copy of it goes on independently.
type recordChecker struct {
	segment, page Position
	at            Position // the next byte
	valid         Position // where the last whole record ends
	first         Position // where the first record begins; 0 until there is one

	started  bool     // the first page's header was read
	skipTo   Position // the end of padding
	previous Position // where the last whole record begins

	pageHeader [segmentHeaderBytes]byte

	limits       serverLimits // the highest that the records have named
	minimal      bool         // the checker has stopped where the server started with wal_level = minimal
	allowMinimal bool         // it goes on there, although recovery cannot

	// The current record. One that began before the first page has only left.
	start  Position
	header [recordHeaderBytes]byte
	got    int    // bytes of the header
	left   uint32 // bytes after the header
	crc    uint32
	body   [26]byte // its first bytes: enough for the limits and the wal_level of kindSettings
}

// newRecordChecker returns a checker of the WAL from the start of a page on.
func newRecordChecker(segment, from Position) recordChecker {
	return recordChecker{segment: segment, page: walPageDefault, at: from, valid: from}
}

// Write checks the next bytes. After an error, which is an ErrGap, the checker cannot go on.
func (c *recordChecker) Write(data []byte) (int, error) {
	for rest := data; len(rest) > 0; {
		n, err := c.step(rest)
		if err != nil {
			return len(data) - len(rest), refuse(ErrGap, "", "%v", err)
		}
		rest = rest[n:]
	}
	return len(data), nil
}

// step consumes bytes of one kind: padding, a page's header, a record's header or its body.
func (c *recordChecker) step(data []byte) (n int, err error) {
	if c.at < c.skipTo {
		n = int(min(Position(len(data)), c.skipTo-c.at))
		c.at += Position(n)
		if c.at == c.skipTo && c.previous != 0 {
			c.valid = c.at
		}
		return n, nil
	}
	offset := c.at % c.page
	headerBytes := Position(pageHeaderBytes)
	if c.at%c.segment < c.page {
		headerBytes = segmentHeaderBytes
	}
	if offset < headerBytes {
		n = copy(c.pageHeader[offset:headerBytes], data)
		c.at += Position(n)
		if offset+Position(n) == headerBytes {
			err = c.checkPage(c.at - headerBytes)
		}
		return n, err
	}
	data = data[:min(Position(len(data)), c.page-offset)]
	if c.left > 0 {
		n = int(min(uint32(len(data)), c.left))
		if done := le.Uint32(c.header[:]) - recordHeaderBytes - c.left; c.got > 0 && done < uint32(len(c.body)) {
			copy(c.body[done:], data[:n])
		}
		c.crc = crc32.Update(c.crc, castagnoli, data[:n])
		c.left -= uint32(n)
	} else {
		if c.got == 0 {
			c.start = c.at
			c.crc = 0
		}
		n = copy(c.header[c.got:], data)
		c.got += n
		if c.got == recordHeaderBytes {
			err = c.checkHeader()
		}
	}
	c.at += Position(n)
	if err == nil && c.left == 0 && c.got%recordHeaderBytes == 0 {
		err = c.endRecord()
	}
	return n, err
}

func (c *recordChecker) checkPage(at Position) error {
	h := c.pageHeader[:]
	flags := le.Uint16(h[2:])
	address := Position(le.Uint64(h[8:]))
	rest := le.Uint32(h[16:]) // bytes that remain of a record from the page before
	if address != at {
		return fmt.Errorf("the page at %v has the address %v", at, address)
	}
	if at%c.segment == 0 {
		page := Position(le.Uint32(h[36:]))
		if segment := Position(le.Uint32(h[32:])); segment != c.segment || page < 1<<10 || segment%page != 0 {
			return fmt.Errorf("the page at %v describes segments of %d bytes and pages of %d", at, segment, page)
		}
		c.page = page
	}
	if flags&pageHasRest == 0 {
		rest = 0
	}
	want := c.left
	if 0 < c.got && c.got < recordHeaderBytes { // the length comes first, and a record is aligned
		want = le.Uint32(c.header[:]) - uint32(c.got)
	}
	switch {
	case !c.started:
		c.started = true
		c.left = rest
	case flags&pageOverwrites != 0:
		c.got, c.left = 0, 0
	case rest != want:
		return fmt.Errorf("the page at %v continues a record with %d bytes; want %d", at, rest, want)
	}
	return nil
}

func (c *recordChecker) checkHeader() error {
	length, previous := le.Uint32(c.header[:]), Position(le.Uint64(c.header[8:]))
	if length < recordHeaderBytes {
		return fmt.Errorf("the record at %v has the length %d", c.start, length)
	}
	if c.previous != 0 && previous != c.previous {
		return fmt.Errorf("the record at %v follows one at %v; want %v", c.start, previous, c.previous)
	}
	c.left = length - recordHeaderBytes
	return nil
}

// is reports whether the current record is of the WAL's own resource manager, and of this kind.
func (c *recordChecker) is(kind byte) bool {
	return c.header[recordManagerAt] == managerWAL && c.header[recordInfoAt]&0xF0 == kind
}

func (c *recordChecker) endRecord() error {
	unit := Position(recordAlign)
	if c.got > 0 {
		if crc32.Update(c.crc, castagnoli, c.header[:recordCRCAt]) != le.Uint32(c.header[recordCRCAt:]) {
			return fmt.Errorf("the record at %v has a wrong checksum", c.start)
		}
		if c.is(kindSettings) {
			const limitsAt, levelAt = 2, 22
			walLevel := le.Uint32(c.body[levelAt:])
			c.minimal = walLevel == 0 && !c.allowMinimal
			if c.minimal {
				return fmt.Errorf("the server started with wal_level = minimal at %v, and PostgreSQL cannot recover past that", c.start)
			}
			c.limits.raise(c.body[limitsAt:])
		}
		if c.first == 0 {
			c.first = c.start
		}
		c.got = 0
		c.previous = c.start
		c.valid = c.at
		if c.is(kindSwitch) {
			unit = c.segment
		}
	}
	c.skipTo = (c.at + unit - 1).segmentStart(unit)
	return nil
}
