package testcluster

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A simulated day is short, because every fake second costs heartbeats. Cuts, cycles, retention
// and the trash are scaled with it.
const (
	simDay     = 5 * time.Second
	simMonth   = 30 // days
	keptDays   = 7
	lateDays   = 8 // how long cuts, retention, compaction and two checkpoints may take together
	entryBytes = 2000
	keptBytes  = 20 * entryBytes
)

// TestRetentionForYears: three nodes run for years, with only their background cycles to free
// space. Logs have an age limit, a size limit or none. Some are idle for months, and others are
// deleted after a week. One node writes nothing after the first month. Every month, the bucket and
// the metadata are within bounds that do not grow with time, and reads equal a model. At the end
// all nodes are idle, and then they are down for a year.
func TestRetentionForYears(t *testing.T) {
	t.Parallel()
	months := testenv.Pick(testenv.Scale(2, 3), 24)
	bubble.Test(t, func(t *testing.T) {
		y := newYears(t)
		for month := range months {
			for day := range simMonth {
				y.live(month, day)
			}
			y.check(month)
			switch i := month / 4 % 2; month % 4 { // node 2 keeps one chain all the time
			case 1:
				y.Kill(i)
				y.Start(i)
			case 2:
				y.Stop(1 - i)
				y.Start(1 - i)
			}
			y.AwaitReady()
		}
		time.Sleep((keptDays + lateDays) * simDay)
		y.check(months)

		y.append("steady-0")
		y.Kill(y.All()...)
		time.Sleep(365 * 24 * time.Hour)
		y.Start(y.All()...)
		y.AwaitReady()
		time.Sleep(2 * lateDays * simDay)
		y.check(months + 1)
		require.Empty(t, y.read(y.Client(), "steady-0"))
	})
}

type years struct {
	t *testing.T
	*Cluster
	mem     *blobtest.Mem
	logs    map[string]*modelLog
	deleted []string
}

// modelLog is what a log should hold.
type modelLog struct {
	*wpd.Log
	config wpd.LogConfig
	times  []time.Time // when each entry was sent, from LSN 1
}

func newYears(t *testing.T) *years {
	y := &years{t: t, mem: blobtest.NewMem(), logs: make(map[string]*modelLog)}
	y.Cluster = New(t, 3, WithStore(y.mem), WithConfig(func(_ int, c *node.Config) {
		c.Cluster.Heartbeat, c.Cluster.LeaseTTL = 4*cluster.HeartbeatDefault, 4*node.LeaseTTLDefault
		c.Log.CutAge = simDay
		c.GC = node.GCConfig{Interval: simDay, CompactionDelay: simDay}
	}))
	require.NoError(t, y.Client().SetTrashWindow(t.Context(), simDay))
	aging := wpd.LogConfig{RetentionAge: keptDays * simDay}
	y.create("steady-0", 0, aging)
	y.create("steady-1", 1, aging)
	y.create("seasonal", 0, aging)
	y.create("abandoned", 2, aging)
	y.create("sized", 1, wpd.LogConfig{RetentionBytes: keptBytes})
	y.create("forever", 0, wpd.LogConfig{})
	return y
}

// create makes a log with one entry, and has a node write it.
func (y *years) create(name string, writer int, config wpd.LogConfig) {
	log, err := y.Client().Create(y.t.Context(), name, config)
	require.NoError(y.t, err)
	y.logs[name] = &modelLog{Log: log, config: config}
	_, err = y.Node(writer).Node().MoveLog(y.t.Context(), name, y.Node(writer).Name)
	require.NoError(y.t, err)
	y.append(name)
}

func modelEntry(name string, lsn wpd.LSN) []byte {
	return fmt.Appendf(nil, "%-*s", entryBytes, fmt.Sprint(name, " ", lsn))
}

func (y *years) append(name string) {
	l := y.logs[name]
	w, err := l.Writer(y.t.Context(), wpd.ProducerID("p"))
	require.NoError(y.t, err)
	l.times = append(l.times, time.Now())
	lsn, err := w.Append(y.t.Context(), modelEntry(name, wpd.LSN(len(l.times))))
	require.NoError(y.t, err)
	require.EqualValues(y.t, len(l.times), lsn)
	require.NoError(y.t, w.Close())
}

// live is one day.
func (y *years) live(month, day int) {
	y.append("steady-0")
	y.append("steady-1")
	y.append("sized")
	if month%3 == 0 {
		y.append("seasonal")
	}
	if month == 0 {
		y.append("abandoned")
	}
	switch temporary := fmt.Sprint("temporary-", month); {
	case day == 0:
		y.append("forever")
		y.create(temporary, month%2, wpd.LogConfig{})
	case day < 7:
		y.append(temporary)
	case day == 7:
		require.NoError(y.t, y.Client().Delete(y.t.Context(), temporary))
		delete(y.logs, temporary)
		y.deleted = append(y.deleted, temporary)
	}
	time.Sleep(simDay)
}

// read reads a log, compares it with the model, and returns its entries.
func (y *years) read(client *wpd.Client, name string) (all []wpd.Entry) {
	log, err := client.Log(y.t.Context(), name)
	require.NoError(y.t, err)
	for e, err := range log.Read(y.t.Context(), wpd.Earliest, wpd.Linearizable()) {
		require.NoError(y.t, err)
		all = append(all, e)
	}
	y.compare(name, all)
	return all
}

// compare requires that the entries are the newest of a log, and as many as its limit keeps.
func (y *years) compare(name string, all []wpd.Entry) {
	l := y.logs[name]
	first := len(l.times) - len(all) + 1
	for i, e := range all {
		require.EqualValues(y.t, first+i, e.LSN, name)
		require.Equal(y.t, modelEntry(name, e.LSN), e.Data)
	}
	switch age := l.config.RetentionAge; {
	case age > 0:
		require.True(y.t, first == 1 || time.Since(l.times[first-2]) >= age, "%s: LSN %d was trimmed early", name, first-1)
		require.True(y.t, len(all) == 0 || time.Since(all[0].Time) < age+lateDays*simDay, "%s: LSN %d is still there", name, first)
	case l.config.RetentionBytes > 0: // a batch is a little larger than its entry
		require.GreaterOrEqual(y.t, len(all), keptBytes/entryBytes*9/10, name)
		require.LessOrEqual(y.t, len(all), keptBytes/entryBytes+lateDays, name)
	default:
		require.Equal(y.t, 1, first, name)
	}
}

// check reads all logs through one node and from the bucket, and measures the bucket and the metadata.
func (y *years) check(month int) {
	live, names := 0, y.deleted
	for name := range y.logs {
		live += len(y.read(y.Node(month%3).Client(), name))
		names = append(names, name)
	}
	all, err := ReadSecond(y.t.Context(), blobstore.New(y.mem, blobstore.Options{}), names, NewLedger(1, nil))
	require.NoError(y.t, err)
	for _, c := range all {
		if y.logs[c.Log] == nil {
			require.Empty(y.t, c.Entries, "%s is deleted", c.Log)
			continue
		}
		require.Empty(y.t, c.Lost, c.Log)
		y.compare(c.Log, c.Entries)
	}

	var snapshot bytes.Buffer
	require.NoError(y.t, y.Node(0).Node().SaveSnapshot(y.t.Context(), &snapshot))
	metadata, objects, size := snapshot.Len(), 0, 0
	state, err := fsm.Restore(&snapshot, nil)
	require.NoError(y.t, err)
	for _, key := range y.mem.Keys("") {
		body, _ := y.mem.Object(key)
		objects, size = objects+1, size+len(body)
	}
	// Each start of a node leaves a chain for ever. The log without a limit keeps packs in some.
	chains := state.ChainCount()
	y.t.Logf("month %d: %d entries; %d objects, %d bytes; metadata %d bytes, %d chains", month, live, objects, size, metadata, chains)
	require.LessOrEqual(y.t, chains, 6+month)
	require.LessOrEqual(y.t, objects, 150+7*chains)
	require.LessOrEqual(y.t, size, 2*live*entryBytes+100_000+2000*chains)
	require.LessOrEqual(y.t, metadata, 3000+300*chains)
}
