package httpapi

import (
	"context"
	"hash/maphash"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/streams"
)

// A stream may not know a producer because its first request is still on the way, or because
// the stream has forgotten it or was created anew. The protocol answers both with 409 and
// "0 comes next". Its client then waits for its earlier requests and repeats this one. If those
// were answered long ago, it repeats or waits for ever.
const (
	// overtakingMax is the highest sequence for which that client is sure to ask again.
	overtakingMax = 4
	// firstWait is how long any other request waits for its producer's first.
	firstWait = 5 * time.Second
)

func unknownProducer(r streams.Result) bool {
	return r.Verdict == streams.Forgotten || r.Verdict == streams.Gap && r.Next == 0
}

// send makes a request with a Post. The verdict for a producer that stays unknown is Forgotten.
func (s *Server) send(ctx context.Context, r streams.Request) (result streams.Result, err error) {
	var end time.Time // of the wait for the producer's first request
	err = retries.OvertakingPost.Do(func(n int) (err error) {
		result, err = s.cfg.Logs.Do(ctx, r)
		switch {
		case err != nil, !unknownProducer(result):
			return retries.Final(err)
		case n == 0 && result.Verdict == streams.Gap && r.Post.Sequence <= overtakingMax && s.gaps.first(r.Log, r.Post):
			return nil
		case n == 0:
			end = time.Now().Add(firstWait)
		case time.Now().After(end):
			result.Verdict = streams.Forgotten
			return nil
		}
		return api.ErrUnknownProducer
	}, func(n int, _ error) error { return retries.OvertakingPost.Sleep(ctx, n) })
	return result, err
}

// gaps remembers recent requests of unknown producers. A request that it has lost gets one more 409.
type gaps struct {
	mu   sync.Mutex
	seen [1024]uint64
}

var gapSeed = maphash.MakeSeed()

// first reports whether the request comes for the first time.
func (g *gaps) first(log fragment.LogID, p *streams.Post) bool {
	type request struct {
		log             fragment.LogID
		producer        string
		epoch, sequence uint64
	}
	hash := maphash.Comparable(gapSeed, request{log, p.Producer, p.Epoch, p.Sequence})
	g.mu.Lock()
	defer g.mu.Unlock()
	slot := &g.seen[hash%uint64(len(g.seen))]
	first := *slot != hash
	*slot = hash
	return first
}
