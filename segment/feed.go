package segment

import (
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// ErrSlow: a feed ended because its reader fell too far behind. The reader may start a new one.
var ErrSlow = errors.New("the reader of the feed is too slow")

// ErrFeeds: the chain has reached its limit of feeds.
var ErrFeeds = errors.New("too many feeds of one chain")

const (
	// feedEvery is the interval between the heartbeats of an idle feed.
	feedEvery = 10 * time.Second
	// feedFramesMax and feedBytesMax bound the queue for a slow reader. It holds some seconds of messages at the
	// highest rates.
	feedFramesMax = 4096
	feedBytesMax  = 16 << 20
	// feedsMax bounds the feeds of one chain. Every other node has one, and briefly a second while a broken one is not
	// yet detected.
	feedsMax = 256
)

// feed is the queue of frames for one follower. Guarded by openSegment.mu.
type feed struct {
	frames [][]byte
	bytes  int
	slow   bool          // it overflowed, and gets no more frames
	news   chan struct{} // signals that frames are queued

	subscription *FeedSubscription // nil: the feed carries no slices
}

// Feed streams this chain to a Follower, as frames for Follower.Take. It first sends the index of everything that is
// not in a committed cut. Then it sends each new cut, and each fragment in order: once it and all earlier ones are
// durable, and before it is acknowledged. An idle feed reports the durable position every 10 seconds. A frame has at
// most FeedFrameMax bytes; it is shared and must not be changed. A fragment comes with the small slices that
// subscription chooses, which may be nil.
//
// Errors: that of send or ctx; ErrSlow if send is too slow; ErrFeeds; that of Append once the chain has ended.
func (w *Writer) Feed(ctx context.Context, subscription *FeedSubscription, send func(frame []byte) error) error {
	if err := w.Err(); err != nil {
		return err
	}
	f, start, err := w.segment.watch(subscription)
	if err != nil {
		return err
	}
	w.opts.Metrics.feeds.Inc()
	defer w.opts.Metrics.feeds.Dec()
	defer w.segment.unwatch(f)
	if err := start.send(w.chain, send); err != nil {
		return err
	}
	timer := time.NewTimer(feedEvery)
	defer timer.Stop()
	for {
		over, quiet := false, false
		select {
		case <-f.news:
		case <-timer.C:
			quiet = true
		case <-w.live.Done():
			over = true
		case <-ctx.Done():
			return ctx.Err()
		}
		frames, err := w.segment.news(f, quiet)
		if err != nil {
			w.opts.Metrics.slowFeeds.Inc()
			return err
		}
		for _, frame := range frames {
			if err := send(frame); err != nil {
				return err
			}
			if frame[0] == feedSlices {
				w.opts.Metrics.feedSliceBytes.Add(float64(len(frame)))
			}
		}
		if over {
			return w.Err()
		}
		timer.Reset(feedEvery)
	}
}

// feedStart is where a feed begins.
type feedStart struct {
	at      uint64
	cuts    []fragment.Cut
	indexes []*fragment.Index // of what is being cut, if anything is, and of the rest
	durable uint64
}

func (s *feedStart) send(c Chain, send func([]byte) error) error {
	all := func(frames [][]byte) error {
		for _, frame := range frames {
			if err := send(frame); err != nil {
				return err
			}
		}
		return nil
	}
	if err := all(openingMessage(s.at, c.Epoch, s.cuts)); err != nil {
		return err
	}
	for _, x := range s.indexes {
		for part := range parts(x) {
			if err := all(partMessage(s.at, c, part)); err != nil {
				return err
			}
		}
	}
	return all(frames(feedReady, appendNumbers(nil, s.at, s.durable)))
}

// watch registers a feed. It receives every change after the returned start state.
func (s *openSegment) watch(subscription *FeedSubscription) (*feed, *feedStart, error) {
	f := &feed{news: make(chan struct{}, 1), subscription: subscription}
	s.mu.Lock()
	if len(s.feeds) >= feedsMax {
		s.mu.Unlock()
		return nil, nil, ErrFeeds
	}
	s.feeds[f] = struct{}{}
	start := &feedStart{at: s.now(), cuts: s.cuts, durable: s.fresh.to - 1}
	cutting, fresh := s.cutting, s.fresh.clone()
	s.mu.Unlock() // building the indexes is slow, and every acknowledgement needs the lock
	if cutting != nil {
		start.indexes = append(start.indexes, cutting.index())
	}
	start.indexes = append(start.indexes, fresh.index())
	return f, start, nil
}

func (s *openSegment) unwatch(f *feed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.feeds, f)
}

// now returns the timestamp for a message, from the monotonic clock. Everything acknowledged before that time is
// already queued in the feeds.
func (s *openSegment) now() uint64 { return uint64(time.Since(s.opened).Microseconds()) }

// publishLocked queues a message in all feeds. make is called only if there are any.
func (s *openSegment) publishLocked(make func(at uint64) [][]byte) {
	if len(s.feeds) == 0 {
		return
	}
	frames := make(s.now())
	for f := range s.feeds {
		f.put(frames)
	}
}

func (f *feed) put(frames [][]byte) {
	if f.slow {
		return
	}
	for _, frame := range frames {
		f.bytes += len(frame)
	}
	f.frames = append(f.frames, frames...)
	if len(f.frames) > feedFramesMax || f.bytes > feedBytesMax {
		f.slow, f.frames = true, nil
	}
	select {
	case f.news <- struct{}{}:
	default:
	}
}

// news takes the queued frames. If there are none and quiet is set, it returns a heartbeat.
func (s *openSegment) news(f *feed, quiet bool) ([][]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.slow {
		return nil, ErrSlow
	}
	all := f.frames
	if len(all) == 0 && quiet {
		all = frames(feedAlive, appendNumbers(nil, s.now(), s.fresh.to-1))
	}
	f.frames, f.bytes = nil, 0
	return all, nil
}
