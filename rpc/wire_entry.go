package rpc

import (
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// The fields of Entry and of Header. TestPrefixFrameKnowsAllFields fails if one is missing.
const (
	fieldEntryData       = 1
	fieldEntryHeaders    = 2
	fieldEntryLSN        = 3
	fieldEntryTime       = 4
	fieldEntryValueBytes = 5

	fieldHeaderKey       = 1
	fieldHeaderValue     = 2
	fieldHeaderBinaryKey = 3
)

func entrySize(m *api.Match, valueBytes uint64) int {
	size := sizeOfBytes(len(m.Data)) + sizeOfNumber(uint64(m.LSN)) + sizeOfNumber(uint64(m.Time)) + sizeOfNumber(valueBytes)
	for _, h := range m.Headers {
		size += sizeOfMessage(headerSize(h))
	}
	return size
}

func headerSize(h fragment.Header) int { return sizeOfBytes(len(h.Key)) + sizeOfBytes(len(h.Value)) }

// appendEntry adds a field that is an Entry.
func appendEntry(b []byte, field protowire.Number, m *api.Match, valueBytes uint64) []byte {
	b = appendMessageHead(b, field, entrySize(m, valueBytes))
	b = appendBytes(b, fieldEntryData, m.Data)
	for _, h := range m.Headers {
		keyField := protowire.Number(fieldHeaderKey)
		if !utf8.ValidString(h.Key) {
			keyField = fieldHeaderBinaryKey
		}
		b = appendMessageHead(b, fieldEntryHeaders, headerSize(h))
		b = appendBytes(b, keyField, h.Key)
		b = appendBytes(b, fieldHeaderValue, h.Value)
	}
	b = appendNumber(b, fieldEntryLSN, uint64(m.LSN))
	b = appendNumber(b, fieldEntryTime, uint64(m.Time))
	return appendNumber(b, fieldEntryValueBytes, valueBytes)
}

// entryParser decodes consecutive entries. Those mostly have the same header keys, so it reuses their strings.
type entryParser struct {
	headers []fragment.Header // of the last entry that had some, and then of the current one
}

// parse decodes an entry into m, which must be zero. Its data and header values point into b.
func (p *entryParser) parse(m *api.Match, b []byte) error {
	headers := 0
	in := fieldReader{message: b}
	for in.next() {
		switch {
		case in.isBytes(fieldEntryData):
			m.Data = in.bytes()
		case in.isNumber(fieldEntryLSN):
			m.LSN = fragment.LSN(in.number)
		case in.isNumber(fieldEntryTime):
			m.Time = fragment.Micros(in.number)
		case in.isBytes(fieldEntryHeaders):
			if err := p.parseHeader(headers, in.bytes()); err != nil {
				return err
			}
			headers++
		}
	}
	if headers > 0 {
		m.Headers = slices.Clone(p.headers[:headers])
	}
	return in.err
}

// parseHeader decodes an entry's header at an index into p.headers.
func (p *entryParser) parseHeader(i int, b []byte) error {
	var key, binaryKey, value []byte
	in := fieldReader{message: b}
	for in.next() {
		switch {
		case in.isBytes(fieldHeaderKey):
			key = in.bytes()
		case in.isBytes(fieldHeaderBinaryKey):
			binaryKey = in.bytes()
		case in.isBytes(fieldHeaderValue):
			value = in.bytes()
		}
	}
	key = append(key, binaryKey...)
	if i == len(p.headers) {
		p.headers = append(p.headers, fragment.Header{})
	}
	h := &p.headers[i]
	if h.Key != string(key) {
		h.Key = string(key)
	}
	h.Value = value
	return in.err
}
