package segment

// sending is a fragment whose create may start, and what its predecessor leaves to it.
type sending struct {
	f    *filling
	prev *carryOver
}

// dispatch has a fragment sent, without waiting: by a goroutine that has sent one before,
// if one is idle. A new one copies its stack several times on the way down through a
// store's SDK, which is a tenth of the processor time of a small create. There come to be
// about as many as the window is wide.
func (w *Writer) dispatch(s sending) {
	select {
	case w.senders <- s:
	default:
		w.wg.Go(func() {
			for {
				w.send(s.f, s.prev)
				s = sending{} // or an idle one would hold on to its fragment
				select {
				case s = <-w.senders:
				case <-w.live.Done():
					return
				}
			}
		})
	}
}
