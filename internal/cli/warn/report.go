package warn

import (
	"fmt"
	"io"
	"slices"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// Report is a preview as -o json prints it.
type Report struct {
	DryRun  bool    `json:"dry_run"`
	Name    string  `json:"name"`
	Entries *uint64 `json:"entries"` // null: unknown
	Bytes   *uint64 `json:"bytes"`
	AtMost  bool    `json:"at_most"`
	Unknown string  `json:"unknown,omitempty"` // why

	Unread        []unreadBy `json:"unread"`
	MoreUnread    uint32     `json:"more_unread"`
	HiddenGroups  uint32     `json:"hidden_groups"`
	HiddenCursors uint32     `json:"hidden_cursors"`
	UnreadUnknown string     `json:"unread_unknown,omitempty"` // why some may be missing

	FirstLSN    uint64  `json:"first_lsn,omitzero"` // after a trim
	Hold        *hold   `json:"hold,omitempty"`     // that keeps new settings from releasing more
	UndoSeconds float64 `json:"undo_seconds"`       // 0: it cannot be undone

	DiskFull          bool         `json:"disk_full,omitzero"` // which is why UndoSeconds is 0
	Purged            []purgedItem `json:"purged"`
	MorePurged        uint32       `json:"more_purged"`
	UnerasedBeforeLSN uint64       `json:"unerased_before_lsn,omitzero"`
	Unerased
}

// purgedItem is an item that the trash loses.
type purgedItem struct {
	ID       uint64 `json:"id"`
	Name     string `json:"name"`
	NeedsKey bool   `json:"needs_key"` // false: it makes room
}

type unreadBy struct {
	Kind    string  `json:"kind"` // group, cursor or subscription
	Name    string  `json:"name"`
	Entries *uint64 `json:"entries"` // null: unknown
	AtMost  bool    `json:"at_most"`
}

type hold struct {
	Log     string `json:"log"`
	Name    string `json:"name"`
	FromLSN uint64 `json:"from_lsn"`
}

// FirstLSN returns where a trim would leave the log; 0 if the node has not told.
func (p *Preview) FirstLSN() wpd.LSN { return wpd.LSN(p.answer.GetFirstLsn()) }

// Report returns the figures of a preview whose Err is nil.
func (p *Preview) Report() Report {
	a := p.answer
	r := Report{
		DryRun: true, Name: p.target.Name, Entries: a.Entries, Bytes: a.Bytes, AtMost: a.GetAtMost(), Unknown: a.GetUnknown(),
		Unread: []unreadBy{}, MoreUnread: a.GetMoreUnread(), HiddenGroups: a.GetHiddenGroups(), HiddenCursors: a.GetHiddenCursors(),
		UnreadUnknown: a.GetUnreadUnknown(), FirstLSN: a.GetFirstLsn(), UndoSeconds: p.undoWindow().Seconds(),
		DiskFull: a.GetDiskFull(), Purged: []purgedItem{}, MorePurged: a.GetMorePurged(), UnerasedBeforeLSN: a.GetUnerasedBeforeLsn(),
		Unerased: p.Unerased(),
	}
	for _, item := range a.GetPurged() {
		r.Purged = append(r.Purged, purgedItem{ID: item.GetId(), Name: item.GetName(), NeedsKey: item.GetNeedsKey()})
	}
	for _, u := range a.GetUnread() {
		kind, name := consumerOf(u)
		r.Unread = append(r.Unread, unreadBy{Kind: kind, Name: name, Entries: u.Entries, AtMost: u.GetAtMost()})
	}
	r.Unread = append(r.Unread, p.subscriptions...)
	if r.UnreadUnknown == "" && p.subscriptionsErr != nil {
		r.UnreadUnknown = "the subscriptions: " + p.subscriptionsErr.Error()
	}
	if h := a.GetTightening().GetHold(); h != nil {
		r.Hold = &hold{Log: a.GetTightening().GetHoldLog(), Name: h.GetName(), FromLSN: h.GetFromLsn()}
	}
	return r
}

// Summary is the amount and the groups and cursors, for a dry run of several changes.
func (p *Preview) Summary() []string {
	return append([]string{p.Amount("") + " of " + p.target.String()}, p.details()...)
}

// Print ends a dry run: it prints the preview, or returns what the change would fail with.
func (p *Preview) Print(what string) error {
	if err := p.Err(); err != nil {
		return err
	}
	return output.Result(p.cmd, p.Report(), func(w io.Writer, _ output.Ink) error {
		for _, line := range slices.Concat([]string{p.headline(what)}, p.details(), p.undoOffer(), p.spaceLines()) {
			fmt.Fprintln(w, sentence(line))
		}
		_, err := fmt.Fprintln(w, connect.DryRunText)
		return err
	})
}
