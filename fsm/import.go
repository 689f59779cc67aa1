package fsm

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

// An importing log is appended to at given LSNs, by one importer, until it is promoted. Importers have
// generations of their own, so a promoted log is like one that never had an exclusive writer.

// importSourceBytesMax bounds the text that names a source; see limits.go for what it takes to change it.
const importSourceBytesMax = 512

// NewCreateImport creates a log as importing, or all partitions of a topic if create's configuration counts any.
// first has the first LSN of each. Unless hold is empty, each gets a hold of that name at its first LSN.
// cleaned is empty, or has the cleaned part of each. Result.Log is the log, or partition 0. Refused as NewCreateLog is.
func NewCreateImport(create *fsmpb.CreateLog, source string, first []fragment.LSN, hold string, cleaned ...fragment.CleanedPart) *fsmpb.Command {
	c := &fsmpb.CreateImport{Create: create, Source: source, Hold: hold}
	for _, lsn := range first {
		c.First = append(c.First, uint64(lsn))
	}
	for _, p := range cleaned {
		c.Cleaned = append(c.Cleaned, cleanedProto(p))
	}
	return &fsmpb.Command{Command: &fsmpb.Command_CreateImport{CreateImport: c}}
}

// NewOpenImport replaces the importer previous by a higher one, for the owner of the log, which is attached
// under a to an open chain. Result.Log is the log. Refused with *StaleError, *ChainStateError, *NotFoundError,
// *InvalidError.
func NewOpenImport(id fragment.LogID, a fragment.Attachment, previous, importer uint64) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_OpenImport{OpenImport: &fsmpb.OpenImport{
		Log: uint64(id), Attachment: uint64(a), Previous: previous, Importer: importer,
	}}}
}

// NewPromoteImport ends the import of a log, and of all other partitions of its topic. Doing it again is no change.
// Result.Log is the log. Refused with *NotFoundError, *InvalidError.
func NewPromoteImport(id fragment.LogID) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_PromoteImport{PromoteImport: &fsmpb.PromoteImport{Log: uint64(id)}}}
}

// Origin returns the LSN at which the log's own entries began: 1, its fork point, or the first LSN of its import.
func (l *Log) Origin() fragment.LSN {
	if l.Import == nil {
		return l.Fork.Start()
	}
	return max(l.Fork.Start(), l.Import.First)
}

// CleanedPart returns what compaction by key has passed, in this log or in the source of its import. It reaches beyond
// the tail of an import that has not got that far.
func (l *Log) CleanedPart() fragment.CleanedPart { return l.Import.CleanedWith(l.Base, l.Start()) }

// Journaled reports whether the log belongs on a journal chain. An importing log does not: the metadata must not
// call an import complete while some of its entries are only in journals.
func (l *Log) Journaled() bool { return l.Config.Journal && !l.Import.Active() }

// RefuseImporting returns why an importing log takes no ordinary append, and nil for any other log.
func (l *Log) RefuseImporting() error {
	if !l.Import.Active() {
		return nil
	}
	topic, _ := SplitPartition(l.Name)
	return &InvalidError{Field: "log", Reason: fmt.Sprintf(
		"%q is being imported from %q, and takes no other appends: run that import to its end, or keep what has arrived with wpd log promote %s",
		l.Name, l.Import.Source, topic)}
}

// forkedImport returns the Import of a fork of l at an LSN. The fork is an ordinary log, but shares sparse batches.
func (l *Log) forkedImport(at fragment.LSN) *fragment.Import {
	if l.Import == nil {
		return nil
	}
	return &fragment.Import{First: l.Import.First, Promoted: true, Cleaned: l.Import.Cleaned.Before(at)}
}

// addedImport returns the Import of a partition that is added to a topic, which imports if the topic does.
func (s *State) addedImport(topic string) *fragment.Import {
	first, ok := s.Partition(topic, 0)
	if !ok || !first.Import.Active() {
		return nil
	}
	return &fragment.Import{Source: first.Import.Source, First: 1}
}

// planImport returns the logs that the command creates.
func (s *State) planImport(c *fsmpb.CreateImport) ([]*Log, error) {
	logs, err := s.planImportedLogs(c.GetCreate())
	switch {
	case err != nil:
		return nil, err
	case c.GetSource() == "":
		return nil, &InvalidError{Field: "source", Reason: "is empty"}
	case len(c.GetFirst()) != len(logs):
		return nil, &InvalidError{Field: "first LSNs", Reason: fmt.Sprintf("there are %d for %d logs", len(c.GetFirst()), len(logs))}
	case len(c.GetCleaned()) != 0 && len(c.GetCleaned()) != len(logs):
		return nil, &InvalidError{Field: "cleaned parts", Reason: fmt.Sprintf("there are %d for %d logs", len(c.GetCleaned()), len(logs))}
	}
	for p, l := range logs {
		l.First = fragment.LSN(c.GetFirst()[p])
		l.Import = &fragment.Import{Source: c.GetSource(), First: l.First}
		if len(c.GetCleaned()) != 0 {
			l.Import.Cleaned = cleanedOf(c.GetCleaned()[p])
		}
		if c.GetHold() != "" {
			l.Holds = []api.Hold{{Name: c.GetHold(), From: l.First}}
		}
		if err := cmp.Or(checkImport(l.Import), l.checkHolds()); err != nil {
			return nil, err
		}
	}
	return logs, nil
}

func (s *State) planImportedLogs(c *fsmpb.CreateLog) ([]*Log, error) {
	if err := checkNewName(s, c.GetName()); err != nil {
		return nil, err
	}
	if l, ok := s.Partition(c.GetName(), 0); ok {
		return nil, &ExistsError{Name: l.Name, ID: l.ID, Created: l.Created}
	}
	if c.GetConfig().GetTopic().GetPartitions() > 0 {
		return s.planNewTopic(c)
	}
	config, err := s.checkNewLog(c)
	if err != nil {
		return nil, err
	}
	return []*Log{{
		ID: s.highestLog + 1, Name: c.GetName(), Config: config, ConfigVersion: 1,
		Created: fragment.Micros(c.GetCreatedMicros()), Creator: c.GetCreator(),
	}}, nil
}

func (s *State) openImport(c *fsmpb.OpenImport) (Result, error) {
	old, _, err := s.owned(c.GetLog(), c.GetAttachment())
	switch {
	case err != nil:
		return Result{}, err
	case !old.Import.Active():
		return Result{}, &InvalidError{Field: "log", Reason: fmt.Sprintf("%q is not importing", old.Name)}
	case c.GetPrevious() != old.Importer:
		return Result{}, &StaleError{What: "importer", Of: old.of(), Have: old.Importer, Want: c.GetPrevious()}
	case c.GetImporter() <= old.Importer:
		return Result{}, &InvalidError{Field: "importer", Reason: fmt.Sprintf("%d is not above %d", c.GetImporter(), old.Importer)}
	}
	next := *old
	next.Importer = c.GetImporter()
	s.putLog(&next)
	return Result{Log: &next}, nil
}

func (s *State) promoteImport(c *fsmpb.PromoteImport) (Result, error) {
	l, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	if l.Import == nil {
		return Result{}, &InvalidError{Field: "log", Reason: fmt.Sprintf("%q was not created by an import, so there is nothing to promote", l.Name)}
	}
	topic, _ := SplitPartition(l.Name)
	for p := range l.Partitions() {
		old, ok := s.Partition(topic, p)
		if !ok || !old.Import.Active() {
			continue
		}
		next := *old
		next.Import = new(*old.Import)
		next.Import.Promoted = true
		next.Importer = 0
		next.ConfigVersion++ // nodes keep what they derive from a log by its version
		s.putLog(&next)
	}
	l, _ = s.Log(l.ID)
	return Result{Log: l}, nil
}

func checkImport(i *fragment.Import) error {
	if i.First == 0 || i.First > lsnMax {
		return &InvalidError{Field: "first LSN", Reason: fmt.Sprintf("%d is outside of [1, %d]", i.First, uint64(lsnMax))}
	}
	if !i.Cleaned.Valid() {
		return &InvalidError{Field: "cleaned part", Reason: fmt.Sprintf("it ends at LSN %d, and its last dropped tombstone is at LSN %d", i.Cleaned.To, i.Cleaned.Dropped)}
	}
	return checkText("source", i.Source, importSourceBytesMax, ' ')
}

func (l *Log) checkImport() error {
	if l.Importer != 0 && !l.Import.Active() {
		return errors.New("it has an importer, and is not importing")
	}
	if l.Import == nil {
		return nil
	}
	return checkImport(l.Import)
}

func sameImport(a, b *fragment.Import) bool { return a == b || a != nil && b != nil && *a == *b }

func importProto(i *fragment.Import) *fsmpb.Import {
	if i == nil {
		return nil
	}
	p := &fsmpb.Import{Source: i.Source, First: uint64(i.First), Promoted: i.Promoted}
	if i.Cleaned.To != 0 {
		p.Cleaned = cleanedProto(i.Cleaned)
	}
	return p
}

func importOf(p *fsmpb.Import) *fragment.Import {
	if p == nil {
		return nil
	}
	return &fragment.Import{Source: p.GetSource(), First: fragment.LSN(p.GetFirst()), Promoted: p.GetPromoted(), Cleaned: cleanedOf(p.GetCleaned())}
}

func cleanedProto(p fragment.CleanedPart) *fsmpb.CleanedPart {
	return &fsmpb.CleanedPart{To: uint64(p.To), Dropped: uint64(p.Dropped), Entries: p.Entries, AppendedMicros: int64(p.Appended), TimeMicros: int64(p.Time)}
}

func cleanedOf(p *fsmpb.CleanedPart) fragment.CleanedPart {
	return fragment.CleanedPart{
		To: fragment.LSN(p.GetTo()), Dropped: fragment.LSN(p.GetDropped()), Entries: p.GetEntries(),
		Appended: fragment.Micros(p.GetAppendedMicros()), Time: fragment.Micros(p.GetTimeMicros()),
	}
}
