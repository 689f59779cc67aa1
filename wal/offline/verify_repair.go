package offline

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

// Repair says what ends a problem. Scripts may rely on the values.
type Repair string

// The repairs. A problem has none if no command of wpd ends it.
const (
	RepairCopy       Repair = "copy"       // copy an intact object from Problem.CopyFrom
	RepairCheckpoint Repair = "checkpoint" // wpd gc run
	RepairRecover    Repair = "recover"    // wpd cluster recover
	RepairAccept     Repair = "accept"     // no intact copy is known: wpd cluster accept-loss
	RepairRecheck    Repair = "recheck"    // the bucket is a backup copy: wpd backup --recheck
)

// Location is an object in a bucket.
type Location struct {
	Bucket string `json:"bucket"` // a URL without secrets. That of the verified bucket is Report.Bucket.
	Key    string `json:"key"`
}

// Copy is an intact object, and the damaged or missing one that it replaces.
type Copy struct {
	From Location `json:"from"`
	To   Location `json:"to"`
}

// Step is what to do next about the problems of a report. The next verification gives the step after it.
type Step struct {
	Repair Repair `json:"repair,omitempty"` // empty for a step that only prepares one
	Text   string `json:"text"`
	// Args are those of the wpd command to run, without the flags that name the cluster or confirm, such as
	// --addr, --bucket, --data-dir, --stateless and --yes. A step has Args or Copies, or neither if no command helps.
	Args   []string `json:"args,omitempty"`
	Copies []Copy   `json:"copies,omitempty"`
	// Before has the Args of commands that save entries which the step gives up. They end no problem.
	Before [][]string `json:"before,omitempty"`
	// EarlierVersions are up to 1,000 lost objects, or prefixes of them, that the store may still have if the bucket has
	// versioning or soft delete. Restore those first: the step may then be unnecessary.
	EarlierVersions []Location `json:"earlier_versions,omitempty"`
}

// Backup is a backup of the cluster, which may have what the bucket has lost.
type Backup struct {
	URL      string    `json:"url"`           // without secrets
	Time     time.Time `json:"time,omitzero"` // of its last good run, if the metadata record one
	Searched bool      `json:"searched"`
	// Skipped means that the operator has named other backups, so that no step waits for a search of this one.
	Skipped bool   `json:"skipped,omitempty"`
	Error   string `json:"error,omitempty"` // why it could not be searched
	// Restores are the Args of commands that read its entries of lost cleaned parts, if no recovery takes those.
	Restores [][]string `json:"restores,omitempty"`
}

// chainOf returns the chain that a key or prefix belongs to, or 0.
func chainOf(key string) fragment.Epoch {
	dir, rest, _ := strings.Cut(key, "/")
	epoch, _, _ := strings.Cut(rest, "/")
	e, err := fragment.ParseEpoch(epoch)
	if err != nil || dir != "chains" && dir != "index" && dir != "packs" {
		return 0
	}
	return e
}

// holdsEntries reports whether a key is that of a fragment or a pack. A seal has such a key too.
func holdsEntries(key string) bool {
	if _, n, err := fragment.ParseChainKey(key); err == nil {
		return n > 0
	}
	_, id, err := fragment.ParsePackKey(key)
	return err == nil && id.N > 0
}

// unreadable reports whether the object of a problem is missing or damaged. For other kinds, its bytes may be
// those that were written.
func (k Kind) unreadable() bool { return k == KindMissing || k == KindCorrupt || k == KindMisplaced }

// classified adds the chain and the repair that follow from a problem's key and kind, unless it has them.
func (p Problem) classified() Problem {
	if p.Chain == 0 {
		p.Chain = chainOf(p.Object)
	}
	if p.Repair != "" || p.Kind == KindNewer || p.Kind == KindKey {
		return p
	}
	switch {
	case strings.HasPrefix(p.Object, checkpoint.Prefix), strings.HasPrefix(p.Object, checkpoint.InterimPrefix):
		p.Repair = RepairCheckpoint
	case p.Kind.unreadable() && !holdsEntries(p.Object):
		p.Repair = RepairRecover
	case p.Chain != 0:
		p.Repair = RepairAccept
	}
	return p
}

// fromTwin makes the other copy of an index or part the repair of a problem.
func (p *Problem) fromTwin(keys [2]string) {
	p.Repair = RepairCopy
	p.CopyFrom = Location{Key: keys[0]}
	if p.Object == keys[0] {
		p.CopyFrom.Key = keys[1]
	}
}

// advise completes the repairs with what is known only of the whole bucket, and chooses the next step.
func (v *verifier) advise() {
	r := v.r
	isCopy := v.Bucket.run != nil || v.lostBackupRecords()
	isRunning := v.opts.Metadata != nil
	for i := range r.Problems {
		switch p := &r.Problems[i]; {
		case p.Kind == KindNewer || p.Kind == KindKey:
		case isCopy:
			p.Repair = RepairRecheck
		case isRunning && strings.HasPrefix(p.Object, metalog.Prefix):
			p.Repair = RepairCheckpoint
		}
		if p := &r.Problems[i]; p.CopyFrom.Key != "" {
			p.CopyFrom.Bucket = r.Bucket
		}
	}
	r.Live = isRunning
	r.Plan()
}

// Plan sets Next from the repairs of the problems. Verify calls it, so call it only after a change of the report.
// No copy is given up early: copies come first, then a recovery, and an acceptance only when all backups were searched.
func (r *Report) Plan() {
	r.Next = nil
	if r.OK() {
		return
	}
	// A node that does not run may be unable to start, and a recovery writes a checkpoint too. One that runs
	// may have metadata that a recovery would lose.
	steps := []func() *Step{r.recheckStep, r.copyStep, r.recoverStep, r.checkpointStep, r.acceptStep, r.otherStep}
	if r.Live {
		steps = []func() *Step{r.recheckStep, r.copyStep, r.checkpointStep, r.recoverStep, r.acceptStep, r.otherStep}
	}
	for _, step := range steps {
		if r.Next = step(); r.Next != nil {
			return
		}
	}
}

// needing returns the problems that a repair ends.
func (r *Report) needing(repair Repair) []Problem {
	return slices.DeleteFunc(slices.Clone(r.Problems), func(p Problem) bool { return p.Repair != repair })
}

func (r *Report) recheckStep() *Step {
	if len(r.needing(RepairRecheck)) == 0 {
		return nil
	}
	return &Step{
		Repair: RepairRecheck, Args: []string{"backup", "--to", r.Bucket, "--recheck"},
		Text: "This is a backup copy. Mend it from the cluster's bucket. If the cluster has the same loss, verify and repair the cluster first. " +
			"A cluster that was recovered since the last run refuses this copy: back it up to a new target instead. " +
			"If the cluster is gone, wpd cluster recover --from COPY --bucket NEW takes all that this copy has left.",
	}
}

func (r *Report) copyStep() *Step {
	copies := slices.Clone(r.fromBackups)
	for _, p := range r.needing(RepairCopy) {
		if p.CopyFrom.Bucket == r.Bucket { // its twin
			copies = append(copies, Copy{From: p.CopyFrom, To: Location{r.Bucket, p.Object}})
		}
	}
	slices.SortStableFunc(copies, func(a, b Copy) int { return cmp.Compare(a.To.Key, b.To.Key) })
	copies = slices.CompactFunc(copies, func(a, b Copy) bool { return a.To == b.To })
	if len(copies) == 0 {
		return nil
	}
	return &Step{Repair: RepairCopy, Copies: copies, Text: "Put the intact copies in place. The cluster can keep running."}
}

func (r *Report) checkpointStep() *Step {
	if len(r.needing(RepairCheckpoint)) == 0 {
		return nil
	}
	return &Step{
		Repair: RepairCheckpoint, Args: []string{"gc", "run"},
		Text: "Let the cluster write a new checkpoint. If no node can start, run wpd cluster recover instead." + r.metadataAdvice(),
	}
}

// waitsForJournals ends the Detail of a missing seal that a node may still write.
const waitsForJournals = "; the chain may be waiting for its journals, with acknowledged entries that the bucket lacks"

func (r *Report) recoverStep() *Step {
	if len(r.needing(RepairRecover)) == 0 {
		return nil
	}
	step := &Step{
		Repair: RepairRecover, Args: []string{"cluster", "recover"},
		Text: "Stop all nodes, and rebuild what is lost from the other objects. Give the bucket, and a node's --data-dir or --stateless. --dry-run shows the result first.",
	}
	if slices.ContainsFunc(r.Problems, func(p Problem) bool { return strings.HasSuffix(p.Detail, waitsForJournals) }) {
		step.Text = "If wpd status names a chain that waits for its journals, bring those back: a node then seals it, and nothing is lost. Otherwise: " +
			step.Text + " Give the journals too, with --journal-buckets or --journal-dir."
	}
	step.Text += r.metadataAdvice()
	from := r.base.backup // it comes first: a later recovery can take entries from another backup, but no names
	if i := slices.IndexFunc(r.Intact, func(x Intact) bool { return x.In.Bucket != r.Bucket }); i >= 0 && from == "" {
		from = r.Intact[i].In.Bucket
	}
	if from != "" {
		step.Args = append(step.Args, "--from", from)
		step.Text += " The recovery takes only what is lost from the backup, and keeps everything newer."
	} else if r.awaitsSearch() {
		step.Text += " A copy from a backup that was not searched could spare you that: wpd verify --backup URL searches it."
	}
	return r.afterEarlierVersions(step, r.needing(RepairRecover))
}

// awaitsSearch reports whether a backup may have what is lost.
func (r *Report) awaitsSearch() bool {
	return slices.ContainsFunc(r.Backups, func(b Backup) bool { return !b.Searched && !b.Skipped })
}

func (r *Report) acceptStep() *Step {
	problems := r.needing(RepairAccept)
	if len(problems) == 0 {
		return nil
	}
	return r.afterEarlierVersions(r.stepToAcceptance(problems), problems)
}

// stepToAcceptance returns the acceptance of some problems, or the step that it waits for.
func (r *Report) stepToAcceptance(problems []Problem) *Step {
	if r.awaitsSearch() {
		args := []string{"verify"}
		for _, b := range r.Backups {
			args = append(args, "--backup", b.URL)
		}
		return &Step{Args: args, Text: "A backup that was not searched may have what is lost. Search it before you accept any loss. If it is gone, wpd backup forget removes it from the list."}
	}
	text, restores := r.beforeAcceptance(problems)
	// Chains are checked in order, so the list has all problems of the first, unless they alone fill it.
	chain := problems[0].Chain
	for _, p := range problems {
		chain = min(chain, p.Chain)
	}
	text += " If you have another backup, search it with wpd verify --backup URL. Otherwise accept the loss, on the running cluster."
	if uint64(len(r.Problems)) < r.ProblemsTotal {
		text += " Copies were searched only for the problems that are listed: --bucket with a higher --keep searches for all."
	}
	return &Step{Repair: RepairAccept, Before: restores, Args: []string{"cluster", "accept-loss", strconv.FormatUint(uint64(chain), 10)}, Text: text}
}

// beforeAcceptance says what an operator can do about some problems without giving anything up.
func (r *Report) beforeAcceptance(problems []Problem) (text string, restores [][]string) {
	var urls []string
	for _, b := range r.Backups {
		if len(b.Restores) > 0 {
			urls = append(urls, b.URL)
			restores = append(restores, b.Restores...)
		}
	}
	switch {
	case len(urls) > 0:
		return "Entries of a lost cleaned part are in the backup " + strings.Join(urls, " and in ") +
			", and no recovery can put them back. First restore them as a new log, because backups delete them after an acceptance.", restores
	case !slices.ContainsFunc(problems, func(p Problem) bool { return !strings.Contains(p.Detail, noEntryLost) }):
		// A collection does not always drop them, so it cannot be the step.
		return "No entry is lost with these objects. Try wpd gc run first, which may drop them.", nil
	}
	return "No intact copy is known.", nil
}

// noEntryLost is in the detail of a problem whose object has no entry that a log needs.
const noEntryLost = "no entry is lost"

// otherStep is for the problems that have no repair.
func (r *Report) otherStep() *Step {
	switch {
	case r.Damaged():
		return &Step{Text: "No command repairs this. wpd inspect shows what is left of an object. Keep the bucket as it is, and report the problem."}
	case r.KeysTotal > 0:
		return &Step{Text: "Restore the missing keys from a copy of the key store, with wpd key backup. wpd key status checks the cluster's own."}
	}
	return &Step{Text: "Verify the bucket with a newer wpd."}
}
