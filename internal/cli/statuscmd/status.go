package statuscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// statusRateTime is how long wpd status looks on to tell rates.
const statusRateTime = 500 * time.Millisecond

// nodeAdmin is what wpd status asks a node for.
type nodeAdmin interface {
	statsWatcher
	Status(ctx context.Context) (*adminv1.GetStatusResponse, error)
	GCStatus(ctx context.Context) (*adminv1.GetGCStatusResponse, error)
}

// nodeStatus is a node at a glance.
type nodeStatus struct {
	Node          string          `json:"node"`
	Identity      string          `json:"identity"`
	State         string          `json:"state"` // serving, read-only, refusing, sick, draining or failed
	Failure       string          `json:"failure,omitempty"`
	Refusal       string          `json:"refusal,omitempty"` // why it takes no appends for now
	Outage        *outageStatus   `json:"outage,omitempty"`
	ReadOnly      *readOnlyStatus `json:"read_only,omitempty"`
	Cluster       string          `json:"cluster"`
	Version       string          `json:"version"`
	Commit        string          `json:"commit,omitempty"`
	Started       time.Time       `json:"started"`
	UptimeS       float64         `json:"uptime_seconds"`
	Bucket        string          `json:"bucket"`
	DataDir       string          `json:"data_dir,omitempty"`
	Stateless     bool            `json:"stateless,omitempty"`
	Listeners     []listenerJSON  `json:"listeners"`
	Boot          uint64          `json:"boot"`
	Incarnation   uint64          `json:"incarnation"`
	RaftIndex     uint64          `json:"raft_index"`
	Chain         uint64          `json:"chain_epoch"` // 0: none is open
	Logs          uint64          `json:"logs"`
	Scrub         *scrubStatus    `json:"scrub,omitempty"`
	GC            *gcProblems     `json:"gc,omitempty"`
	Journal       *journalStatus  `json:"journal,omitempty"`
	Keys          *keysStatus     `json:"keys,omitempty"`
	Backup        *backupStatus   `json:"last_backup,omitempty"`
	BackupTargets []*backupStatus `json:"backup_targets,omitempty"`
	LogsAhead     []logAheadJSON  `json:"logs_ahead,omitempty"`
	Totals        statusTotals    `json:"since_start"`
	Rates         nodestats.Rates `json:"now"`
	FullLink      *fullLink       `json:"full_link,omitempty"`
	Cost          *requestCost    `json:"cost,omitempty"`
	AverageCost   *requestCost    `json:"average_cost,omitempty"`

	RetentionPaused uint64 `json:"retention_paused_logs,omitempty"`
	CutFailure      string `json:"cut_failure,omitempty"`
	CreateFailure   string `json:"create_failure,omitempty"`

	MemoryShortage string `json:"memory_shortage,omitempty"`

	LogsUsedRatio float64 `json:"logs_used_ratio,omitempty"` // of the memory for logs at the smallest node

	SickNodes []*notice.SickNode `json:"sick_nodes,omitempty"` // of the whole cluster

	TrashWindowS *float64 `json:"trash_window_seconds,omitempty"` // 0: the trash is off
}

type listenerJSON struct {
	Name string `json:"name"`
	Addr string `json:"addr"`
	// Of a Kafka listener.
	Advertised string `json:"advertised_addr,omitempty"`
	Problem    string `json:"problem,omitempty"`
}

// statusTotals are a node's counters since its start.
type statusTotals struct {
	Entries    uint64 `json:"appended_entries"`
	Batches    uint64 `json:"appended_batches"`
	Bytes      uint64 `json:"appended_bytes"`
	ReadBytes  uint64 `json:"read_bytes"`
	Creates    uint64 `json:"creates"`
	CreatedB   uint64 `json:"created_bytes"`
	CacheHits  uint64 `json:"cache_hits"`
	CacheMiss  uint64 `json:"cache_misses"`
	CacheBytes uint64 `json:"cache_bytes"` // now
	RSSPeak    uint64 `json:"rss_peak_bytes"`
	CPUMicros  uint64 `json:"cpu_us"`
}

// NewCommand returns wpd status.
func NewCommand() *cobra.Command {
	var prices []string
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show a summary of a node",
		Long: `Show a node's identity, state, storage locations and current activity. Rates are
measured over half a second. The cost is that of this node's requests to the bucket and
to its journal buckets for a month, at list prices and the rate of the last minutes. In JSON
that is average_cost, and cost is that of the half second. wpd du has the whole cluster's
with storage, but without journal buckets.
While the node's link to the bucket is the limit, the command says so, with its rate.

The command also lists the objects that the node's scrub found damaged, missing or not
written by wpd, each with the entries lost with it. It says why the node's last cycle
of garbage collection or its last checkpoint failed, if one did, and why a cut keeps failing.
During an outage of the bucket it gives the cause, and how long the outage has lasted.
It also names the cluster's sick nodes, and gives the age of its last good backup to each target.`,
		Example: `  wpd status
  wpd status --addr 10.0.0.5:7070 -o json | jq .now`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			ctx, a, done, err := connect.Admin(cmd)
			if err != nil {
				return err
			}
			defer func() { err = connect.JoinDone(err, done) }()
			// A sick node may let both questions time out, so they overlap.
			trashWindow := make(chan *float64, 1)
			go func() { trashWindow <- readTrashWindow(ctx, a) }()
			s, err := readStatus(ctx, a, prices...)
			window := <-trashWindow
			if err != nil {
				return err
			}
			s.TrashWindowS = window
			return output.Result(cmd, s, s.print)
		},
	}
	connect.AddServerFlags(cmd)
	notice.AddPricesFlag(cmd, &prices)
	return cmd
}

// readStatus asks a node how it is, and looks on for a while.
func readStatus(ctx context.Context, a nodeAdmin, prices ...string) (*nodeStatus, error) {
	var first, last *adminv1.Stats
	for s, err := range a.WatchStats(ctx, statusRateTime) {
		if err != nil {
			return nil, err
		}
		if first != nil {
			last = s
			break
		}
		first = s
	}
	if last == nil {
		return nil, errors.New("the node ended its answer before it reported its rates")
	}
	s, err := a.Status(ctx)
	if err != nil {
		return nil, err
	}
	n := statusOf(s, nodestats.Between(first, last))
	if err := n.addCosts(s, first, last, prices); err != nil {
		return nil, err
	}
	n.FullLink = fullLinkOf(last)
	n.GC = readGCProblems(ctx, a, n.Node)
	return n, nil
}

func statusOf(s *adminv1.GetStatusResponse, r nodestats.Rates) *nodeStatus {
	n := &nodeStatus{
		Node: s.GetNodeId(), Identity: s.GetIdentity(), State: nodestats.State(s), Failure: s.GetFailure(), Refusal: s.GetRefusal(), Cluster: s.GetClusterId(),
		Version: s.GetVersion(), Commit: s.GetCommit(),
		Started: time.UnixMicro(s.GetStartedMicros()).UTC(), UptimeS: output.Round(float64(s.GetNowMicros()-s.GetStartedMicros()) / 1e6),
		Bucket: s.GetBucket(), DataDir: s.GetDataDir(), Listeners: []listenerJSON{}, Boot: s.GetBoot(), Incarnation: s.GetIncarnation(),
		RaftIndex: s.GetRaftIndex(), Chain: s.GetChainEpoch(), Logs: s.GetLogs(), Scrub: scrubOf(s.GetScrub(), s.GetNowMicros()), Rates: r,
		Journal: journalOf(s.GetJournals()), Keys: keysOf(s.GetKeys()), RetentionPaused: s.GetRetentionPausedLogs(),
		CutFailure: s.GetCutFailure(), CreateFailure: s.GetCreateFailure(), Outage: outageOf(s.GetOutage(), s.GetNowMicros()),
		ReadOnly: readOnlyOf(s.GetReadOnly(), s.GetNowMicros()), Stateless: nodestats.Stateless(s), Backup: backupOf(s), BackupTargets: backupTargetsOf(s),
	}
	n.MemoryShortage = s.GetMemoryShortage()
	n.LogsUsedRatio = s.GetLogsUsedRatio()
	for _, l := range s.GetListeners() {
		n.Listeners = append(n.Listeners, listenerJSON{l.GetName(), l.GetAddr(), l.GetAdvertisedAddr(), l.GetProblem()})
	}
	for _, l := range s.GetLogsAhead() {
		n.LogsAhead = append(n.LogsAhead, logAheadJSON{l.GetLog(), time.UnixMicro(l.GetTimeMicros()).UTC()})
	}
	for _, x := range s.GetSickNodes() {
		n.SickNodes = append(n.SickNodes, notice.SickNodeOf(x))
	}
	c := s.GetStats()
	n.Totals = statusTotals{
		Entries: c.GetAppendedEntries(), Batches: c.GetAppendedBatches(), Bytes: c.GetAppendedBytes(), ReadBytes: c.GetReadBytes(),
		Creates: c.GetCreates(), CreatedB: c.GetCreatedBytes(), CacheHits: c.GetCacheHits(), CacheMiss: c.GetCacheMisses(),
		CacheBytes: c.GetCacheBytes(), RSSPeak: c.GetRssPeakBytes(), CPUMicros: c.GetCpuMicros(),
	}
	return n
}

func (s *nodeStatus) print(w io.Writer, ink output.Ink) error {
	var b strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%s  %s\n", ink.Dim(fmt.Sprintf("%-9s", name)), fmt.Sprintf(format, args...))
	}
	state := ink.Green(s.State)
	if s.State != "serving" && s.State != "read-only" {
		state = ink.Red(s.State)
	}
	line("node", "%s  %s  %s", ink.Bold(s.Node), state, ink.Dim(s.Identity))
	for _, why := range []string{s.Failure, s.Refusal} {
		if why != "" {
			line("", "%s", ink.Red(why))
		}
	}
	var bucketFailure string
	if s.Outage != nil {
		line("", "%s", ink.Red(s.Outage.text()))
		bucketFailure = s.Outage.Cause
	}
	line("cluster", "%s  %s", s.Cluster, ink.Dim(fmt.Sprintf("boot %d, incarnation %d, raft index %d", s.Boot, s.Incarnation, s.RaftIndex)))
	for _, x := range s.SickNodes {
		line("sick", "%s", ink.Red(x.Text()))
	}
	line("version", "%s  %s", s.Version, ink.Dim(release.CommitText(s.Commit, false)))
	line("up", "%s  %s", uptimeText(s.UptimeS), ink.Dim("since "+s.Started.Local().Format(time.DateTime)))
	for _, l := range s.Listeners {
		kind, name, _ := strings.Cut(l.Name, "/")
		text := strings.TrimSpace(name + " " + l.Addr)
		if l.Advertised != "" && l.Advertised != l.Addr {
			text += "  " + ink.Dim("advertised as "+l.Advertised)
		}
		line(kind, "%s", text)
		if l.Problem != "" {
			line(kind, "%s", ink.Red(l.Problem))
		}
	}
	line("bucket", "%s", s.Bucket)
	for l := range strings.Lines(bucketFailure) {
		line("bucket", "%s", ink.Red("failing: "+strings.TrimSpace(l)))
	}
	if s.DataDir != "" {
		line("data", "%s", s.DataDir)
	} else if s.Stateless {
		line("data", "none: the node is stateless, and keeps its metadata in the bucket")
	}
	chain := "none is open"
	if s.Chain > 0 {
		chain = fmt.Sprintf("epoch %d", s.Chain)
	}
	if s.ReadOnly != nil {
		line("current", "%s", s.ReadOnly.text())
	} else {
		line("chain", "%s", chain)
	}
	for l := range strings.Lines(s.CutFailure) {
		line("cut", "%s", ink.Red("failing: "+strings.TrimSpace(l)))
	}
	line("logs", "%s", output.Count(s.Logs))
	if s.RetentionPaused > 0 {
		line("retention", "%s", ink.Red(notice.RetentionPausedText(s.RetentionPaused)))
	}
	if s.TrashWindowS != nil {
		line("trash", "%s", notice.TrashText(output.Seconds(*s.TrashWindowS)))
	}
	if s.Backup != nil && len(s.BackupTargets) == 0 {
		line("backup", "%s", s.Backup.text(ink))
	}
	for _, b := range s.BackupTargets {
		line("backup", "%s", b.text(ink))
	}
	for _, l := range s.GC.lines(ink) {
		line("gc", "%s", l)
	}
	for _, l := range s.Keys.lines() {
		line("keys", "%s", ink.Red(l))
	}
	for _, l := range aheadLines(s.LogsAhead) {
		line("clock", "%s", ink.Red(l))
	}
	t := s.Totals
	line("appended", "%s, %s in %s and %s", output.Entries(t.Entries), output.Size(int64(t.Bytes)), output.Batches(t.Batches), output.Plural(int(t.Creates), "object"))
	r := s.Rates
	ack := ""
	if r.AckP50 > 0 {
		ack = fmt.Sprintf(", acknowledged in p50 %s  p99 %s", output.Micros(float64(r.AckP50)), output.Micros(float64(r.AckP99)))
	}
	line("now", "%s entries/s, %s MB/s, %s creates/s%s; %s in flight", output.Count(int64(r.EntriesPerS+0.5)), output.Digits(r.MBPerS), output.Digits(r.CreatesPerS), ack, output.Size(int64(r.InFlight)))
	line("", "%s of writers, %s of readers, read %s MB/s", output.Plural(int(r.Appenders), "stream"), output.Plural(int(r.Readers), "stream"), output.Digits(r.ReadMBPerS))
	if s.FullLink != nil {
		line("link", "%s", s.FullLink.text())
	}
	title := "journal"
	for _, l := range s.Journal.lines(ink) {
		line(title, "%s", l)
		title = ""
	}
	if cost := cmp.Or(s.AverageCost, s.Cost); cost != nil {
		line("cost", "%s", cost.text(ink))
		for _, j := range cost.JournalBuckets {
			line("", "%s", j.text(ink))
		}
		if cost.Warning != "" {
			line("", "%s", ink.Red(cost.Warning))
		}
	}
	if s.Scrub != nil {
		name := "scrub"
		for _, l := range s.Scrub.lines(ink) {
			line(name, "%s", l)
			name = ""
		}
	}
	line("uses", "%s %% of a processor, RSS %s (at most %s), cache %s", output.Digits(r.CPU), output.Size(int64(r.RSS)), output.Size(int64(t.RSSPeak)), output.Size(int64(t.CacheBytes)))
	if warning := logbudget.Warning(s.LogsUsedRatio); warning != "" {
		line("limit", "%s", ink.Red(warning))
	}
	if s.MemoryShortage != "" {
		line("memory", "%s", ink.Red("full: "+s.MemoryShortage+". The node takes no new producers, groups or large atomic appends"))
		line("", "%s", ink.Red("if that lasts without load, the metadata and the stored producers and groups have outgrown memory_limit: raise it"))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// uptimeText is a time in days, hours, minutes and seconds, the largest two.
func uptimeText(s float64) string {
	d := output.Seconds(s).Truncate(time.Second)
	days, hours, minutes := d/(24*time.Hour), d/time.Hour%24, d/time.Minute%60
	switch {
	case days > 0:
		return fmt.Sprintf("%dd %dh", days, hours)
	case hours > 0:
		return fmt.Sprintf("%dh %dm", hours, minutes)
	case minutes > 0:
		return fmt.Sprintf("%dm %ds", minutes, d/time.Second%60)
	}
	return fmt.Sprintf("%ds", d/time.Second)
}
