package offline

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// CheckHistory returns api.ErrOtherHistory if another chain than that of a mark has stored the entry before it. It accepts
// a mark whose entry is not among the log's own extents.
func (l *Log) CheckHistory(mark api.HistoryMark) error {
	if mark.Chain == 0 {
		return nil
	}
	for i, x := range l.Extents {
		if mark.Next <= x.From || mark.Next > x.To {
			continue
		}
		c := l.places[i].chain
		nonceDiffers := c.nonce != (fragment.Nonce{}) && api.ChainMark(c.epoch, c.nonce) != mark.Chain
		if c.epoch != mark.Epoch() || nonceDiffers {
			return api.ErrOtherHistory
		}
	}
	return nil
}
