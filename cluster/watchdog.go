package cluster

import (
	"context"
	"time"
)

// checksPerStall is how often the watchdog checks within Config.StallMax.
const checksPerStall = 8

// watchdog makes a stalled leader give up leadership. It runs until the member closes or
// fails. Raft keeps sending heartbeats while the disk hangs, so the others would otherwise
// follow a leader that commits nothing.
//
// If the state machine is stalled, Raft can still transfer leadership. If a write of the Raft
// log hangs, Raft hangs too. The watchdog then closes all Raft connections, so that the others
// elect a new leader, and allows connections again when the stall ends.
func (g *raftBackend) watchdog() {
	tick := time.NewTicker(g.config.StallMax / checksPerStall)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-g.failed:
			// The store may have failed, so Raft's messages can no longer be trusted.
			g.streams.Mute(true)
			return
		case <-g.closing:
			return
		}
		disk := g.logBusy.elapsed() > g.config.StallMax
		work := g.workBusy.elapsed() > g.config.StallMax
		muted := g.mutedSince.Load() != nil
		switch {
		case muted && !disk && !work:
			g.mutedSince.Store(nil)
			g.streams.Mute(false)
			g.logger.Warn("this member is no longer stalled, and has resumed its raft connections")
		case muted || !g.leads() || len(g.otherVoters()) == 0 || !disk && !work:
		case !disk && g.transferStalled():
		default:
			g.mutedSince.Store(new(time.Now()))
			g.streams.Mute(true)
			g.metrics.abdications.Inc()
			g.logger.Error("this leader is stalled, and closes its raft connections so that another node is elected",
				"write", g.logBusy.elapsed(), "apply", g.workBusy.elapsed(), "limit", g.config.StallMax)
		}
	}
}

// transferStalled tries to transfer leadership. It waits only as long as an election may take,
// because Raft may be hanging too.
func (g *raftBackend) transferStalled() bool {
	done := make(chan error, 1)
	if !g.spawn(func() { done <- g.transfer(g.otherVoters()) }) {
		return false
	}
	var err error
	select {
	case err = <-done:
	case <-time.After(2 * g.config.Heartbeat):
		err = context.DeadlineExceeded
	case <-g.closing:
		err = ErrClosed
	}
	if err != nil {
		g.logger.Warn("this leader is stalled and could not transfer leadership", "err", err)
		return false
	}
	g.metrics.abdications.Inc()
	g.logger.Error("this leader is stalled and has transferred leadership", "apply", g.workBusy.elapsed(), "limit", g.config.StallMax)
	return true
}
