package importing

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// producersAtOnce keeps the named producers of one call within a message.
const producersAtOnce = 2000

// Writers is what a log remembers of those who append to it, or a part of that.
type Writers struct {
	// State is empty, or a result of EncodeState. Its named producers, Kafka producers and stream count.
	State     []byte
	Term      uint64 // the highest that the log has seen
	Exclusive bool   // the log takes only exclusive writers
}

// SplitState returns the values of Writers.State that carry a log's state. Each fits into a message.
func SplitState(s fragment.LogState) (parts [][]byte) {
	var named []fragment.ProducerState
	for _, p := range s.Producers {
		if p.Name != "" {
			p.Batches = p.Batches[max(0, len(p.Batches)-1):]
			named = append(named, p)
		}
	}
	for some := range slices.Chunk(named, producersAtOnce) {
		parts = append(parts, EncodeState(fragment.LogState{Producers: some}))
	}
	if s.Kafka != nil && len(s.Kafka.Producers) > 0 {
		parts = append(parts, EncodeState(fragment.LogState{Kafka: s.Kafka}))
	}
	if s.Stream != nil {
		parts = append(parts, EncodeState(fragment.LogState{Stream: s.Stream}))
	}
	return parts
}

// EncodeState returns a state as an index object without rows.
func EncodeState(s fragment.LogState) []byte {
	index := &fragment.Index{To: 1, States: []fragment.LogState{s}}
	object := fragment.Encode(fragment.Head{Kind: fragment.KindIndex, N: index.To}, &fragment.Directory{Index: index})
	return bytes.Join(object.Parts, nil)
}

// DecodeState is the inverse of EncodeState. Errors: api.ErrInvalid.
func DecodeState(encoded []byte) (fragment.LogState, error) {
	object, err := fragment.Decode(encoded)
	if err != nil {
		return fragment.LogState{}, fmt.Errorf("%w: the state of an import's writers: %v", api.ErrInvalid, err)
	}
	index := object.Directory.Index
	if index == nil || len(index.States) != 1 {
		return fragment.LogState{}, fmt.Errorf("%w: the state of an import's writers must be an index with one state", api.ErrInvalid)
	}
	return index.States[0], nil
}
