package clitest

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/node"
)

// Said returns what a command that succeeds writes to stderr.
func (w *World) Said(args ...string) string {
	w.T.Helper()
	code, _, stderr := w.Run(args...)
	require.Zero(w.T, code, stderr)
	return stderr
}

// AppendNumbers appends count entries, each its own number, starting at from.
func (w *World) AppendNumbers(log string, from, count int) {
	w.T.Helper()
	var in strings.Builder
	for i := range count {
		in.WriteString(strconv.Itoa(from+i) + "\n")
	}
	w.OK("append", "--create", log, InputFile(w.T, in.String()))
}

// RequireNumbers checks that a log holds the numbers from 1 to count, and nothing else.
func (w *World) RequireNumbers(log string, count int) {
	w.T.Helper()
	var want strings.Builder
	for i := range count {
		want.WriteString(strconv.Itoa(i+1) + "\n")
	}
	require.Equal(w.T, want.String(), w.OK("read", log))
}

// Metadata is what wpd cluster snapshot save writes, of an embedded node.
func (w *World) Metadata() string {
	w.T.Helper()
	n, err := node.Open(w.T.Context(), node.Config{Bucket: w.Bucket, DataDir: w.Flags[3]})
	require.NoError(w.T, err)
	var metadata bytes.Buffer
	require.NoError(w.T, n.SaveSnapshot(w.T.Context(), &metadata))
	require.NoError(w.T, n.Close())
	return metadata.String()
}

// WriterOf is the node that writes a log.
func (w *World) WriterOf(log string) string {
	w.T.Helper()
	return ObjectOf[jsonlines.Log](w, "log", "show", log).Writer
}

// ReadBothWays runs a test against each way to read what a world has: through a node,
// and from its bucket alone.
func (w *World) ReadBothWays(test func(run func(args ...string) (int, string, string), offline bool)) {
	test(w.Run, false)
	test(w.Offline().Run, true)
}

// NextAck returns the next acknowledgement that an append prints.
func (p *Process) NextAck() Ack {
	p.T.Helper()
	var a Ack
	require.NoError(p.T, json.Unmarshal([]byte(p.Line()), &a))
	return a
}

// ObjectOf runs a command that must print one JSON object, on one line.
func ObjectOf[T any](w *World, args ...string) (v T) {
	w.T.Helper()
	out := w.OK(append(args, "-o", "json")...)
	require.Equal(w.T, 1, strings.Count(out, "\n"), out)
	require.NoError(w.T, json.Unmarshal([]byte(out), &v))
	return v
}

// Ack is what wpd append -o json prints for an acknowledged batch.
type Ack struct {
	FirstLSN wpd.LSN `json:"first_lsn"`
	Count    uint64  `json:"count"`
}
