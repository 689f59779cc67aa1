package wal

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/chains"
)

const (
	// windowDefault is the window without spare memory. A sealer reads its 2W + 1 objects in one round.
	windowDefault = 12
	windowMax     = 64
	// partialDefault is how many fragments of a default window may be partly filled. A small load starts two creates in
	// the time that one takes, so it needs more only behind a slow create, which delays their acknowledgement anyway.
	partialDefault = 8
	// fillingFragments is what the buffer holds beyond a window that was set.
	fillingFragments = 4

	prefetchBytesDefault = 64 << 20
	// prefetchBytesGrown is the most that spare memory raises the prefetch to. One reader may use four fifths of it,
	// which is a full window.
	prefetchBytesGrown = windowMax * fragment.FragmentBytes / 4 * 5
)

func (c Settings) defaultWindow() uint32 {
	more := max(c.SpareBytes, 0) / 2 / fragment.FragmentBytes
	return uint32(min(windowDefault+more, windowMax))
}

func (c Settings) defaultBufferBytes() int64 {
	fragments := int64(c.defaultWindow())
	if c.Window != 0 {
		fragments = int64(c.Window) + fillingFragments
	}
	return max(fragments*int64(c.FragmentBytes), chains.BufferBytesMin)
}

func (c Settings) defaultPrefetchBytes() int64 {
	return min(prefetchBytesDefault+max(c.SpareBytes, 0)/2, prefetchBytesGrown)
}

// partialMax is segment.Options.PartialMax. c must not have its defaults yet.
func (c Settings) partialMax() int {
	if c.Window != 0 {
		return 0
	}
	return partialDefault
}

// journalBufferBytes does not grow with spare memory: the node that seals a chain loads what only the journals hold,
// and may have less memory. c must not have its defaults yet.
func (c Settings) journalBufferBytes() int64 {
	c.SpareBytes = 0
	return c.WithDefaults().BufferBytes
}
