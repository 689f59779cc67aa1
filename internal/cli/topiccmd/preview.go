package topiccmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

func targetOf(t *logv1.Topic) warn.Target { return warn.Target{Name: t.GetName(), Topic: true} }

// previewSettings returns the preview of a request, and what the request does in words. It asks the node only
// if there is a reason to.
func previewSettings(ctx context.Context, cmd *cobra.Command, a *client.Admin, t *logv1.Topic, r *logv1.ConfigureTopicRequest) (_ *warn.Preview, what string) {
	before, after := rpc.ConfigFrom(t.GetConfig()), rpc.ConfigFrom(r.GetConfig())
	preview := warn.Nothing(cmd, targetOf(t))
	if warn.Tightens(before, after) || slices.ContainsFunc(r.GetSettings(), mayTighten) || warn.DryRun(cmd) {
		preview = warn.Ask(ctx, cmd, a, targetOf(t), &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_ConfigureTopic{ConfigureTopic: r}})
	}
	return preview, preview.Settings(before, after)
}

// mayTighten reports whether a Kafka setting may release records. A new policy can bring a stored limit into effect.
func mayTighten(s *logv1.TopicSetting) bool {
	setsLimit := s.Value != nil && !strings.HasPrefix(s.GetValue(), "-")
	isLimit := strings.HasPrefix(s.GetName(), "retention.") && (setsLimit || s.GetInherited())
	return isLimit || slices.Contains([]string{topics.CleanupPolicy, settingOfFlag["compact-min-lag"], settingOfFlag["tombstone-age"]}, s.GetName())
}

// checkGrowth returns what adding partitions would fail with.
func checkGrowth(ctx context.Context, cmd *cobra.Command, a *client.Admin, t *logv1.Topic, partitions uint32) error {
	if partitions <= t.GetPartitions() {
		return nil
	}
	r := &logv1.GrowTopicRequest{Name: t.GetName(), Partitions: partitions}
	return warn.Ask(ctx, cmd, a, targetOf(t), &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_GrowTopic{GrowTopic: r}}).Err()
}
