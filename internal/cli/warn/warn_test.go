package warn

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

type answer = logv1.PreviewChangeResponse

var (
	trim     = &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_TrimLog{TrimLog: &logv1.TrimLogRequest{}}}
	deletion = &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_DeleteLog{DeleteLog: &logv1.DeleteLogRequest{}}}
	erasure  = &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_DeleteLog{DeleteLog: &logv1.DeleteLogRequest{Erase: true}}}
)

// threeEntries is the answer for a change that the trash keeps for so long.
func threeEntries(undo time.Duration) *answer {
	return &answer{Entries: new(uint64(3)), Bytes: new(uint64(114)), UndoMicros: uint64(undo.Microseconds())}
}

// previewOf returns the preview of a change of the log "orders" in a script, and all that it prints. With a nil answer it has failed.
func previewOf(t *testing.T, r *logv1.PreviewChangeRequest, a *answer, flags ...string) (*Preview, *strings.Builder) {
	cmd, out := &cobra.Command{}, &strings.Builder{}
	cmd.SetIn(strings.NewReader(""))
	cmd.SetOut(out)
	cmd.SetErr(out)
	AddFlags(cmd)
	output.AddFlags(cmd)
	require.NoError(t, cmd.ParseFlags(flags))
	p := &Preview{cmd: cmd, target: Target{Name: "orders"}, request: r, answer: a}
	if a == nil {
		p.failure = errors.New("no leader")
	}
	return p, out
}

func TestAmount(t *testing.T) {
	bounded := threeEntries(0)
	bounded.AtMost = true
	for want, a := range map[string]*answer{
		"3 entries (114 B)":            threeEntries(0),
		"up to 3 entries (114 B)":      bounded,
		"0 entries":                    {Entries: new(uint64(0)), AtMost: true},
		"an unknown number of entries": {Unknown: "an index is lost"},
		"the command's count":          nil,
	} {
		p, _ := previewOf(t, trim, a)
		require.Equal(t, want, p.Amount("the command's count"))
	}
}

func TestForEverIsSaidOnlyIfItIsKnown(t *testing.T) {
	for name, c := range map[string]struct {
		request *logv1.PreviewChangeRequest
		answer  *answer
		forEver bool
	}{
		"the trash is off":               {trim, threeEntries(0), true},
		"the trash keeps it":             {trim, threeEntries(time.Hour), false},
		"the preview has failed":         {deletion, nil, false},
		"an erasure needs no preview":    {erasure, nil, true},
		"a trim of nothing":              {trim, &answer{Entries: new(uint64(0))}, false},
		"the deletion of an empty log":   {deletion, &answer{Entries: new(uint64(0))}, true},
		"a full disk has its own notice": {deletion, &answer{DiskFull: true}, false},
	} {
		p, _ := previewOf(t, c.request, c.answer)
		err := p.Confirm(t.Context(), "this drops some", "yes")
		require.ErrorContains(t, err, "add --yes", name)
		require.Equal(t, c.forEver, strings.Contains(err.Error(), "This drops some, for ever"), name)
	}
}

func TestAFailedPreviewStopsADryRunButNoScript(t *testing.T) {
	p, out := previewOf(t, deletion, nil, "--yes")
	require.ErrorContains(t, p.Print("this deletes it"), "preview the change: no leader")
	require.NoError(t, p.Confirm(t.Context(), "this deletes it", "orders"))
	require.Contains(t, out.String(), "is unknown: no leader")
}

func TestDryRunText(t *testing.T) {
	a := threeEntries(time.Hour)
	a.Unread = []*logv1.UnreadBy{
		{Consumer: &logv1.UnreadBy_Cursor{Cursor: "billing"}, Entries: new(uint64(1))},
		{Consumer: &logv1.UnreadBy_Group{Group: "audit"}},
	}
	a.HiddenGroups = 2
	p, out := previewOf(t, deletion, a, "--dry-run")
	require.NoError(t, p.Print("this deletes log orders"))
	require.Equal(t, `This deletes log orders
Cursor "billing" has not read 1 entry that would go
Group "audit" may not have read the entries that would go
Groups and cursors that are behind, and that this token may not see: 2
This can be undone only within 1 hour, with: wpd trash restore orders
`+connect.DryRunText+"\n", out.String())
}

func TestALongListIsCounted(t *testing.T) {
	p, _ := previewOf(t, trim, &answer{Unread: make([]*logv1.UnreadBy, namedMax+1), MoreUnread: 5})
	for i := range p.answer.Unread {
		p.answer.Unread[i] = &logv1.UnreadBy{}
	}
	require.Equal(t, []string{"further groups and cursors that are behind: 6"}, p.details()[namedMax:])
	require.Len(t, p.Report().Unread, namedMax+1)
}

func TestTheUndoCommandCanBeRun(t *testing.T) {
	for _, c := range []struct {
		request    *logv1.PreviewChangeRequest
		name, want string
	}{
		{deletion, "orders", "wpd trash restore orders"},
		{trim, "orders", "wpd trash restore orders --as NEW"},
		{deletion, "-orders", "wpd trash restore -- -orders"},
		{trim, "-orders", "wpd trash restore --as NEW -- -orders"},
	} {
		p, out := previewOf(t, c.request, threeEntries(time.Hour))
		p.target.Name = c.name
		p.SayUndo()
		require.Contains(t, out.String(), "undo: within 1 hour, with: "+c.want+"\n")
	}
}

func TestSettingsAreExplainedAlsoWithoutAPreview(t *testing.T) {
	p, _ := previewOf(t, nil, nil)
	p.target.Topic = true
	require.Equal(t, "with a retention age of 1 hour and a size limit of 10 bytes for each partition, this releases an unknown number of records of topic orders",
		p.Settings(wpd.LogConfig{}, wpd.LogConfig{RetentionAge: time.Hour, RetentionBytes: 10}))
}

func TestAnErasurePromisesNoMoreThanIsKnown(t *testing.T) {
	alone, _ := previewOf(t, erasure, threeEntries(0))
	require.Equal(t, ", and makes it unreadable in all backups", alone.Unerased().Effect("it"))

	other := keys.ID{1}.String()
	for says, a := range map[string]*answer{
		"wpd key erase " + other: {OtherKeys: []*logv1.OtherKey{{Id: other}}},
		"fork uses it":           {OtherKeys: []*logv1.OtherKey{{Id: other, InUse: true, UsedBy: "fork"}}},
		`named the key "what"`:   {OtherKeys: []*logv1.OtherKey{{Id: "what"}}},
		"gave no preview":        nil,
	} {
		p, _ := previewOf(t, erasure, a)
		require.Equal(t, ", and destroys only its own key", p.Unerased().Effect("it"), says)
		require.Contains(t, strings.Join(p.Unerased().Lines(), "\n"), says)
	}
}
