package warn

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cursors"
	"github.com/wpd-io/wpd/internal/preview"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// namedMax is how many groups and cursors the text names. JSON has all that the node has sent.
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
		causes = append(causes, "a retention age of "+logconfig.DurationInWords(time.Duration(age)*time.Microsecond))
	}
	if bytes := t.GetRetentionBytes(); bytes > 0 {
		limit := "a size limit of " + logconfig.SizeInWords(bytes)
		if p.target.Topic {
			limit += " for each partition"
		}
		causes = append(causes, limit)
	}
	if t.GetCompaction() {
		causes = append(causes, "compaction by key")
	}
	what := fmt.Sprintf("this releases %s of %s", p.Amount(""), p.target)
	if len(causes) == 0 {
		return what
	}
	if !p.releases() {
		what += " for now"
	}
	return "with " + strings.Join(causes, " and ") + ", " + what
}

// headline adds to what the change does that it is final, if that is known.
func (p *Preview) headline(what string) string {
	examined := p.failure == nil && !p.refused()
	final := p.erases() || p.olderNode() || examined && p.undoWindow() == 0
	if final && (p.releases() || p.deletes()) {
		return what + ", for ever"
	}
	return what
}

// details are the lines that follow the headline.
func (p *Preview) details() (lines []string) {
	a := p.answer
	switch {
	case p.olderNode():
		return []string{"the node runs an earlier release, so how much goes and who has not read it is unknown"}
	case p.failure != nil:
		return []string{fmt.Sprintf("how much goes, who has not read it, and whether it can be undone is unknown: %v", p.failure)}
	case a.GetUnknown() != "":
		lines = append(lines, "how much goes is unknown: "+a.GetUnknown())
	}
	if a.GetTightening().GetCompaction() && p.releases() {
		lines = append(lines, fmt.Sprintf("compaction removes only %s whose key occurs again, and old tombstones; the figures are upper bounds", p.target.noun()))
	}
	if hold := a.GetTightening().GetHold(); hold != nil {
		lines = append(lines, holdText(hold, a.GetTightening().GetHoldLog()))
	}
	return append(lines, p.unreadLines()...)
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

func (p *Preview) undoText() string {
	command := "wpd trash restore " + p.target.Name
	if !p.deletes() { // the name stays in use
		command += " --as NEW"
	}
	return fmt.Sprintf("within %s, with: %s", logconfig.DurationInWords(p.undoWindow()), command)
}
