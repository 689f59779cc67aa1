package sim

import (
	"bytes"
	"context"
	"maps"
	"sync"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
)

// ChainWatch is a store that knows which logs depend on journals, and which chains were sealed from them. It notes what is
// created in the bucket, because collection may delete the evidence later. Safe for concurrent use.
type ChainWatch struct {
	blobstore.Raw

	mu       sync.Mutex
	writers  map[fragment.Epoch]fragment.Opening // of journal chains
	journals map[fragment.Epoch]bool
	memory   map[fragment.Epoch]bool
	chains   map[fragment.Epoch]map[uint64]chainObject // the first object under each number
}

// chainObject is what Exposed needs of a chain's object.
type chainObject struct {
	seal     bool
	attached []fragment.Attached
}

// WatchChains wraps a store that has no chains yet.
func WatchChains(raw blobstore.Raw) *ChainWatch {
	return &ChainWatch{
		Raw: raw, writers: make(map[fragment.Epoch]fragment.Opening),
		journals: make(map[fragment.Epoch]bool), memory: make(map[fragment.Epoch]bool),
		chains: make(map[fragment.Epoch]map[uint64]chainObject),
	}
}

// Create implements blobstore.Raw.
func (s *ChainWatch) Create(ctx context.Context, key string, parts [][]byte) error {
	if err := s.Raw.Create(ctx, key, parts); err != nil {
		return err
	}
	if epoch, n, err := fragment.ParseChainKey(key); err == nil {
		return s.note(epoch, n, parts)
	}
	return nil
}

func (s *ChainWatch) note(epoch fragment.Epoch, n uint64, parts [][]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, err := fragment.Decode(bytes.Join(parts, nil))
	if err != nil {
		return err
	}
	if s.chains[epoch] == nil {
		s.chains[epoch] = make(map[uint64]chainObject)
	}
	if _, collected := s.chains[epoch][n]; !collected {
		s.chains[epoch][n] = chainObject{seal: o.Head.Kind == fragment.KindSeal, attached: o.Directory.Attached}
	}
	writer, journaled := s.writers[epoch]
	switch d := o.Directory; {
	case d.Opening != nil && d.Opening.Type == fragment.OpeningJournal:
		s.writers[epoch] = *d.Opening
	case !journaled || d.Recovered == nil || len(d.Slices) == 0:
	case d.Recovered.Node == writer.Node && d.Recovered.Boot == writer.Boot:
		s.memory[epoch] = true
	default:
		s.journals[epoch] = true
	}
	return nil
}

// Exposed returns the logs that may have entries only in journals, each with its chain: the last
// attach record of such a log is on a journal chain without a seal.
func (s *ChainWatch) Exposed() map[fragment.LogID]fragment.Epoch {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := make(map[fragment.LogID]fragment.Attachment)
	logs := make(map[fragment.LogID]fragment.Epoch)
	sealed := make(map[fragment.Epoch]bool)
	for epoch, objects := range s.chains {
		for n := uint64(0); !sealed[epoch]; n++ {
			o, there := objects[n]
			if !there {
				break // objects beyond a hole do not count yet
			}
			sealed[epoch] = o.seal
			for _, a := range o.attached {
				if a.Attachment > last[a.Log] {
					last[a.Log] = a.Attachment
					logs[a.Log] = epoch
				}
			}
		}
	}
	maps.DeleteFunc(logs, func(_ fragment.LogID, epoch fragment.Epoch) bool {
		_, journaled := s.writers[epoch]
		return !journaled || sealed[epoch]
	})
	return logs
}

// HasHole reports whether the upload of a chain's object has overtaken that of an earlier one.
func (s *ChainWatch) HasHole(epoch fragment.Epoch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := range s.chains[epoch] {
		if n >= uint64(len(s.chains[epoch])) {
			return true
		}
	}
	return false
}

// Chains returns how many chains got entries from their journals at a seal, and how many from
// the memory of a writer that sealed its own chain.
func (s *ChainWatch) Chains() (fromJournals, fromMemory int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.journals), len(s.memory)
}
