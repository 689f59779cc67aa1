// Package journaltest has journal stores, records and sources for tests.
package journaltest

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

// Registry is a journal.Registry in memory. The zero value is empty.
type Registry struct {
	mu     sync.Mutex
	epochs []fragment.Epoch
}

// Load implements journal.Registry.
func (r *Registry) Load() ([]fragment.Epoch, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.epochs), nil
}

// Save implements journal.Registry.
func (r *Registry) Save(epochs []fragment.Epoch) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.epochs = slices.Clone(epochs)
	return nil
}

// Options returns those of a store in a new directory that admits every chain and never syncs.
// Opening them a second time is a restart of the node.
func Options(t testing.TB) journal.Options {
	return journal.Options{
		Dir: t.TempDir(), Registry: new(Registry), NoSync: true,
		Admit: func(context.Context, fragment.Epoch) error { return nil },
	}
}

// Open opens a store that is closed when the test ends.
func Open(t testing.TB, o journal.Options) *journal.Store {
	t.Helper()
	s, err := journal.Open(o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

// Record returns record seq of a chain whose fragments have perFragment records each. Its
// content follows from seq, and has up to maxBytes bytes.
func Record(seq uint64, perFragment, maxBytes int) journal.Record {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], seq)
	random := rand.NewChaCha8(seed)
	content := make([]byte, random.Uint64()%uint64(maxBytes+1))
	_, _ = random.Read(content) // it never fails
	head := min(len(content), int(seq%7))
	return journal.Record{Seq: seq, Fragment: (seq-1)/uint64(perFragment) + 1, Head: content[:head], Body: content[head:]}
}

// Check returns an error unless held has exactly the Records from after its uploaded fragments up to its last.
func Check(held journal.Held, perFragment, maxBytes int) error {
	next := held.Uploaded*uint64(perFragment) + 1
	for _, r := range held.Records {
		want := Record(next, perFragment, maxBytes)
		if r.Seq != next || r.Fragment != want.Fragment || !bytes.Equal(r.Head, want.Head) || !bytes.Equal(r.Body, want.Body) {
			return fmt.Errorf("record %d of fragment %d is not record %d as it was sent", r.Seq, r.Fragment, next)
		}
		next++
	}
	if held.Last != next-1 {
		return fmt.Errorf("the records end at %d, but the last is said to be %d", next-1, held.Last)
	}
	return nil
}

// Script is a journal.Source that supplies the given batches, and then io.EOF.
type Script struct {
	Batches []journal.Batch
	Acked   func(seq uint64) // may be nil
}

// Ack implements journal.Source.
func (s *Script) Ack(seq uint64) error {
	if s.Acked != nil {
		s.Acked(seq)
	}
	return nil
}

// Next implements journal.Source.
func (s *Script) Next(context.Context) (b journal.Batch, err error) {
	if len(s.Batches) == 0 {
		return b, io.EOF
	}
	b, s.Batches = s.Batches[0], s.Batches[1:]
	return b, nil
}

// Batch returns the Records from..to, with the given number of fragments uploaded.
func Batch(uploaded, from, to uint64, perFragment, maxBytes int) journal.Batch {
	b := journal.Batch{Uploaded: uploaded, First: uploaded*uint64(perFragment) + 1}
	for seq := from; seq <= to; seq++ {
		b.Records = append(b.Records, Record(seq, perFragment, maxBytes))
	}
	return b
}
