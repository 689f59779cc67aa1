//go:build unix

package main

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strconv"
	"testing/iotest"
	"time"

	"github.com/wpd-io/wpd"
)

// goRequest has the fields of all requests.
type goRequest struct {
	Op     string
	On, As object

	Addresses     json.RawMessage
	Routes        map[string]string // where to dial in the place of a node's own address
	Token         string
	TokenFile     string
	TokenFunction string
	TLS           json.RawMessage
	TimeoutMs     int64

	Name          string
	Prefix        string
	ExistOk       bool
	EntryBytesMax uint32
	Config        settings
	At            wpd.LSN `json:",string"`
	BeforeLSN     wpd.LSN `json:",string"`
	BaseURL       string
	LifetimeMs    int64

	Entries      []newEntry
	ExpectedTail wpd.LSN `json:",string"`
	ID           string
	Sequence     uint64 `json:",string"`
	Create       json.RawMessage
	Parts        []struct {
		Log     object
		Entries []newEntry
		IfTail  wpd.LSN `json:",string"`
	}

	Producer       string
	Term           *uint64 `json:",string"`
	StopOnError    *bool
	MaxBufferBytes int
	Wait           *bool
	Count, Size    int

	From         string
	FromTimeMs   *int64
	Position     json.RawMessage
	Last         *uint64
	Cursor       string
	To           wpd.LSN `json:",string"`
	UntilMs      *int64
	Limit        uint64
	Where        string
	Backward     bool
	Follow       bool
	OnCaughtUp   bool
	Linearizable *bool
	Strict       *bool
	Reader       object
	Hold         *bool

	Log         string
	Concurrency int
	Order       string
	MaxAttempts int
	DeadLetters string
	LeaseMs     int64

	Chunks  [][]byte
	Headers headerList
	Fail    bool
	NextLSN wpd.LSN `json:",string"`
	Writer  object
	Trim    bool
	Keep    int
}

func milliseconds(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func isFalse(option *bool) bool { return option != nil && !*option }

func isTrue(option *bool) bool { return option != nil && *option }

// goPosition is a position of the protocol. Go has the log's id and the incarnation in one text.
type goPosition struct {
	position
	TombstonesFrom wpd.LSN `json:",string"`
	Origin         string
}

// start returns where a read or a cursor begins. It checks a position as the guide for Go does.
func (c *goCall) start() (wpd.Position, error) {
	switch {
	case c.Position != nil:
		var p goPosition
		if err := json.Unmarshal(c.Position, &p); err != nil {
			return wpd.Position{}, err
		}
		_, err := c.log.CheckOrigin(c.ctx, p.Origin, p.NextLSN)
		return wpd.Resume(p.NextLSN, p.TombstonesFrom), err
	case c.Last != nil:
		return wpd.Last(*c.Last), nil
	case c.FromTimeMs != nil:
		return wpd.At(time.UnixMilli(*c.FromTimeMs)), nil
	case c.From == "tail", c.From == "" && c.Backward:
		return wpd.Tail, nil
	case c.From == "earliest", c.From == "":
		return wpd.Earliest, nil
	}
	lsn, err := strconv.ParseUint(c.From, 10, 64)
	return wpd.From(wpd.LSN(lsn)), err
}

// source returns the chunks of a snapshot or a value. Like a generator, it can be read only once.
func (r *goRequest) source() io.Reader {
	parts := []io.Reader{bytes.NewReader(slices.Concat(r.Chunks...))}
	if r.Fail {
		parts = append(parts, iotest.ErrReader(errors.New("the driver's source has failed")))
	}
	return io.MultiReader(parts...)
}

// headerList is the headers of an entry to append.
type headerList []wpd.Header

func (h *headerList) UnmarshalJSON(text []byte) error {
	var pairs [][2]string
	if err := json.Unmarshal(text, &pairs); err != nil {
		return err
	}
	for _, pair := range pairs {
		value, err := base64.StdEncoding.DecodeString(pair[1])
		if err != nil {
			return err
		}
		*h = append(*h, wpd.Header{Key: pair[0], Value: value})
	}
	return nil
}

type newEntry struct {
	Data, Key []byte
	Headers   headerList
	Tombstone bool
}

func (r *goRequest) entries() []wpd.Entry { return goEntries(r.Entries) }

func goEntries(list []newEntry) []wpd.Entry {
	entries := make([]wpd.Entry, len(list))
	for i, e := range list {
		switch {
		case e.Tombstone:
			entries[i] = wpd.Tombstone(e.Key, e.Headers...)
		case e.Key != nil:
			entries[i] = wpd.Keyed(e.Key, e.Data, e.Headers...)
		default:
			entries[i] = wpd.Entry{Data: e.Data, Headers: e.Headers}
		}
	}
	return entries
}

// settings is a change of a log's configuration. An absent field changes nothing.
type settings struct {
	MaxEntryBytes  *uint32
	RetentionAgeMs *int64
	RetentionBytes *uint64
	ContentType    *string
	TTLMs          *int64
	Durability     *string
	Encrypt        *bool
	Compaction     *compaction
}

func (s settings) apply(config *wpd.LogConfig) {
	if s.MaxEntryBytes != nil {
		config.EntryBytesMax = *s.MaxEntryBytes
	}
	if s.RetentionAgeMs != nil {
		config.RetentionAge = milliseconds(*s.RetentionAgeMs)
	}
	if s.RetentionBytes != nil {
		config.RetentionBytes = *s.RetentionBytes
	}
	if s.ContentType != nil {
		config.ContentType = *s.ContentType
	}
	if s.TTLMs != nil {
		config.TTL = milliseconds(*s.TTLMs)
	}
	if s.Durability != nil {
		config.Durability = map[string]wpd.Durability{"bucket": wpd.DurabilityBucket, "journal": wpd.DurabilityJournal}[*s.Durability]
	}
	if s.Encrypt != nil {
		config.Encrypt = *s.Encrypt
	}
	if c := s.Compaction; c != nil {
		config.Compaction = wpd.Compaction{
			Enabled:      c.Enabled,
			TombstoneAge: milliseconds(c.TombstoneAgeMs),
			MinLag:       milliseconds(c.MinLagMs),
			MaxLag:       milliseconds(c.MaxLagMs),
			DirtyRatio:   c.DirtyRatio,
		}
	}
}
