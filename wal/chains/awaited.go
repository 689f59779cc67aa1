package chains

import (
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// sealPatience is longer than a seal usually takes, and shorter than a call waits for one.
const sealPatience = 2 * time.Second

// awaitedSeal is the seal of a chain for which calls wait.
type awaitedSeal struct {
	done chan struct{} // closed when it is committed
	lost atomic.Pointer[error]
}

// obstacle returns what a waiter's error adds if the seal will not come by itself; otherwise "".
func (w *awaitedSeal) obstacle() string {
	if lost := w.lost.Load(); lost != nil {
		return ", which cannot succeed: " + (*lost).Error()
	}
	return ""
}

// explainWait looks once whether an overdue seal lacks the index that it starts from. Only the sealer sees
// that error, and it may be another node.
func (s *Set) explainWait(e fragment.Epoch, w *awaitedSeal) {
	ctx := s.tasks.Context()
	select {
	case <-w.done:
		return
	case <-ctx.Done():
		return
	case <-time.After(sealPatience):
	}
	c, ok := s.meta.Chain(e)
	if !ok {
		return
	}
	err := indexstore.CheckEnd(ctx, s.meta.Store, chainmeta.Indexes(c.Cuts))
	if errs.Damaged(err) {
		w.lost.Store(&err)
	}
}
