package console

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

const (
	// surveyEvery is how long one survey serves all pages, however many there are.
	surveyEvery = time.Second
	// surveyTimeout is how long a survey waits for a node.
	surveyTimeout = 2 * time.Second
	// rateSpanMax is the longest time between two surveys that gives a node's present rates.
	rateSpanMax = 15 * time.Second
)

type overview struct {
	Cluster  message      `json:"cluster"`
	Bucket   string       `json:"bucket"`
	Health   string       `json:"health"`
	Problems []problem    `json:"problems"`
	Nodes    []nodeStatus `json:"nodes"`
	History  []point      `json:"history"`
	Cost     requestCost  `json:"cost"`
	Logs     logCounts    `json:"logCounts"`
	Backup   *lastBackup  `json:"lastBackup,omitempty"`

	JournalBuckets []journalBucket `json:"journalBuckets,omitempty"`
}

type nodeStatus struct {
	Node   message `json:"node"`
	State  string  `json:"state"`
	Uptime int64   `json:"uptimeSeconds"`
	RSS    uint64  `json:"rssBytes"`
	CPU    float64 `json:"cpuPercent"`
	Now    point   `json:"now"`
}

// point is the activity of a node between two surveys, or of all nodes in an interval of their history.
type point struct {
	Time      float64  `json:"time"` // Unix seconds
	Entries   float64  `json:"entriesPerSecond"`
	Bytes     float64  `json:"bytesPerSecond"`
	ReadBytes float64  `json:"readBytesPerSecond"`
	AckP50    *float64 `json:"ackP50Ms"` // nil: nothing was acknowledged
	AckP99    *float64 `json:"ackP99Ms"`
	Requests  float64  `json:"requestsPerSecond"`
	Creates   float64  `json:"createsPerSecond"`
}

// between is a node's activity between two surveys.
func between(from, to *adminv1.Stats) point {
	perSecond := func(counter func(*adminv1.Stats) uint64) float64 { return nodestats.PerSecond(from, to, counter) }
	return point{
		Time:    float64(to.GetNowMicros()) / 1e6,
		Entries: perSecond((*adminv1.Stats).GetAppendedEntries), Bytes: perSecond((*adminv1.Stats).GetAppendedBytes),
		ReadBytes: perSecond((*adminv1.Stats).GetReadBytes), Requests: perSecond(nodestats.Requests), Creates: perSecond(nodestats.CreateRequests),
		AckP50: millis(to.GetAckP50Micros()), AckP99: millis(to.GetAckP99Micros()),
	}
}

func millis(micros uint64) *float64 {
	if micros == 0 {
		return nil
	}
	return new(float64(micros) / 1000)
}

// monitor keeps the last survey and the history of the charts. It works only while a page asks.
type monitor struct {
	mu      sync.Mutex // held during a survey
	at      time.Time  // when the last survey ended
	last    overview   // with the problems of all logs; never changed, only replaced
	samples map[string]sample
	history history
}

// sample is what the last survey saw of a node.
type sample struct {
	stats   *adminv1.Stats
	started int64
	// waiting is for how long the node has had entries in flight without creating an object.
	waiting time.Duration
}

type overviewRequest struct {
	// HistoryFrom asks for the points of the charts from this Unix time on; absent: for none.
	HistoryFrom *float64 `json:"historyFrom"`
}

func (c *console) overview(ctx context.Context, who caller, q overviewRequest) (overview, error) {
	m := &c.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.at) >= surveyEvery {
		// Other pages get the result too, so it must not end with this request.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), surveyTimeout)
		defer cancel()
		m.record(c.Node.Survey(ctx), time.Now(), c.UploadInterval)
		c.Node.View(func(s *fsm.State) { m.last.Logs = countLogs(s) })
	}
	o := m.last
	o.Problems = visibleProblems(o.Problems, who)
	o.History = slices.DeleteFunc(append([]point{}, o.History...), func(p point) bool { return q.HistoryFrom == nil || p.Time < *q.HistoryFrom })
	return o, nil
}

// stateOf returns the state of a node that has answered.
func stateOf(x Member) string {
	switch own := nodestats.State(x.Status); {
	case own == "serving" && x.Node.GetSick() != nil: // it may not have heard of the verdict
		return "sick"
	case own == "serving" && x.Node.GetDraining():
		return "draining"
	case own == "read-only":
		return "serving" // its role says the rest
	default:
		return own
	}
}

// record makes a survey the last one.
func (m *monitor) record(s Survey, now time.Time, uploadInterval time.Duration) {
	cost, expensive := costOf(s)
	o := overview{Cluster: message{s.Cluster}, Bucket: s.Bucket, Cost: cost, Health: "ok", Problems: append(clusterProblems(s), expensive...)}
	if now.Sub(m.at) > rateSpanMax {
		m.samples = nil
	}
	samples := make(map[string]sample)
	for _, x := range s.Members {
		n := nodeStatus{Node: message{x.Node}, State: "unreachable", Now: point{Time: float64(now.Unix())}}
		this := sample{stats: x.Status.GetStats(), started: x.Status.GetStartedMicros()}
		if x.Err == nil {
			n.State = stateOf(x)
			n.Uptime, n.RSS = (x.Status.GetNowMicros()-this.started)/1e6, this.stats.GetRssBytes()
			if before, ok := m.samples[x.Node.GetIdentity()]; ok && before.started == this.started {
				n.CPU, n.Now = nodestats.Between(before.stats, this.stats).CPU, between(before.stats, this.stats)
				if before.stats.GetInFlightBytes() > 0 && this.stats.GetInFlightBytes() > 0 && before.stats.GetCreates() == this.stats.GetCreates() {
					this.waiting = before.waiting + now.Sub(m.at)
				}
			}
			samples[x.Node.GetIdentity()] = this
		}
		o.Nodes = append(o.Nodes, n)
		o.JournalBuckets = append(o.JournalBuckets, journalBucketsOf(x, cost.Assumed)...)
		o.Problems = append(o.Problems, nodeProblems(x, this.waiting, uploadInterval)...)
	}
	sortProblems(o.Problems)
	if len(o.Problems) > 0 {
		o.Health = o.Problems[0].Severity
	}
	o.Backup = lastBackupOf(s.Members)
	o.History = m.history.update(s.Members)
	m.at, m.last, m.samples = now, o, samples
}
