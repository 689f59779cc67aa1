package warn

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/internal/service/preview"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// namedMax is how many groups and cursors, and how many items of the trash, the text names. JSON has all that the node has sent.
const namedMax = 10

func sentence(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

func (t Target) String() string {
	if t.Topic {
		return "topic " + t.Name
	}
	return "log " + t.Name
}

// count is a number of entries, or of a topic's records.
func (t Target) count(n uint64, atMost bool) string {
	text := output.Entries(n)
	if t.Topic {
		text = output.Records(n)
	}
	if atMost {
		return "up to " + text
	}
	return text
}

func (t Target) noun() string {
	if t.Topic {
		return "records"
	}
	return "entries"
}

// Amount says how much goes, as in "3 entries (114 B)". If the node has not examined the change, it returns
// counted, which is the command's own count and may be empty.
func (p *Preview) Amount(counted string) string {
	switch {
	case p.counted() && p.answer.GetEntries() == 0:
		return p.target.count(0, false)
	case p.counted():
		return fmt.Sprintf("%s (%s)", p.target.count(p.answer.GetEntries(), p.answer.GetAtMost()), output.Size(int64(p.answer.GetBytes())))
	case p.answer.GetUnknown() != "":
		counted = ""
	}
	return cmp.Or(counted, "an unknown number of "+p.target.noun())
}

// Settings says what new settings release. before and after stand in for the node's answer if there is none.
func (p *Preview) Settings(before, after wpd.LogConfig) string {
	t := p.answer.GetTightening()
	if p.answer == nil {
		t = preview.Tightening(before, after)
	}
	var causes []string
	if age := t.GetRetentionAgeMicros(); age > 0 {
		causes = append(causes, "a retention age of "+output.DurationInWords(time.Duration(age)*time.Microsecond))
	}
	if bytes := t.GetRetentionBytes(); bytes > 0 {
		limit := "a size limit of " + logconfig.SizeInWords(bytes)
		if p.target.Topic {
			limit += " for each partition"
		}
		causes = append(causes, limit)
	}
	causes = append(causes, compactionCauses(t)...)
	what := fmt.Sprintf("this releases %s of %s", p.Amount(""), p.target)
	if len(causes) == 0 {
		return what
	}
	if !p.releases() {
		what += " for now"
	}
	return "with " + strings.Join(causes, " and ") + ", " + what
}

func compactionCauses(t *logv1.Tightening) (causes []string) {
	if !t.GetCompaction() {
		return nil
	}
	words := func(micros int64) string { return output.DurationInWords(time.Duration(micros) * time.Microsecond) }
	if lag := t.GetMinLagMicros(); lag > 0 {
		causes = append(causes, "a minimum compaction lag of "+words(lag))
	} else if t.MinLagMicros != nil {
		causes = append(causes, "no minimum compaction lag")
	}
	if t.TombstoneAgeMicros != nil {
		causes = append(causes, "a tombstone age of "+words(t.GetTombstoneAgeMicros()))
	}
	if len(causes) == 0 {
		return []string{"compaction by key"}
	}
	return causes
}

// headline adds to what the change does that it is final, if that is known.
func (p *Preview) headline(what string) string {
	notKept := p.Examined() && !p.Undoable() && !p.answer.GetDiskFull()
	final := p.erases() || notKept
	if final && (p.releases() || p.deletes()) {
		return what + ", for ever"
	}
	return what
}

// details are the lines that follow the headline.
func (p *Preview) details() (lines []string) {
	a := p.answer
	switch {
	case p.failure != nil:
		unknown := fmt.Sprintf("how much goes, who has not read it, and whether it can be undone is unknown: %v", p.failure)
		return append([]string{unknown}, p.Unerased().Lines()...)
	case a.GetUnknown() != "":
		lines = append(lines, "how much goes is unknown: "+a.GetUnknown())
	}
	if a.GetTightening().GetCompaction() && p.releases() {
		lines = append(lines, fmt.Sprintf("compaction removes only %s whose key occurs again, and old tombstones; the figures are upper bounds", p.target.noun()))
	}
	if hold := a.GetTightening().GetHold(); hold != nil {
		lines = append(lines, holdText(hold, a.GetTightening().GetHoldLog()))
	}
	if lsn := a.GetUnerasedBeforeLsn(); lsn != 0 && p.target.Topic {
		lines = append(lines, "the records that the topic shares with the source of its fork have another key or none, and are not erased")
	} else if lsn != 0 {
		lines = append(lines, fmt.Sprintf("the entries before LSN %d are shared with the source of a fork, have another key or none, and are not erased", lsn))
	}
	return slices.Concat(lines, p.Unerased().Lines(), p.unreadLines(), p.subscriptionLines(), p.trashLines())
}

// trashLines say what the trash would lose.
func (p *Preview) trashLines() (lines []string) {
	a := p.answer
	named := a.GetPurged()[:min(len(a.GetPurged()), namedMax)]
	for _, item := range named {
		why := "this token's share of the trash is full"
		if item.GetNeedsKey() {
			why = "it needs the key"
		}
		lines = append(lines, fmt.Sprintf("the trash loses item %d of %s for ever: %s", item.GetId(), item.GetName(), why))
	}
	if more := len(a.GetPurged()) - len(named) + int(a.GetMorePurged()); more > 0 {
		lines = append(lines, "further items that the trash loses for ever: "+output.Count(more))
	}
	if a.GetDiskFull() && (p.releases() || p.deletes()) {
		lines = append(lines, "do not count on an undo: the bucket's disk is full or nearly so, and the trash may lose this within seconds")
	}
	return lines
}

func holdText(hold *logv1.Hold, log string) string {
	holder := "hold " + hold.GetName()
	switch {
	case hold.GetName() == api.SnapshotHold:
		holder = "the newest snapshot"
	case strings.HasPrefix(hold.GetName(), cursors.HoldPrefix):
		holder = "a cursor"
	}
	return fmt.Sprintf("%s keeps log %s from LSN %d on; more may go once it no longer does", holder, log, hold.GetFromLsn())
}

func (p *Preview) unreadLines() (lines []string) {
	a := p.answer
	named := a.GetUnread()[:min(len(a.GetUnread()), namedMax)]
	for _, u := range named {
		kind, name := consumerOf(u)
		if u.Entries == nil {
			lines = append(lines, fmt.Sprintf("%s %q may not have read the %s that would go", kind, name, p.target.noun()))
		} else {
			lines = append(lines, fmt.Sprintf("%s %q has not read %s that would go", kind, name, p.target.count(u.GetEntries(), u.GetAtMost())))
		}
	}
	if more := len(a.GetUnread()) - len(named) + int(a.GetMoreUnread()); more > 0 {
		lines = append(lines, "further groups and cursors that are behind: "+output.Count(more))
	}
	if hidden := a.GetHiddenGroups() + a.GetHiddenCursors(); hidden > 0 {
		lines = append(lines, "groups and cursors that are behind, and that this token may not see: "+output.Count(int(hidden)))
	}
	if why := a.GetUnreadUnknown(); why != "" {
		lines = append(lines, "whether further groups or cursors are behind is unknown: "+why)
	}
	return lines
}

func consumerOf(u *logv1.UnreadBy) (kind, name string) {
	if cursor, ok := u.GetConsumer().(*logv1.UnreadBy_Cursor); ok {
		return "cursor", cursor.Cursor
	}
	return "group", u.GetGroup()
}

// undoOffer is the line that says beforehand how long the change can be undone; none if it cannot.
func (p *Preview) undoOffer() []string {
	if p.undoWindow() == 0 || !p.releases() && !p.deletes() {
		return nil
	}
	return []string{"this can be undone only " + p.undoText()}
}

// spaceLines has one line if the trash gets an item of a log that lives on, even if no entry goes now.
func (p *Preview) spaceLines() []string {
	if !p.Undoable() || p.deletes() {
		return nil
	}
	return []string{notice.SpaceKept(p.target.Name, "for "+output.DurationInWords(p.undoWindow()))}
}

func (p *Preview) undoText() string {
	var flags []string
	if !p.deletes() { // the name stays in use
		flags = []string{"--as", "NEW"}
	}
	command := lookup.RestoreCommand(p.target.Name, flags...)
	return fmt.Sprintf("within %s, with: %s", output.DurationInWords(p.undoWindow()), command)
}
