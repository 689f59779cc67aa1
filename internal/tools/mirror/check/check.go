// Package check says what a mirror of a Kafka cluster would not carry over, and which tokens come
// closest to that cluster's ACLs. It changes nothing on either side.
package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/topics"
)

// Options say what to check.
type Options struct {
	Source []kgo.Opt
	Topics source.Patterns
	Client *wpd.Client
	Admin  *client.Admin
}

// Finding is something that will not carry over as it is.
type Finding struct {
	// Blocks says that a topic or a group cannot be copied until it is mended.
	Blocks bool   `json:"blocks"`
	Kind   string `json:"kind"` // topic, group or cluster
	Name   string `json:"name,omitempty"`
	Text   string `json:"text"`
}

// Report is the outcome of Run.
type Report struct {
	Topics     int       `json:"topics"`
	Partitions int       `json:"partitions"`
	Groups     int       `json:"groups"`
	Findings   []Finding `json:"findings"`
	Tokens     []Token   `json:"tokens"`
	TokenNotes []string  `json:"token_notes,omitempty"` // about all tokens
}

// subject is what findings are about.
type subject struct {
	report     *Report
	kind, name string
}

func (s subject) warn(format string, args ...any) {
	s.report.Findings = append(s.report.Findings, Finding{false, s.kind, s.name, fmt.Sprintf(format, args...)})
}

func (s subject) block(format string, args ...any) {
	s.report.Findings = append(s.report.Findings, Finding{true, s.kind, s.name, fmt.Sprintf(format, args...)})
}

type run struct {
	Options
	source   *kgo.Client
	report   *Report
	cluster  subject
	existing map[kmsg.ACLResourceType][]string
	retained map[source.Partition]retained // where the source has records beyond the retention
}

// Run checks. What it finds is in the report; an error means that there is no report.
func Run(ctx context.Context, o Options) (*Report, error) {
	kafka, err := kgo.NewClient(o.Source...)
	if err != nil {
		return nil, err
	}
	defer kafka.Close()
	report := &Report{Findings: []Finding{}, Tokens: []Token{}}
	r := &run{
		Options: o, source: kafka, report: report, cluster: subject{report: report, kind: "cluster"},
		existing: make(map[kmsg.ACLResourceType][]string), retained: make(map[source.Partition]retained),
	}
	for _, step := range []func(context.Context) error{r.checkTopics, r.checkGroups, r.checkACLs, r.checkQuotas} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	return report, ctx.Err()
}

func (r *run) checkTopics(ctx context.Context) error {
	selected, err := r.selectTopics(ctx)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrMetadataRequest()
	request.IncludeTopicAuthorizedOperations = true
	metadata, err := request.RequestWith(ctx, r.source)
	if err != nil {
		return &source.Error{Err: fmt.Errorf("list the source's topics: %w", err)}
	}
	unreadable := make(map[string]bool)
	for _, t := range metadata.Topics {
		if t.Topic != nil && !t.IsInternal {
			r.existing[topic] = append(r.existing[topic], *t.Topic)
			unreadable[*t.Topic] = lacks(t.AuthorizedOperations, opRead)
		}
	}
	var names []string
	var partitions []source.Partition
	for _, t := range selected {
		names = append(names, *t.Topic)
		partitions = append(partitions, source.PartitionsOf(t)...)
	}
	r.report.Topics, r.report.Partitions = len(names), len(partitions)
	settings, err := source.DescribeConfigs(ctx, r.source, names)
	if err != nil {
		return err
	}
	uncopied, err := source.UncopiedState(ctx, r.source, selected, settings)
	if err != nil {
		return err
	}
	bounds := source.ListBounds(ctx, r.source, partitions)
	for _, t := range selected {
		s := subject{r.report, "topic", *t.Topic}
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			s.block("at the source: %v", err)
			continue
		}
		if unreadable[s.name] {
			s.block("the login at the source lacks Read on it")
		}
		checkPartitions(s, source.PartitionsOf(t), bounds)
		r.findExpired(ctx, s, source.PartitionsOf(t), bounds, checkSettings(s, settings[s.name]))
		for _, warning := range uncopied[s.name] {
			s.warn("%s", warning)
		}
		if err := r.checkTarget(ctx, s, *cmp.Or(metadata.ClusterID, new("")), t); err != nil {
			return err
		}
	}
	r.warnOfExpired()
	return nil
}

func (r *run) selectTopics(ctx context.Context) ([]kmsg.MetadataResponseTopic, error) {
	copies, err := r.Admin.Topics(ctx, &logv1.ListTopicsRequest{})
	if err != nil {
		return nil, fmt.Errorf("list wpd's topics: %w", err)
	}
	selection, err := r.Topics.Select(ctx, r.source, mirror.Copies(copies).Has)
	if err != nil {
		return nil, err
	}
	for _, pattern := range selection.Unmatched {
		subject{r.report, "topic", pattern}.block(source.UnmatchedReason)
	}
	for _, name := range selection.LeftOut {
		subject{r.report, "topic", name}.warn(source.LeftOutReason)
	}
	for _, name := range selection.Continued {
		subject{r.report, "topic", name}.warn(source.ContinuedReason)
	}
	r.Topics = r.Topics.Without(selection.LeftOut...) // for the groups
	return selection.Topics, nil
}

// lacks reads a set of authorized operations. A broker that does not tell them sends a negative number.
func lacks(authorized int32, op kmsg.ACLOperation) bool {
	return authorized >= 0 && authorized&(1<<op) == 0
}

func checkPartitions(s subject, partitions []source.Partition, bounds map[source.Partition]source.Bounds) {
	if len(partitions) > topics.PartitionsMax {
		s.block("it has %d partitions, and a topic in wpd has at most %d", len(partitions), topics.PartitionsMax)
	}
	var failed, open []source.Partition
	for _, p := range partitions {
		if b := bounds[p]; b.Err != nil {
			failed = append(failed, p)
		} else if b.Stable < b.End {
			open = append(open, p)
		}
	}
	if len(failed) > 0 {
		s.block("%d of its partitions cannot be read, such as %d: %v", len(failed), failed[0].Number, bounds[failed[0]].Err)
	}
	if len(open) > 0 {
		s.warn("a transaction is open in %d of its partitions, such as %d from offset %d; the copy and the promotion wait for its end", len(open), open[0].Number, bounds[open[0]].Stable)
	}
}

// checkSettings returns the configuration that a copy would get.
func checkSettings(s subject, described source.DescribedConfig) (config topics.Config) {
	if described.Err != nil {
		s.block("%v", described.Err)
		return config
	}
	for _, setting := range described.LeftOut {
		s.warn("the setting %q does not carry over: %s", setting.Name+"="+setting.Value, setting.Reason)
	}
	described.Values.Store(&config)
	if err := topics.CheckChange(topics.Config{}, config); err != nil {
		s.block("%v", err)
	}
	return config
}

// checkTarget checks a topic's name in wpd, and the permissions on it.
func (r *run) checkTarget(ctx context.Context, s subject, clusterID string, t kmsg.MetadataResponseTopic) error {
	log, err := topics.LogName(s.name)
	if err != nil {
		s.block("%v", err)
		return nil
	}
	if log != s.name {
		s.warn("Kafka clients keep this name, but wpd's grants and other clients call it %s", log)
	}
	imports := r.Client.Service().Imports()
	// wpd checks the permissions first, and then refuses an import without partitions.
	_, err = imports.Create(ctx, importing.Spec{Name: log, Topic: true})
	switch {
	case errors.Is(err, wpd.ErrNotAllowed) && !errors.Is(err, wpd.ErrUnauthenticated):
		s.block("in wpd: %v; a mirror needs create,append,read:%s", err, log)
		return nil
	case err != nil && !errors.Is(err, wpd.ErrInvalid) && !errors.Is(err, wpd.ErrExists):
		return fmt.Errorf("check topic %s in wpd: %w", s.name, err)
	}
	// Likewise, no topic can grow to no partitions.
	if _, err := r.Admin.GrowTopic(ctx, log, 0); errors.Is(err, wpd.ErrNotAllowed) {
		s.warn("the token lacks admin:%s, so the copy gets no new settings, and its retention does not stay paused; make sure that it has read and trim", log)
	}
	existing, _, err := r.Admin.Topic(ctx, log)
	if errors.Is(err, wpd.ErrNotFound) {
		return r.checkTrash(ctx, s, log)
	}
	if err != nil {
		return fmt.Errorf("look up topic %s in wpd: %w", s.name, err)
	}
	if err := mirror.Conflict(clusterID, t, existing); err != nil {
		s.block("%v", err)
	} else if !existing.GetImporting() {
		s.warn("its copy is promoted, so a mirror no longer writes to it")
	}
	return nil
}

// checkTrash can only warn, because an item does not tell where its topic came from.
func (r *run) checkTrash(ctx context.Context, s subject, log string) error {
	for item, err := range r.Client.Trash(ctx, log) {
		if err != nil {
			return fmt.Errorf("look for topic %s in wpd's trash: %w", s.name, err)
		}
		if item.Name == log && item.Reason == wpd.TrashDeleted {
			s.warn("wpd's trash has a topic of that name; if it is a promoted copy, a mirror is refused until you run wpd trash purge %s", log)
			break
		}
	}
	return nil
}

func (r *run) checkGroups(ctx context.Context) error {
	if warning := source.HiddenGroups(ctx, r.source); warning != "" {
		r.cluster.warn("%s", warning)
	}
	all, err := source.Patterns{"*"}.Groups(ctx, r.source)
	if err != nil {
		return err
	}
	for _, g := range all {
		r.existing[group] = append(r.existing[group], g.Name)
		s := subject{r.report, "group", g.Name}
		var selected []source.Committed
		for p, committed := range g.Offsets {
			if r.Topics.Match(p.Topic) {
				selected = append(selected, committed)
			}
		}
		switch {
		case g.Share:
			s.warn("it is a share group, and wpd has none")
		case g.Err != nil:
			s.block("its offsets cannot be read at the source, which needs Describe on it: %v", g.Err)
		case len(selected) > 0:
			r.report.Groups++
			r.warnOfUnread(s, g)
			if len(selected) < len(g.Offsets) {
				s.warn("it also has offsets in topics that are not selected, and its consumers can read only one cluster")
			}
			if err := r.checkGroup(ctx, s, selected); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *run) checkGroup(ctx context.Context, s subject, offsets []source.Committed) error {
	longest := slices.MaxFunc(offsets, func(a, b source.Committed) int { return cmp.Compare(len(a.Metadata), len(b.Metadata)) })
	if err := cmp.Or(groups.CheckName(s.name), groups.CheckMetadata(longest.Metadata)); err != nil {
		s.block("%v", err)
		return nil
	}
	// wpd checks the permission first, and then refuses a reset without a target.
	_, err := r.Admin.Groups().ResetGroup(ctx, &logv1.ResetGroupRequest{Name: s.name, DryRun: true})
	if errors.Is(err, wpd.ErrNotAllowed) {
		s.block("in wpd: %v", err)
		return nil
	}
	answer, err := r.Admin.Groups().GetGroup(ctx, &logv1.GetGroupRequest{Name: s.name})
	switch g := answer.GetGroup(); {
	case errors.Is(err, wpd.ErrNotFound):
	case err != nil:
		return fmt.Errorf("look up group %q in wpd: %w", s.name, err)
	case g.GetMemberCount() > 0 || g.GetProtocolType() != "":
		s.warn("a group of this name has run in wpd, and keeps the offsets that it has committed there")
	}
	return nil
}

func (r *run) checkACLs(ctx context.Context) error {
	request := kmsg.NewPtrDescribeACLsRequest()
	request.ResourceType = kmsg.ACLResourceTypeAny
	request.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	request.Operation = kmsg.ACLOperationAny
	request.PermissionType = kmsg.ACLPermissionTypeAny
	response, err := request.RequestWith(ctx, r.source)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	switch {
	case errors.Is(err, kerr.SecurityDisabled), err == nil && len(response.Resources) == 0:
		r.report.TokenNotes = []string{"The source has no ACLs, so there are no token commands."}
	case err != nil:
		r.cluster.warn("there are no token commands, because the source's ACLs cannot be read, which needs Describe on the cluster: %v", err)
	default:
		slices.Sort(r.existing[topic])
		r.report.Tokens = tokensOf(aclsOf(response), r.existing)
		r.report.TokenNotes = []string{
			"These commands come closest to all of the source's ACLs. --user asks for the password; for a certificate, give --certificate instead.",
			inseparable,
			"ACLs do not show super.users and allow.everyone.if.no.acl.found, so clients that rely on those need further grants.",
		}
	}
	return nil
}

func (r *run) checkQuotas(ctx context.Context) error {
	response, err := kmsg.NewPtrDescribeClientQuotasRequest().RequestWith(ctx, r.source)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	switch {
	case err != nil:
		r.cluster.warn("quotas do not carry over, and the source does not tell whether it has any: %v", err)
	case len(response.Entries) > 0:
		r.cluster.warn("quotas do not carry over, and the source has %d; a token can have an --append-rate", len(response.Entries))
	}
	return nil
}
