package topiccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

type groupJSON struct {
	Name         string     `json:"name"`
	State        string     `json:"state"`
	Type         string     `json:"type"` // classic or consumer
	ProtocolType string     `json:"protocol_type"`
	Assignor     string     `json:"assignor"`
	Generation   int32      `json:"generation"`
	Coordinator  string     `json:"coordinator"`
	MetricsLabel string     `json:"metrics_label"`
	Expires      *time.Time `json:"expires"` // null: it has members
	MemberCount  uint32     `json:"member_count"`
	Topics       []string   `json:"topics"`
	HiddenTopics uint32     `json:"hidden_topics,omitempty"`          // on which the caller has no permission
	Lag          *uint64    `json:"lag"`                              // null: only hidden topics may lag
	Unanswered   uint32     `json:"unanswered_partitions"`            // whose lag is missing
	Uncommitted  uint32     `json:"uncommitted_partitions,omitempty"` // with records, but no offset and so no lag
	Trimmed      uint32     `json:"trimmed_partitions"`
	Bytes        uint64     `json:"bytes"` // that count against the limits

	// Only for administrators, if the group counts against a token.
	Token             string `json:"token,omitempty"`
	TokenMetricsLabel string `json:"token_metrics_label,omitempty"`

	// Only from show.
	Members    []groupMemberJSON    `json:"members,omitempty"`
	Partitions []groupPartitionJSON `json:"partitions,omitempty"`
}

type groupMemberJSON struct {
	ID         string `json:"id"`
	InstanceID string `json:"instance_id"`
	ClientID   string `json:"client_id"`
	Host       string `json:"host"`
	Partitions int    `json:"partitions"`
}

type groupPartitionJSON struct {
	Topic       string  `json:"topic"`
	Partition   int32   `json:"partition"`
	Offset      *int64  `json:"offset"` // null: none is committed
	FirstOffset int64   `json:"first_offset"`
	EndOffset   *int64  `json:"end_offset"` // null: the partition did not answer
	Lag         *uint64 `json:"lag"`        // null: one of those is
	Member      string  `json:"member"`     // "": it is not assigned
}

func makeGroupJSON(g *logv1.Group) groupJSON {
	j := groupJSON{
		Name: g.GetName(), State: g.GetState(), ProtocolType: g.GetProtocolType(), Assignor: g.GetProtocol(), Generation: g.GetGeneration(),
		Coordinator: g.GetCoordinator(), MetricsLabel: g.GetMetricsLabel(), MemberCount: g.GetMemberCount(), Topics: []string{},
		Type: cmp.Or(g.GetType(), "classic"), Bytes: g.GetBytes(), Token: g.GetToken(), TokenMetricsLabel: g.GetTokenMetricsLabel(),
	}
	if g.GetExpiresMicros() != 0 {
		j.Expires = new(time.UnixMicro(g.GetExpiresMicros()).UTC())
	}
	for _, m := range g.GetMembers() {
		j.Members = append(j.Members, groupMemberJSON{ID: m.GetId(), InstanceID: m.GetInstanceId(), ClientID: m.GetClientId(), Host: m.GetHost()})
	}
	var lag uint64
	for _, t := range g.GetTopics() {
		j.Topics = append(j.Topics, t.GetName())
		lag += t.GetLag()
		j.Unanswered, j.Trimmed = j.Unanswered+t.GetUnanswered(), j.Trimmed+t.GetTrimmed()
		j.Uncommitted += t.GetUncommitted()
		for _, p := range t.GetPartitions() {
			row := groupPartitionJSON{Topic: t.GetName(), Partition: p.GetPartition(), Offset: p.Offset, FirstOffset: p.GetFirstOffset(), EndOffset: p.EndOffset}
			if p.Offset != nil && p.EndOffset != nil {
				row.Lag = &p.Lag
			}
			if i := int(p.GetMember()); p.Member != nil && i < len(j.Members) {
				row.Member = j.Members[i].ID
				j.Members[i].Partitions++
			}
			j.Partitions = append(j.Partitions, row)
		}
	}
	j.HiddenTopics = g.GetHiddenTopics()
	if lag > 0 || j.HiddenTopics == 0 {
		j.Lag = &lag
	}
	return j
}

func (j groupJSON) lagText() string {
	switch {
	case j.Lag == nil:
		return "unknown"
	case j.HiddenTopics > 0:
		return "at least " + output.Count(*j.Lag)
	}
	return output.Count(*j.Lag)
}

// warnOfHiddenTopics writes to stderr, so that it also shows if a script reads only the lag.
func warnOfHiddenTopics(cmd *cobra.Command) {
	fmt.Fprintln(cmd.ErrOrStderr(), "the lag leaves out topics on which you have no permission; a monitor needs describe on them too, for example describe:*")
}

// clientText keeps what a Kafka client has chosen from acting on the terminal.
func clientText(s string) string {
	if strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return cmp.Or(s, "-")
}

// title shows the empty name as a shell takes it.
func (j groupJSON) title() string { return clientText(cmp.Or(j.Name, `""`)) }

func offsetText(offset *int64) string {
	if offset == nil {
		return "-"
	}
	return fmt.Sprint(*offset)
}

// lagNote says what the lag does not show.
func (j groupJSON) lagNote() string {
	var notes []string
	if j.HiddenTopics > 0 {
		notes = append(notes, "no permission on "+output.Plural(int(j.HiddenTopics), "topic"))
	}
	if j.Trimmed > 0 {
		notes = append(notes, "unread records of "+output.Plural(int(j.Trimmed), "partition")+" are trimmed")
	}
	if j.Uncommitted > 0 {
		notes = append(notes, "no commit in "+output.Plural(int(j.Uncommitted), "partition"))
	}
	if j.Unanswered > 0 {
		notes = append(notes, "no answer from "+output.Plural(int(j.Unanswered), "partition"))
	}
	return strings.Join(notes, "; ")
}

func newGroupListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [PREFIX]",
		Aliases: []string{"ls"},
		Short:   "List groups with their members and lag",
		Long: `List your groups, or those whose names start with PREFIX. LAG is the number of offsets from
the committed ones to the ends of the partitions. As in Kafka, it includes transaction markers,
aborted records, and offsets that cleaning has removed or an import has skipped. With -o json
each group is one line.

The lag leaves out topics on which you have no permission, and the note counts them. If the
other topics of such a group have no lag, its lag is unknown, and null in JSON.

If some coordinators are unavailable, it lists the others' groups, and exits with 6.`,
		Example: `  wpd group list
  wpd group list shop- -o json | jq .lag`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, a, done, err := connect.Admin(cmd)
			if err != nil {
				return err
			}
			return connect.JoinDone(listGroups(ctx, cmd, a.Groups(), cmd.Flags().Arg(0)), done)
		},
	}
	connect.AddFlags(cmd)
	return cmd
}

func listGroups(ctx context.Context, cmd *cobra.Command, c client.Groups, prefix string) (missing error) {
	var rows [][]string
	lags := false
	warn := sync.OnceFunc(func() { warnOfHiddenTopics(cmd) })
	for r, more := (&logv1.ListGroupsRequest{Prefix: strings.ToValidUTF8(prefix, "\x00")}), true; more; {
		page, err := c.ListGroups(ctx, r)
		if err != nil {
			return err
		}
		for _, why := range page.GetUnavailable() {
			fmt.Fprintln(cmd.ErrOrStderr(), "not listed:", why)
			missing = exit.WithCode(exit.Unknown, exit.Advise(errors.New("the list may lack groups"), "wpd status shows the nodes"))
		}
		for _, g := range page.GetGroups() {
			j := makeGroupJSON(g)
			if j.HiddenTopics > 0 {
				warn()
			}
			if r.After = j.Name; output.WantsObjects(cmd) {
				if err := output.Object(cmd, j); err != nil {
					return err
				}
			}
			lags = lags || j.Lag != nil && *j.Lag > 0
			topics := strings.Join(j.Topics[:min(len(j.Topics), 3)], ",")
			if len(j.Topics) > 3 {
				topics += fmt.Sprintf(" and %d more", len(j.Topics)-3)
			}
			rows = append(rows, []string{j.title(), j.State, fmt.Sprint(j.MemberCount), j.lagText(), cmp.Or(topics, "-"), cmp.Or(j.lagNote(), "-")})
		}
		more = page.GetMore() && len(page.GetGroups()) > 0
	}
	if output.WantsObjects(cmd) {
		return missing
	} else if len(rows) == 0 && missing == nil {
		_, err := fmt.Fprintln(cmd.ErrOrStderr(), "no groups; a Kafka consumer with a group.id creates one")
		return err
	}
	if lags {
		defer notice.CountsLSNs(cmd.ErrOrStderr(), "LAG")
	}
	return errors.Join(missing, output.Table(cmd.OutOrStdout(), output.InkFor(cmd, cmd.OutOrStdout()), []output.Column{
		{Title: "GROUP", Left: true}, {Title: "STATE", Left: true}, {Title: "MEMBERS"}, {Title: "LAG"}, {Title: "TOPICS", Left: true}, {Title: "NOTE", Left: true},
	}, rows))
}

func newGroupShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show GROUP",
		Short: "Show a group's members, assignments and lag",
		Long: `Show a group's state, its members, and for each partition the committed offset, the lag and
the member that reads it. Topics on which you have no permission are counted, and their lag
is left out. If the other topics then have no lag, the lag is unknown, and null in JSON.

The lag counts offsets, also in JSON. So it includes transaction markers, aborted records,
and offsets that cleaning has removed or an import has skipped.`,
		Example: `  wpd group show billing
  wpd group show billing -o json | jq '.partitions[] | select(.lag > 0)'`,
	}
	return groupCommand(cmd, func(ctx context.Context, a *client.Admin, name string) error {
		answer, err := a.Groups().GetGroup(ctx, &logv1.GetGroupRequest{Name: name})
		if err != nil {
			return err
		}
		j := makeGroupJSON(answer.GetGroup())
		if j.HiddenTopics > 0 {
			warnOfHiddenTopics(cmd)
		}
		return output.Result(cmd, j, j.print)
	})
}

func (j groupJSON) print(w io.Writer, ink output.Ink) error {
	lag := j.lagText()
	if j.Lag != nil && *j.Lag > 0 {
		lag = output.Plural(int(*j.Lag), "offset") + ", counting any transaction markers and removed records"
	}
	if note := j.lagNote(); note != "" {
		lag += "; " + note
	}
	fields := [][2]string{
		{"group", j.title()}, {"state", j.State}, {"lag", lag}, {"protocol type", clientText(j.ProtocolType)}, {"assignor", clientText(j.Assignor)},
		{"group protocol", j.Type}, {"generation", fmt.Sprint(j.Generation)}, {"coordinator", j.Coordinator},
	}
	if j.Token != "" {
		fields = append(fields, [2]string{"quota", output.Count(j.Bytes) + " bytes count against token " + j.Token})
	}
	if j.Expires != nil {
		fields = append(fields, [2]string{"expires", j.Expires.Format(time.RFC3339) + ", unless it is used"})
	}
	if j.MetricsLabel != j.Name {
		fields = append(fields, [2]string{"in metrics", j.MetricsLabel})
	}
	var members, partitions [][]string
	number := map[string]string{"": "-"} // ids are too long to repeat
	for i, m := range j.Members {
		number[m.ID] = fmt.Sprint(i + 1)
		members = append(members, []string{number[m.ID], clientText(m.ClientID), clientText(m.InstanceID), m.Host, fmt.Sprint(m.Partitions), clientText(m.ID)})
	}
	for _, p := range j.Partitions {
		lag, note := "-", "-"
		if p.Lag != nil {
			lag = output.Count(*p.Lag)
		}
		switch {
		case p.Offset != nil && *p.Offset < p.FirstOffset:
			note = fmt.Sprintf("trimmed up to %d", p.FirstOffset)
		case p.EndOffset == nil:
			note = "no answer"
		case p.Offset != nil && *p.Offset > *p.EndOffset:
			note = "beyond the end"
		}
		partitions = append(partitions, []string{p.Topic, fmt.Sprint(p.Partition), offsetText(p.Offset), offsetText(p.EndOffset), lag, number[p.Member], note})
	}
	table := func(rows [][]string, columns ...output.Column) error {
		if len(rows) == 0 {
			return nil
		}
		_, err := fmt.Fprintln(w)
		return errors.Join(err, output.Table(w, ink, columns, rows))
	}
	left := func(title string) output.Column { return output.Column{Title: title, Left: true} }
	right := func(title string) output.Column { return output.Column{Title: title} }
	return errors.Join(output.Fields(w, ink, fields),
		table(members, right("MEMBER"), left("CLIENT"), left("INSTANCE"), left("HOST"), right("PARTITIONS"), left("ID")),
		table(partitions, left("TOPIC"), right("PARTITION"), right("OFFSET"), right("END"), right("LAG"), right("MEMBER"), left("NOTE")))
}
