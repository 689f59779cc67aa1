package statuscmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// journalStatus is the part of wpd status about logs with durability journal.
type journalStatus struct {
	Logs             uint64             `json:"logs"`          // that the node acknowledges from journals
	FallbackLogs     uint64             `json:"fallback_logs"` // that it acknowledges from the bucket for now
	FallbackReason   string             `json:"fallback_reason,omitempty"`
	Files            uint64             `json:"files"` // of its own chains and of other nodes'
	FileBytes        uint64             `json:"file_bytes"`
	FsyncMicros      uint64             `json:"fsync_us"`
	NotUploadedBytes uint64             `json:"not_uploaded_bytes"`
	OldestMicros     uint64             `json:"oldest_us"`
	Failing          []string           `json:"failing,omitempty"`
	Slow             []string           `json:"slow,omitempty"`
	Sealing          []sealingChainJSON `json:"sealing,omitempty"`

	Buckets    []journalBucketJSON   `json:"buckets,omitempty"`
	Unsealable []unsealableChainJSON `json:"unsealable,omitempty"`
}

// unsealableChainJSON is an open chain of another node that this one could not seal.
type unsealableChainJSON struct {
	Chain   uint64   `json:"chain_epoch"`
	Node    string   `json:"node"`
	Members []string `json:"members"`
}

// journalBucketJSON is a bucket of the setting journal_buckets.
type journalBucketJSON struct {
	URL      string `json:"url"`
	MemberID string `json:"member_id,omitempty"`
	Usable   bool   `json:"usable"`
	Problem  string `json:"problem,omitempty"`
}

// sealingChainJSON is a journal chain whose logs wait for its seal.
type sealingChainJSON struct {
	Chain   uint64   `json:"chain_epoch"`
	Members []string `json:"members"`
	Problem string   `json:"problem,omitempty"` // only its sealer knows

	InBuckets bool `json:"in_buckets,omitempty"`
}

func journalOf(m *adminv1.Journals) *journalStatus {
	if m == nil {
		return nil
	}
	j := &journalStatus{
		Logs: m.GetLogs(), FallbackLogs: m.GetFallbackLogs(), FallbackReason: m.GetFallbackReason(), Files: m.GetFiles(), FileBytes: m.GetFileBytes(),
		FsyncMicros: m.GetFsyncMicros(), NotUploadedBytes: m.GetNotUploadedBytes(), OldestMicros: m.GetOldestMicros(), Failing: m.GetFailing(),
		Slow: m.GetSlow(),
	}
	for _, c := range m.GetSealing() {
		j.Sealing = append(j.Sealing, sealingChainJSON{c.GetChainEpoch(), c.GetMembers(), c.GetProblem(), c.GetInBuckets()})
	}
	for _, b := range m.GetBuckets() {
		j.Buckets = append(j.Buckets, journalBucketJSON{b.GetUrl(), b.GetMemberId(), b.GetProblem() == "", b.GetProblem()})
	}
	for _, c := range m.GetUnsealable() {
		j.Unsealable = append(j.Unsealable, unsealableChainJSON{c.GetChainEpoch(), c.GetNodeId(), c.GetMembers()})
	}
	return j
}

// lines is empty for a node that has nothing to do with journals.
func (j *journalStatus) lines(ink output.Ink) (lines []string) {
	if j == nil {
		return nil
	}
	if j.Logs > 0 || j.Files > 0 || len(j.Buckets) > 0 {
		pending := "all uploaded"
		if j.NotUploadedBytes > 0 {
			pending = fmt.Sprintf("%s not uploaded, the oldest for %s", output.Size(int64(j.NotUploadedBytes)), output.Micros(float64(j.OldestMicros)))
		}
		text := output.Plural(int(j.Logs), "log") + ", " + pending
		if j.Files > 0 || len(j.Buckets) == 0 {
			text += fmt.Sprintf("; fsync %s, %s in %s", output.Micros(float64(j.FsyncMicros)), output.Size(int64(j.FileBytes)), output.Plural(int(j.Files), "file"))
		}
		lines = append(lines, text)
	}
	for _, b := range j.Buckets {
		state := ink.Green("works")
		if !b.Usable {
			state = ink.Red("cannot be used: " + b.Problem)
		}
		lines = append(lines, b.URL+"  "+state)
	}
	if j.FallbackLogs > 0 {
		lines = append(lines, ink.Red(fmt.Sprintf("%s acknowledged from the bucket instead: %s", output.Plural(int(j.FallbackLogs), "log"), j.FallbackReason)))
	}
	for _, text := range j.Failing {
		lines = append(lines, ink.Red("takes no records: "+text))
	}
	for _, text := range j.Slow {
		lines = append(lines, ink.Red("slower than the bucket: "+text))
	}
	for _, c := range j.Unsealable {
		lines = append(lines, ink.Red(fmt.Sprintf("this node could not seal chain %d if %s failed, because it lacks the journal buckets %s; set journal_buckets alike at all nodes",
			c.Chain, c.Node, strings.Join(c.Members, ", "))))
	}
	for _, c := range j.Sealing {
		lines = append(lines, ink.Red(fmt.Sprintf("chain %d is being sealed from the journals of %s; its logs wait", c.Chain, strings.Join(c.Members, ", "))))
		remedy := "start those nodes"
		if c.InBuckets {
			remedy = "check those buckets"
		}
		// The advice is part of the problem, because only the sealer knows whether the journals are gone.
		lines = append(lines, cmp.Or(c.Problem, "if this lasts, "+remedy+"; wpd status at the node that seals the chain says what is missing"))
	}
	return lines
}
