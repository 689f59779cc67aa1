//go:build unix

package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd"
)

// fields is a request, or a part of one.
type fields map[string]any

// object is the name under which the driver keeps a client, a log, a writer, a reader or a worker.
type object string

// decimal is an LSN, an id or a term as the protocol has it.
func decimal[T ~int | ~uint64](n T) string { return fmt.Sprintf("%d", n) }

// reply has the fields of all replies.
type reply struct {
	Error *callError

	Name     string
	ID       wpd.LogID `json:",string"`
	Info     logInfo
	Logs     []logInfo
	Tail     wpd.LSN `json:",string"`
	NextLSN  wpd.LSN `json:",string"`
	FromLSN  wpd.LSN `json:",string"`
	ToLSN    wpd.LSN `json:",string"`
	Stored   uint64  `json:",string"`
	Results  []result
	Entries  []entry
	Done     bool
	Position json.RawMessage
	Data     []byte
	LSN      wpd.LSN `json:",string"`
	Cursors  []cursor
	URL      string
	Jobs     []job

	CaughtUpAfter []int

	CaughtUp      bool
	DeletedLogs   []missed
	Trimmed       []missed
	MayHaveMissed bool
	MayRepeat     []string
}

// missed is a deleted log or a trim in a page of a prefix.
type missed struct {
	Log   string
	LogID wpd.LogID `json:",string"`
	ToLSN wpd.LSN   `json:",string"`
}

// result is the outcome of one entry of a writer, or of one part of an atomic append.
type result struct {
	Error   *callError
	LSN     wpd.LSN `json:",string"`
	FromLSN wpd.LSN `json:",string"`
	ToLSN   wpd.LSN `json:",string"`
}

type callError struct {
	Type     string
	Refused  bool
	Message  string
	Reason   string
	Tail     wpd.LSN `json:",string"`
	FirstLSN wpd.LSN `json:",string"`
	Resume   string
}

// isRefusal reports whether a class of the libraries is RefusedError or one of its subclasses.
func isRefusal(errorType string) bool {
	return !slices.Contains([]string{"ArgumentError", "UnknownOutcomeError", "UnavailableError", "DataLossError"}, errorType)
}

func (e *callError) String() string {
	if e == nil {
		return "no error"
	}
	return e.Type + ": " + e.Message
}

type logInfo struct {
	Name     string
	ID       wpd.LogID `json:",string"`
	FirstLSN wpd.LSN   `json:",string"`
	TailLSN  wpd.LSN   `json:",string"`
	Closed   bool
	Config   logConfig
}

// logConfig has all settings of a log.
type logConfig struct {
	MaxEntryBytes  uint32
	RetentionAgeMs int64
	RetentionBytes uint64
	ContentType    string
	TTLMs          int64
	Durability     string
	Encrypt        bool
	Compaction     compaction
}

// compaction is a boolean in JSON, or an object, which means that it is enabled.
type compaction struct {
	Enabled        bool
	TombstoneAgeMs int64
	MinLagMs       int64
	MaxLagMs       int64
	DirtyRatio     float64
}

func (c *compaction) UnmarshalJSON(text []byte) error {
	if text[0] != '{' {
		return json.Unmarshal(text, &c.Enabled)
	}
	type plain compaction // it lacks this method
	c.Enabled = true
	return json.Unmarshal(text, (*plain)(c))
}

type cursor struct {
	Name    string
	NextLSN wpd.LSN `json:",string"`
	Lag     uint64  `json:",string"`
	Hold    bool
}

type position struct {
	LogID   wpd.LogID `json:",string"`
	NextLSN wpd.LSN   `json:",string"`
}

// entry is an entry that was read.
type entry struct {
	LSN       wpd.LSN `json:",string"`
	TimeMs    float64
	Data      []byte
	Key       []byte // nil if it has none
	Headers   [][2]string
	Tombstone bool
	Log       string
	LogID     wpd.LogID `json:",string"`
}

// job is a call of a worker's handler.
type job struct {
	entry
	Attempt int
}

// header is a header as the protocol has it.
func header(name, value string) [2]string {
	return [2]string{name, base64.StdEncoding.EncodeToString([]byte(value))}
}

// entriesOf returns entries to append.
func entriesOf(data ...string) []fields {
	entries := make([]fields, len(data))
	for i, d := range data {
		entries[i] = fields{"data": []byte(d)}
	}
	return entries
}

func dataOf(entries []entry) []string {
	data := make([]string, len(entries))
	for i, e := range entries {
		data[i] = string(e.Data)
	}
	return data
}
