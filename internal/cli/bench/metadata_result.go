package bench

import (
	"fmt"
	"io"
	"strings"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// metadataResult is what bench metadata found. Bytes and times are the highest of all nodes,
// unless their comments say otherwise. The figures to compare are at the top level, where --compare finds them.
type metadataResult struct {
	Case        string  `json:"case"`
	Nodes       int     `json:"nodes"`
	Stateless   bool    `json:"stateless,omitempty"`
	MemoryLimit int64   `json:"memory_limit_bytes,omitempty"`
	Logs        int     `json:"logs"`
	Active      int     `json:"active_logs"`
	MakeSeconds float64 `json:"make_seconds"` // until all were made and written to, except the single creations
	MakeRate    float64 `json:"made_per_second"`
	RaftIndex   uint64  `json:"raft_index"` // then

	RSS          int64   `json:"rss_bytes"`           // after the creation
	Heap         int64   `json:"heap_bytes"`          // live, after the creation
	RSSPeak      int64   `json:"rss_peak_bytes"`      // until the end of the idle phase
	RSSRestarted int64   `json:"rss_restarted_bytes"` // of nodes that were restarted, once they were ready
	IdleRSS      int64   `json:"idle_rss_bytes"`
	IdleHeap     int64   `json:"idle_heap_bytes"`
	RSSNodes     []int64 `json:"nodes_rss_bytes"` // of each node, after the creation
	HeapNodes    []int64 `json:"nodes_heap_bytes"`

	AppendP50 float64 `json:"append_p50_ms"` // to the active logs, from when it was due
	AppendP99 float64 `json:"append_p99_ms"`
	AppendMax float64 `json:"append_max_ms"`
	CreateP50 float64 `json:"create_p50_ms"` // of one log with its first entry
	CreateP99 float64 `json:"create_p99_ms"`
	PageP50   float64 `json:"page_p50_ms"`
	PageMax   float64 `json:"page_max_ms"`

	IdleCPU     float64    `json:"idle_cpu_percent"` // of one core
	WhileActive phaseUsage `json:"while_active"`
	WhileIdle   phaseUsage `json:"while_idle"`

	PauseMs      float64   `json:"pause_ms"` // the longest append after a kill; median of the rounds
	PauseMax     float64   `json:"pause_max_ms"`
	PauseRound   []float64 `json:"rounds_pause_ms"`
	RestartMs    float64   `json:"restart_ms"`        // from the start of the process until it was ready; median of the rounds
	RestartMax   float64   `json:"restart_max_ms"`    // of all rounds
	RestartCPU   float64   `json:"restart_cpu_ms"`    // processor time of the process until then; median of the rounds
	RestartRound []float64 `json:"rounds_restart_ms"` // of each

	Snapshot      int64     `json:"snapshot_bytes"`         // of all metadata
	BytesPerLog   float64   `json:"snapshot_bytes_per_log"` // with what the nodes and chains take
	SnapshotMs    float64   `json:"snapshot_ms"`            // median of the rounds
	SnapshotMax   float64   `json:"snapshot_max_ms"`        // of all rounds
	SnapshotRound []float64 `json:"rounds_snapshot_ms"`     // of each

	CheckpointBytes   int64 `json:"checkpoint_bytes"` // in the bucket; 0 if the nodes stopped without one
	CheckpointObjects int   `json:"checkpoint_objects"`
	// CheckpointDollars is what S3 charges for the creates, if each cycle of garbage collection writes a checkpoint.
	CheckpointDollars float64 `json:"checkpoint_dollars_per_month"`

	Rounds int `json:"rounds"`
	verification

	lastRestarted int // the node's number
}

// phaseUsage is what the nodes used during a phase.
type phaseUsage struct {
	Seconds     float64        `json:"seconds"`
	CPU         []float64      `json:"nodes_cpu_percent"` // of one core
	Checkpoints objectsWritten `json:"checkpoints"`
	Indexes     objectsWritten `json:"indexes"`
	Requests    requestCounts  `json:"requests"` // for all objects
}

// objectsWritten counts new objects. Each took one request.
type objectsWritten struct {
	Objects int   `json:"objects"`
	Bytes   int64 `json:"bytes"`
}

func (w objectsWritten) String() string {
	return fmt.Sprintf("%s in %s", output.Size(w.Bytes), output.Plural(w.Objects, "object"))
}

func (u phaseUsage) field(name string) [2]string {
	var cpu []string
	for _, percent := range u.CPU {
		cpu = append(cpu, fmt.Sprintf("%.1f%%", percent))
	}
	return [2]string{name, fmt.Sprintf("CPU %s for %s; checkpoints %s; indexes %s; in all %d creates, %d reads, %d lists", strings.Join(cpu, " "),
		output.Duration(output.Seconds(u.Seconds)), u.Checkpoints, u.Indexes, u.Requests.Create, u.Requests.Read, u.Requests.List)}
}

func (r *metadataResult) creationField() [2]string {
	return [2]string{"metadata", fmt.Sprintf("%s logs on %s, made in %s, %.0f a second", output.Count(r.Logs), output.Plural(r.Nodes, "node"),
		output.Duration(output.Seconds(r.MakeSeconds)), r.MakeRate)}
}

func (r *metadataResult) memoryField() [2]string {
	return [2]string{"memory", fmt.Sprintf("%s a node, live heap %s  (peak %s; restarted %s; idle %s, live heap %s)", output.Size(r.RSS), output.Size(r.Heap),
		output.Size(r.RSSPeak), output.Size(r.RSSRestarted), output.Size(r.IdleRSS), output.Size(r.IdleHeap))}
}

func (r *metadataResult) appendField() [2]string {
	return [2]string{"append", fmt.Sprintf("p50 %s  p99 %s  worst %s  (%s active logs)", msText(r.AppendP50), msText(r.AppendP99), msText(r.AppendMax), output.Count(r.Active))}
}

func (r *metadataResult) singlesField() [2]string {
	return [2]string{"creation with an entry", fmt.Sprintf("p50 %s  p99 %s", msText(r.CreateP50), msText(r.CreateP99))}
}

func (r *metadataResult) pageField() [2]string {
	return [2]string{"page of a listing", fmt.Sprintf("p50 %s  worst %s", msText(r.PageP50), msText(r.PageMax))}
}

func (r *metadataResult) pauseField() [2]string {
	return [2]string{"pause after a kill", fmt.Sprintf("%s  (worst %s of %s)", msText(r.PauseMs), msText(r.PauseMax), output.Plural(r.Rounds, "round"))}
}

func (r *metadataResult) restartField() [2]string {
	return [2]string{"ready after restart", fmt.Sprintf("%s  (worst %s of %s; %s of a processor)", msText(r.RestartMs), msText(r.RestartMax),
		output.Plural(r.Rounds, "round"), msText(r.RestartCPU))}
}

func (r *metadataResult) snapshotField() [2]string {
	return [2]string{"snapshot", fmt.Sprintf("%s in %s  (worst %s; %s bytes a log)", output.Size(r.Snapshot), msText(r.SnapshotMs), msText(r.SnapshotMax), output.Digits(r.BytesPerLog))}
}

func (r *metadataResult) checkpointField() [2]string {
	if r.CheckpointObjects == 0 {
		return [2]string{"checkpoint", "not known: the nodes stopped without writing one"}
	}
	return [2]string{"checkpoint", fmt.Sprintf("%s  (one in each cycle of garbage collection takes %s a month for S3's creates)",
		objectsWritten{r.CheckpointObjects, r.CheckpointBytes}, requestbudget.DollarsText(r.CheckpointDollars))}
}

func (r *metadataResult) print(w io.Writer, ink output.Ink) error {
	return output.Fields(w, ink, [][2]string{
		r.creationField(), r.memoryField(), r.appendField(), r.singlesField(), r.pageField(), r.pauseField(), r.restartField(),
		r.WhileActive.field("while active"), r.WhileIdle.field("while idle"), r.snapshotField(), r.checkpointField(),
		{"verified", r.text(ink)},
	})
}
