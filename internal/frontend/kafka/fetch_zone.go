package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// A partition's leader redirects a consumer to a replica in the consumer's zone (KIP-392), which
// reads from the bucket.
const (
	// A consumer that returns so often without progress cannot read at the replica. The leader then
	// serves it until redirectMemory has passed, which is above the clients' request timeouts.
	redirectsMax   = 3
	redirectMemory = 75 * time.Second
	// redirectedLogsMax bounds what a connection remembers. At the limit it forgets all.
	redirectedLogsMax = 1 << 16

	// Only the leader has the newest records of a journal topic. The way to the replica and back pays
	// for a backlog of this many records, whose first is this old.
	backlogRecords = 1000
	backlogAge     = 10 * time.Second
)

var errNotUploaded = refuse(kerr.NotLeaderForPartition, "only the leader has the newest records of a journal topic")

// redirects remembers where a connection's partitions stood when they were last redirected.
type redirects struct {
	byLog map[fragment.LogID]redirect
	last  time.Time
}

type redirect struct {
	lsn   fragment.LSN
	at    time.Time
	count int // in a row at lsn
}

// allow counts a redirect, unless the last ones have failed.
func (r *redirects) allow(log fragment.LogID, lsn fragment.LSN) bool {
	now := time.Now()
	if now.Sub(r.last) > redirectMemory || len(r.byLog) >= redirectedLogsMax {
		r.byLog = make(map[fragment.LogID]redirect)
	}
	x := r.byLog[log]
	switch {
	case now.Sub(x.at) > redirectMemory, x.count <= redirectsMax && x.lsn != lsn:
		x.count = 0
	case x.count > redirectsMax:
		return false
	}
	r.byLog[log] = redirect{lsn, now, x.count + 1}
	r.last = now
	return x.count < redirectsMax
}

func (p *fetchPart) journaled() bool { return p.topic.found.Config.Durability == api.DurabilityJournal }

// bounds looks at a partition. A node that is not the leader serves only the consumers of its zone,
// so that all others follow a leader that has moved.
func (f *fetching) bounds(ctx context.Context, p *fetchPart) (topics.Bounds, error) {
	w := f.r.conn.fetches.watcher
	if f.rack == "" || f.rack != f.h.zone {
		return w.Bounds(ctx, p.log)
	}
	b, err := w.Follow(ctx, p.log)
	if err == nil && b.Followed && p.journaled() && p.next >= b.Tail {
		err = f.returnToLeader(p)
	}
	return b, err
}

// returnToLeader redirects a consumer that has read all uploaded records of a journal topic. After an
// error, older versions of librdkafka would stay at the replica, because the leader has not changed.
func (f *fetching) returnToLeader(p *fetchPart) error {
	layout := f.r.layout(p.log)
	leader := layout.Leaders[0]
	if len(p.data) > 0 || leader <= 0 || leader == layout.Self || f.r.checkReachable(layout, leader) != nil {
		return errNotUploaded
	}
	f.sendTo(p, leader)
	return nil
}

// redirect chooses a replica for the partitions that are new to the session or have records.
func (f *fetching) redirect(ctx context.Context) {
	var parts []*fetchPart
	var logs []fragment.LogID
	for p := range f.session.inTurn() {
		b := p.bounds
		unanswered := p.err == nil && !p.full && len(p.data) == 0
		trimmed := p.next < b.First
		hasRecords := p.next < b.Tail
		newAtTail := p.next == b.Tail && p.sent.Tail == 0
		if unanswered && !trimmed && (hasRecords || newAtTail) {
			parts = append(parts, p)
			logs = append(logs, p.log)
		}
	}
	if len(parts) == 0 {
		return
	}
	layout := f.r.layout(logs...)
	near := slices.DeleteFunc(slices.Clone(layout.Brokers), func(b topics.Broker) bool { return b.Zone != f.rack })
	var topic *fetchTopic
	var replicas []int32
	for i, p := range parts {
		if len(near) == 0 || layout.Leaders[i] != layout.Self {
			continue
		}
		// Java ignores a broker that Metadata does not list as a replica.
		if p.topic != topic {
			topic = p.topic
			replicas = layout.Replicas(layout.Self, layout.Factor(p.topic.found.Config))
		}
		_, inSync, _ := layout.InSync(p.log, replicas)
		at := slices.IndexFunc(inSync, func(id int32) bool {
			return slices.ContainsFunc(near, func(b topics.Broker) bool { return b.ID == id })
		})
		if at < 0 {
			continue
		}
		worthwhile := !p.journaled() || f.hasBacklog(ctx, p)
		if worthwhile && f.r.conn.fetches.redirects.allow(p.log, p.next) {
			f.sendTo(p, inSync[at])
		}
	}
}

// sendTo answers a partition at once, with the broker at which the client should read it.
func (f *fetching) sendTo(p *fetchPart, broker int32) {
	p.replica = broker
	p.full = true
	f.urgent = true
}

func (f *fetching) hasBacklog(ctx context.Context, p *fetchPart) bool {
	if p.bounds.Tail-p.next < backlogRecords {
		return false
	}
	readers := &f.r.conn.fetches.readers
	r := readers.take(f.h, p.log, p.next, p.bounds.First, f.session.committed)
	defer readers.keep(r)
	r.plan(ctx)
	return r.slice.From != 0 && time.Since(time.UnixMicro(int64(r.slice.From))) > backlogAge
}

// countBytes adds the response's records to the metric of their zone.
func (f *fetching) countBytes() {
	m := f.r.conn.server.metrics
	counter := m.fetchedOtherZone
	switch zone := f.h.zone; {
	case f.rack == "" || zone == "":
		counter = m.fetchedUnknownZone
	case f.rack == zone:
		counter = m.fetchedSameZone
	}
	counter.Add(float64(f.bytes))
}
