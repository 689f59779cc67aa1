package offline

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
)

// Kind classifies a problem in one word. Scripts may rely on the values.
type Kind string

// The kinds of problems.
const (
	KindMissing   Kind = "missing"   // an object that must be there is not
	KindCorrupt   Kind = "corrupt"   // bytes are damaged
	KindMisplaced Kind = "misplaced" // an object is stored under another's key
	KindGap       Kind = "gap"       // the store lost a fragment; a sealer found it and put a gap there
	KindHole      Kind = "hole"      // entries are nowhere, though no object is missing
	KindDouble    Kind = "double"    // entries are stored twice
	KindOrder     Kind = "order"     // a producer's sequence, or the times of appends, are out of order
	KindMismatch  Kind = "mismatch"  // two things that must agree do not
	KindNewer     Kind = "newer"     // of a format that this program does not know: not checked
	KindKey       Kind = "key"       // the key store lacks a key that a log needs
)

// The kinds of notes.
const (
	NoteForeign   Kind = "foreign"   // a key that is not wpd's
	NoteOrphan    Kind = "orphan"    // after the seal of its chain: never acknowledged, not read
	NotePending   Kind = "pending"   // after the first hole of an unsealed chain: never acknowledged
	NoteOpen      Kind = "open"      // a chain that is not sealed: in use, or its writer died
	NoteEncrypted Kind = "encrypted" // batches whose entries were not checked, for lack of their key
	NoteErased    Kind = "erased"    // a log whose key was destroyed on purpose
	NoteHistory   Kind = "history"   // a lost or damaged record of a boot, or of an earlier incarnation
	NoteUnneeded  Kind = "unneeded"  // a lost or damaged object whose entries are all trimmed, deleted or replaced
	NoteAccepted  Kind = "accepted"  // a loss that an operator has accepted
)

// Problem is one thing that Verify found: what, where, and which entries.
type Problem struct {
	Kind    Kind           `json:"kind"`
	Object  string         `json:"object"`            // its key; a prefix where no key is known
	Objects uint64         `json:"objects,omitempty"` // the number of consecutive objects, if more than one
	Log     fragment.LogID `json:"log,omitempty"`     // 0: of no single log
	Name    string         `json:"name,omitempty"`    // of the log
	From    fragment.LSN   `json:"from,omitempty"`    // the entries [From, To) of the log; 0: none
	To      fragment.LSN   `json:"to,omitempty"`
	Detail  string         `json:"detail"`

	Chain fragment.Epoch `json:"chain,omitempty"` // 0: of no chain
	// The chain has the lost entries from the log StoredBy, under Attachment. For a fork or a cleaned part, that is another
	// log than Log. Both are 0 if the problem loses no entries.
	Attachment fragment.Attachment `json:"attachment,omitempty"`
	StoredBy   fragment.LogID      `json:"stored_by,omitempty"`
	// [PiecesFrom, PiecesTo) is what the chain stores in place of [From, To) if the loss is in a log's cleaned part.
	PiecesFrom fragment.LSN `json:"pieces_from,omitempty"`
	PiecesTo   fragment.LSN `json:"pieces_to,omitempty"`

	Repair   Repair   `json:"repair,omitempty"`
	CopyFrom Location `json:"copy_from,omitzero"` // an intact object that can take the place of Object
}

func (p Problem) String() string {
	s := fmt.Sprintf("%-9s  %s", p.Kind, p.Object)
	if p.Objects > 1 {
		s += fmt.Sprintf(" and %d more", p.Objects-1)
	}
	if p.Log != 0 {
		s += fmt.Sprintf("  log %s@%d", p.Name, p.Log)
	}
	if p.From != 0 {
		s += fmt.Sprintf(" [%d, %d)", p.From, p.To)
	}
	return s + ": " + p.Detail
}

// Report is what Verify found.
type Report struct {
	Cluster string `json:"cluster"`
	Bucket  string `json:"bucket,omitempty"` // VerifyOptions.URL
	// Live says that the bucket was checked against the metadata of a running node.
	Live bool `json:"live,omitempty"`
	// Checkpoint is the key of the newest checkpoint that could be read; "" if there is none.
	Checkpoint string `json:"checkpoint,omitempty"`
	Objects    uint64 `json:"objects"`
	Bytes      uint64 `json:"bytes"`
	Chains     uint64 `json:"chains"`
	Sealed     uint64 `json:"sealed"` // chains with a seal
	Logs       uint64 `json:"logs"`
	Batches    uint64 `json:"batches"`
	Entries    uint64 `json:"entries"`
	Lost       uint64 `json:"lost"` // entries; ranges of unknown size are not counted
	// IncompleteLogs counts the logs with Log.MayBeIncomplete. Their entries in journals are neither counted nor checked.
	IncompleteLogs uint64 `json:"incomplete_logs,omitempty"`
	// Runs is how many runs of a backup's history were checked; 0 for any other bucket, and with Options.At.
	Runs uint64 `json:"runs,omitempty"`

	// Problems and Notes hold at most VerifyOptions.Keep items each, sorted by object, log and LSN. The totals count
	// all.
	Problems      []Problem `json:"problems"`
	ProblemsTotal uint64    `json:"problems_total"`
	Notes         []Problem `json:"notes"`
	NotesTotal    uint64    `json:"notes_total"`
	NewerTotal    uint64    `json:"newer_total"` // of the problems, those of KindNewer
	KeysTotal     uint64    `json:"keys_total"`  // and those of KindKey
	// AcceptedTotal counts the notes of NoteAccepted, and AcceptedLost their entries, which are not in Lost.
	AcceptedTotal uint64 `json:"accepted_total"`
	AcceptedLost  uint64 `json:"accepted_lost"`

	// Intact are the entries of the listed problems that other objects still have.
	Intact []Intact `json:"intact,omitempty"`
	// Next is nil if there is no problem.
	Next *Step `json:"next,omitempty"`
	// Backups and the cluster's FeatureLevel are set if a cluster's own bucket is damaged. Next depends on the backups.
	Backups      []Backup `json:"backups,omitempty"`
	FeatureLevel uint64   `json:"feature_level,omitempty"`

	keep        int
	base        recoveryBase
	unlisted    []Problem // beyond keep, the first problem of each repair
	fromBackups []Copy
	unusable    []copies.Holder // of the bucket, with lost entries that no recovery takes
	lostObjects []fsm.LostObjects
	lostEntries []fsm.LostEntries
}

// OK says that nothing is wrong, and that all of it could be checked.
func (r *Report) OK() bool { return r.ProblemsTotal == 0 }

// JSON is the report as one JSON object, without a newline; took is how long
// it took to make.
func (r *Report) JSON(took time.Duration) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(struct {
		OK bool `json:"ok"`
		*Report
		Seconds float64 `json:"seconds"`
	}{r.OK(), r, took.Seconds()})
	return bytes.TrimSpace(b.Bytes()), err
}

// Damaged says that something is lost or damaged, and not only too new to be
// checked, or without its key.
func (r *Report) Damaged() bool { return r.ProblemsTotal > r.NewerTotal+r.KeysTotal }

// findings counts the problems, whether accepted or not.
func (r *Report) findings() uint64 { return r.ProblemsTotal + r.AcceptedTotal }

func (r *Report) problem(p Problem) {
	p = p.classified()
	if p.Objects == 1 {
		p.Objects = 0
	}
	r.ProblemsTotal++
	switch p.Kind {
	case KindNewer:
		r.NewerTotal++
	case KindKey:
		r.KeysTotal++
	}
	if len(r.Problems) < r.keep {
		r.Problems = append(r.Problems, p)
	} else if !hasRepair(r.unlisted, p.Repair) {
		r.unlisted = append(r.unlisted, p)
	}
}

func hasRepair(problems []Problem, repair Repair) bool {
	return slices.ContainsFunc(problems, func(p Problem) bool { return p.Repair == repair })
}

// listEachRepair makes room in a full list for the repairs that it lacks, so that the next step does not depend on
// the length of the list. They take the place of the last losses that could only be accepted.
func (r *Report) listEachRepair() {
	for _, p := range r.unlisted {
		if p.Repair == RepairAccept || hasRepair(r.Problems, p.Repair) {
			continue
		}
		for i, listed := range slices.Backward(r.Problems) {
			if p.Repair != "" && (listed.Repair == RepairAccept || listed.Repair == "") {
				r.Problems[i] = p
				break
			}
		}
	}
	r.unlisted = nil
}

func (r *Report) note(p Problem) {
	if p.Objects == 1 {
		p.Objects = 0
	}
	if r.NotesTotal++; len(r.Notes) < r.keep {
		r.Notes = append(r.Notes, p)
	}
}

func (r *Report) sort() {
	for _, list := range [][]Problem{r.Problems, r.Notes} {
		slices.SortStableFunc(list, func(a, b Problem) int {
			return cmp.Or(cmp.Compare(a.Object, b.Object), cmp.Compare(a.Log, b.Log), cmp.Compare(a.From, b.From))
		})
	}
}

// kindOf classifies the error of reading an object.
func kindOf(err error) Kind {
	switch verdict := checked.VerdictOf(err); {
	case verdict == checked.Misplaced:
		return KindMisplaced
	case errs.Has[*segment.LostError](err), errors.Is(err, errGivenUp):
		return KindGap
	case verdict == checked.Newer:
		return KindNewer
	case verdict == checked.Missing:
		return KindMissing
	}
	return KindCorrupt
}

// reason returns an error's text without the key, which a Problem has anyway.
func reason(err error) string {
	if e, ok := errors.AsType[*fragment.CorruptError](err); ok {
		return fmt.Sprintf("at byte %d: %s", e.Offset, e.Reason)
	}
	if e, ok := errors.AsType[*checked.MisplacedError](err); ok {
		return fmt.Sprintf("the object at this key belongs elsewhere: %s %d of chain %d, cluster %s", e.Kind, e.N, uint64(e.Epoch), e.Cluster)
	}
	if e, ok := errors.AsType[*checked.RecordError](err); ok {
		return e.Reason
	}
	if _, ok := errors.AsType[*segment.LostError](err); ok {
		return "a gap replaces a fragment that the store lost"
	}
	if errors.Is(err, fs.ErrNotExist) {
		return "is not there"
	}
	return err.Error()
}
