package keycompact

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
)

// Disk is the bucket's disk. The contracts are those of reserve.Store.
type Disk interface {
	Full() error
	Headroom() int64
	ForBases() int64
}

const (
	// marginBytes is what a run leaves to appends, or half of the headroom if that is less.
	marginBytes = fragment.FragmentBytes
	// overheadBytes stands for the small objects that come with a base, such as an index and a seal.
	overheadBytes = 64 << 10
)

var errNoGain = errors.New("cleaning would free too little to use the reserve")

// spaceError refuses a run whose base does not fit on the disk.
type spaceError struct{ need, room int64 }

func (e *spaceError) Error() string {
	return fmt.Sprintf("its cleaned part needs %.1f MiB or more before the old entries can go, and the bucket's disk can spare %.1f MiB; "+
		"free space on the disk, or delete or trim logs", float64(e.need)/(1<<20), float64(e.room)/(1<<20))
}

// available returns how many bytes can be written at all.
func (v *visit) available() int64 {
	switch {
	case v.pass.OnReserve:
		return v.cfg.Disk.ForBases()
	case v.cfg.Disk.Full() != nil:
		return 0
	}
	return v.cfg.Disk.Headroom()
}

// margin returns how many of the available bytes are left to appends.
func (v *visit) margin(available int64) int64 {
	if v.pass.OnReserve {
		return 0
	}
	return min(marginBytes, available/2)
}

// room returns how large a base may be now.
func (v *visit) room() int64 {
	available := v.available()
	return available - v.margin(available)
}

// checkDisk refuses a cleaning up to end before it reads anything, if the disk makes that futile.
func (v *visit) checkDisk(end fragment.LSN) error {
	switch {
	case !v.pass.OnReserve:
		return v.cfg.Disk.Full()
	case end <= v.noGain:
		return errNoGain
	}
	if room := v.room(); room < overheadBytes {
		return &spaceError{overheadBytes, room}
	}
	return nil
}

// lackedBy returns how many bytes a run needed that has failed for lack of space; otherwise 0.
func (v *visit) lackedBy(err error) int64 {
	if short, ok := errors.AsType[*spaceError](err); ok {
		return short.need
	}
	if !v.pass.OnReserve && v.cfg.Disk.Full() != nil {
		return overheadBytes
	}
	return 0
}

// claim is a run's permission to write a base.
type claim struct {
	v       *visit
	large   bool // it holds Cleaner.large
	margin  int64
	size    int64 // of the base; 0: not measured
	written int64
}

// claimSpace makes sure that the base fits on the disk. It costs another scan only if that is in doubt.
// Errors: *spaceError, errNoGain.
func (v *visit) claimSpace(ctx context.Context, end fragment.LSN, replaced bitmap) (*claim, error) {
	// The entries that stay may compress worse than they did beside the others.
	likelyMax := 2*int64(v.base().Bytes+v.dirty.bytes) + overheadBytes
	inDoubt := v.pass.OnReserve || v.lacked != 0
	c := &claim{v: v, large: inDoubt || likelyMax > v.room()/logsAtOnce}
	if c.large {
		// Bases that fit only one at a time must not all fail together.
		select {
		case v.large <- struct{}{}:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if c.large && (inDoubt || likelyMax > v.room()) {
		if err := c.measure(ctx, end, replaced); err != nil {
			c.release()
			return nil, err
		}
	}
	c.margin = v.margin(v.available())
	if err := c.take(0); err != nil {
		c.release()
		return nil, err
	}
	return c, nil
}

// measure encodes the base without storing it.
func (c *claim) measure(ctx context.Context, end fragment.LSN, replaced bitmap) error {
	v := c.v
	readBefore := v.stats.ReadBytes
	var bytes int64
	_, _, err := v.encode(ctx, v.id, end, replaced, func(piece []byte) error {
		bytes += int64(len(piece))
		return nil
	})
	if err != nil {
		return err
	}
	c.size = bytes + bytes/64 + overheadBytes // with the headers, and in whole blocks
	if input := int64(v.stats.ReadBytes - readBefore); v.pass.OnReserve && c.size > input/10*9 {
		v.noGain = end
		return errNoGain
	}
	return nil
}

// take counts a write, unless it or the rest of the base no longer fits: appends use the disk meanwhile.
// Errors: *spaceError.
func (c *claim) take(bytes int64) error {
	room := max(c.v.available()-c.margin, 0)
	if rest := max(c.size-c.written, bytes); rest > room {
		return &spaceError{need: c.written + rest, room: c.written + room}
	}
	c.written += bytes
	return nil
}

func (c *claim) release() {
	if c.large {
		<-c.v.large
	}
}
