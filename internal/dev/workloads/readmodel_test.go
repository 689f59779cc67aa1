package workloads

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
)

const otherLog = "other" // it is outside the prefix

// projector keeps read models of an event store, by reading all its logs in one call.
type projector struct {
	*eventStore
	agingRate int // events a second
}

// runReadModel measures reads of the event store's prefix. The store ages without the commands' reads. Those change
// nothing in the bucket, and take most of the CPU time.
func runReadModel(t *testing.T, o options) figures {
	require.Positive(t, o.events, "-events")
	require.Positive(t, o.away, "-away")
	require.Less(t, o.away, patience/2, "-away")
	p := &projector{eventStore: newEventStore(t, o)}
	p.agingRate = max(1, int(float64(o.logs*o.events)/o.age.Seconds()))
	p.live(life{load: p.appendAt(p.agingRate), restart: p.restart, restarts: eventStoreRestarts})
	events := p.eventCount()
	p.figure("logs", float64(len(p.existing())))
	p.figure("events", float64(events))

	model, rebuildTook := p.rebuild()
	model = p.followCommands(model)
	model = p.resume(model)
	p.followIdle(model)

	p.disconnect()
	for _, i := range p.cluster.All() {
		require.True(t, p.cluster.Node(i).Kill())
	}
	oneLogTook := readOneLog(t, p.options, p.agingRate, events)
	p.figure("one log with the same batches: s", oneLogTook.Seconds())
	p.figure("rebuild: speed ÷ that of one log", oneLogTook.Seconds()/rebuildTook.Seconds())
	return p.figures
}

// appendAt returns a load of commands that do not read.
func (p *projector) appendAt(perSecond int) func(stop <-chan struct{}) error {
	return func(stop <-chan struct{}) error {
		return atRate(p.ctx, stop, perSecond, func() func() error {
			i := p.rnd.IntN(len(p.entities))
			return func() error { return p.appendNext(i) }
		})
	}
}

func (p *projector) appendNext(i int) error {
	e := &p.entities[i]
	e.turn <- struct{}{}
	defer func() { <-e.turn }()
	if err := p.append(i, e.events+1); err != nil {
		return fmt.Errorf("append to %s: %w", entityLog(i), err)
	}
	e.events++
	p.appended.Add(entryBytes)
	return nil
}

// eventCount must not run beside commands.
func (p *projector) eventCount() (n int) {
	for _, e := range p.entities {
		n += e.events
	}
	return n
}

// A readModel counts and checks the events of each entity.
type readModel struct {
	events   []int // by entity
	position string
	repeats  int
}

func (m *readModel) clone() *readModel {
	return &readModel{events: slices.Clone(m.events), position: m.position}
}

// apply returns the events of the page that are new.
func (m *readModel) apply(page wpd.PrefixPage) (added []eventID, _ error) {
	for _, e := range page.Entries {
		digits, _ := strings.CutPrefix(e.Log, entityPrefix)
		i, err := strconv.Atoi(digits)
		if err != nil || i < 0 || i >= len(m.events) {
			return nil, fmt.Errorf("the read has the log %q, which is no entity", e.Log)
		}
		lsn := int(e.LSN)
		if err := checkPayload(e.Data, i, lsn, entryBytes); err != nil {
			return nil, err
		}
		switch {
		case lsn <= m.events[i]:
			m.repeats++
		case lsn == m.events[i]+1:
			m.events[i]++
			added = append(added, eventID{i, lsn})
		default:
			return nil, fmt.Errorf("%s: got LSN %d, want %d", e.Log, lsn, m.events[i]+1)
		}
	}
	m.position = page.Position
	return added, nil
}

// open reads from the model's position.
func (m *readModel) open(ctx context.Context, client *wpd.Client, follow bool) (*wpd.PrefixReader, error) {
	return client.ReadPrefix(ctx, entityPrefix, wpd.PrefixOptions{From: m.position, Follow: follow})
}

// readUntilCaughtUp applies pages up to the one that has CaughtUp.
func (m *readModel) readUntilCaughtUp(ctx context.Context, r *wpd.PrefixReader) error {
	for {
		page, err := r.Next(ctx)
		if errors.Is(err, io.EOF) {
			return errors.New("the read has ended without a page that has CaughtUp")
		}
		if err != nil {
			return err
		}
		if _, err := m.apply(page); err != nil || page.CaughtUp {
			return err
		}
	}
}

// catchUp reads all that the model lacks, and checks that it then has exactly the acknowledged events. No command may
// run meanwhile.
func (p *projector) catchUp(m *readModel) {
	r, err := m.open(p.ctx, p.client, false)
	require.NoError(p.t, err)
	require.NoError(p.t, m.readUntilCaughtUp(p.ctx, r))
	require.NoError(p.t, r.Close())
	p.requireComplete(m)
}

func (p *projector) requireComplete(m *readModel) {
	for i, e := range p.entities {
		require.Equal(p.t, e.events, m.events[i], "the events of entity %d in the read model", i)
	}
}

// cold runs f after a restart of all nodes. It leaves collection paused.
func (w *world) cold(f func()) (time.Duration, trace) {
	w.pauseGC()
	w.restartAll()
	return w.traced(f)
}

// rebuild makes a read model from the start.
func (p *projector) rebuild() (*readModel, time.Duration) {
	m := &readModel{events: make([]int, len(p.entities))}
	took, gets := p.cold(func() { p.catchUp(m) })
	require.Zero(p.t, m.repeats, "repeats in a read from the start")

	// The bucket also has the fragments and packs that compaction has replaced. The read needs each of the others.
	var stored int64
	for key := range gets.objects {
		if k := kindOf(key); k == chains || k == packs {
			stored += p.stores[0].sizeOf(key)
		}
	}
	require.NoError(p.t, p.operator().SetGCPaused(p.ctx, false))
	p.traceFigures("rebuild", took, gets)
	p.figure("rebuild: MB stored", megabytes(stored))
	p.figure("rebuild: bytes read ÷ stored", float64(gets.bytes)/float64(stored))
	p.figure("rebuild: bytes read ÷ appended", float64(gets.bytes)/float64(p.appended.Load()))
	return m, took
}

// A follower keeps a read model current.
type follower struct {
	*readModel
	arrivals map[eventID]time.Time
}

// beside runs work while a copy of the model follows at each node, from when all have caught up. It returns the
// followers, a few seconds after the end of work.
func (p *projector) beside(m *readModel, work func()) (followers []*follower) {
	ctx, stop := context.WithCancel(p.ctx)
	defer stop()
	var running errgroup.Group
	for _, i := range p.cluster.All() {
		client := p.client
		if p.setup == cluster {
			client = p.dialNodes(i)
			defer func() { require.NoError(p.t, client.Close()) }()
		}
		f := &follower{readModel: m.clone(), arrivals: make(map[eventID]time.Time)}
		followers = append(followers, f)
		r, err := f.open(ctx, client, true)
		require.NoError(p.t, err)
		require.NoError(p.t, f.readUntilCaughtUp(ctx, r))
		f.repeats = 0
		running.Go(func() error { return errors.Join(f.follow(ctx, r), r.Close()) })
	}
	work()
	time.Sleep(5 * time.Second) // ten times the longest wait that is acceptable
	stop()
	require.NoError(p.t, running.Wait())
	for _, f := range followers {
		p.requireComplete(f.readModel)
		require.Zero(p.t, f.repeats, "repeats after the follower had caught up")
	}
	return followers
}

// follow returns nil when ctx ends.
func (f *follower) follow(ctx context.Context, r *wpd.PrefixReader) error {
	for {
		page, err := r.Next(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		added, err := f.apply(page)
		if err != nil {
			return err
		}
		for _, id := range added {
			f.arrivals[id] = time.Now()
		}
	}
}

// followCommands measures the time from an acknowledgement to the followers, beside whole commands. It returns the
// model of one follower.
func (p *projector) followCommands(m *readModel) *readModel {
	p.acknowledged = make(map[eventID]time.Time)
	followers := p.beside(m, func() { require.NoError(p.t, p.serve(closedAfter(p.away/5))) })
	var waits durations
	for _, f := range followers {
		for id, acknowledged := range p.acknowledged {
			waits = append(waits, max(0, f.arrivals[id].Sub(acknowledged))) // the event may overtake its acknowledgement
		}
	}
	require.NotEmpty(p.t, waits)
	for _, percent := range []int{50, 99, 100} {
		p.figure(fmt.Sprintf("from an acknowledgement to a follower: p%d, s", percent), waits.seconds(percent))
	}
	return followers[0].readModel
}

// resume lets the model miss some commands and catch up: at the running nodes, and again after a restart.
func (p *projector) resume(m *readModel) *readModel {
	before := p.eventCount()
	require.NoError(p.t, p.appendAt(commandsPerSecond)(closedAfter(p.away)))
	p.figure("resumption: events missed", float64(p.eventCount()-before))

	warm := m.clone()
	took, gets := p.traced(func() { p.catchUp(warm) })
	p.traceFigures("resumption", took, gets)
	p.figure("resumption: repeats", float64(warm.repeats))

	cold := m.clone()
	took, gets = p.cold(func() { p.catchUp(cold) })
	p.traceFigures("resumption after a restart", took, gets)
	p.figure("resumption after a restart: repeats", float64(cold.repeats))
	return cold
}

// followIdle counts the nodes' GETs and listings of entries and indexes while a log outside the prefix is written: without
// followers, and with them.
func (p *projector) followIdle(m *readModel) {
	p.pauseGC()
	log, err := p.client.Create(p.ctx, otherLog, wpd.LogConfig{})
	require.NoError(p.t, err)
	other := &oneLog{world: p.world, name: log.Name()}
	requests := func() (n int64) {
		before := p.meter.total()
		require.NoError(p.t, other.appendAt(commandsPerSecond)(closedAfter(p.away/10)))
		made := p.meter.total().minus(before)
		for c := range cells {
			if c.kind.hasLogData() && c.method != put && c.method != remove {
				n += made.at(c).requests
			}
		}
		return n
	}
	requests() // the first appends read the log's state
	without := requests()
	var with int64
	// A create that fails or is hedged may read its key back. Requests of the followers would come both times.
	p.beside(m, func() { with = min(requests(), requests()) })
	p.notef("GETs and listings beside a writer, in %v: %d without followers, and %d with idle ones", p.away/10, without, with)
	p.figure("idle followers: requests", float64(max(0, with-without)))
}

// oneLog appends batches of one event each to a single log.
type oneLog struct {
	*world
	name    string
	entries int
}

func (l *oneLog) appendAt(perSecond int) func(stop <-chan struct{}) error {
	return func(stop <-chan struct{}) error {
		log, err := l.client.Log(l.ctx, l.name)
		if err != nil {
			return err
		}
		writer, err := log.Writer(l.ctx, wpd.Linger(0), wpd.StopOnError())
		if err != nil {
			return err
		}
		err = atRate(l.ctx, stop, perSecond, func() func() error {
			l.entries++
			pending := writer.AppendAsync(l.ctx, wpd.Entry{Data: payload(0, l.entries, entryBytes)})
			return func() error {
				_, err := pending.Wait(l.ctx)
				return err
			}
		})
		return errors.Join(err, writer.Close())
	}
}

// readOneLog ages another deployment like the event store's, but with all events in one log. It returns how long a cold
// read takes for the given number of events. The restarts decide how many the log really has, which is about as many.
func readOneLog(t *testing.T, o options, perSecond, events int) time.Duration {
	l := &oneLog{world: newWorld(t, o, needs{}), name: "all-events"}
	_, err := l.client.Create(l.ctx, l.name, wpd.LogConfig{})
	require.NoError(t, err)
	l.live(life{load: l.appendAt(perSecond), restart: l.restart, restarts: eventStoreRestarts})
	took, gets := l.cold(func() {
		log, err := l.client.Log(l.ctx, l.name)
		require.NoError(t, err)
		next, err := readAndCheck(l.ctx, log, 0, 1, entryBytes, wpd.Linearizable())
		require.NoError(t, err)
		require.Equal(t, l.entries+1, next, "the end of the read")
	})
	l.notef("the read of one log with %d events took %.2f s: %v", l.entries, took.Seconds(), gets)
	return time.Duration(float64(took) * float64(events) / float64(l.entries))
}
