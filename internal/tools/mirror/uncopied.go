package mirror

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// warnOfUncopied names what the source's topic has, and its copy will lack. A follower calls it for every view, and
// there may be more such warnings than warnOnce remembers.
func (t *topic) warnOfUncopied(s sides) {
	warnings := slices.Clone(s.uncopied)
	for _, left := range s.settings.LeftOut {
		warnings = append(warnings, fmt.Sprintf("the setting %s=%.100s does not carry over: %s", left.Name, left.Value, left.Reason))
	}
	for _, warning := range warnings {
		if !slices.Contains(t.uncopied, warning) {
			t.warnOnce("%s", warning)
		}
	}
	t.uncopied = warnings
}

// lacksContentType reports whether an existing copy has another content type than its source. A log cannot lose one.
func (s sides) lacksContentType() bool {
	want := s.settings.ContentType
	return s.copy != nil && want != "" && want != s.copy.GetConfig().GetContentType()
}

// warnOfContentType is for a promotion, which changes no settings.
func (t *topic) warnOfContentType(s sides) {
	if s.lacksContentType() {
		t.warnOnce("the copy lacks the source's content type %.255s", s.settings.ContentType)
	}
}

// syncContentType gives the copy the source's content type. A failure does not keep the records from being copied.
func (t *topic) syncContentType(ctx context.Context, s sides) {
	want := s.settings.ContentType
	if !s.lacksContentType() || !t.refusedType.due(want) {
		return
	}
	err := call(ctx, t.m.calls, func() error {
		log, err := t.m.cfg.Client.Log(ctx, fsm.PartitionName(s.copy.GetName(), 0))
		if err != nil {
			return err
		}
		if uint64(log.ID()) != s.copy.GetId() {
			return errChanged
		}
		return log.Configure(ctx, func(c *wpd.LogConfig) { c.ContentType = want })
	})
	switch {
	case ctx.Err() != nil:
	case err != nil:
		t.refusedType.note(want)
		t.warnOnce("the copy did not get the content type %.255s: %v", want, err)
	default:
		t.m.cfg.Logger.Warn("changed the copy's content type to "+want, "topic", t.name)
	}
}

// wpdCluster is the form of wpd's cluster ids. Kafka's are in base64, and Redpanda's have a prefix.
var wpdCluster = regexp.MustCompile(`^[0-9a-f]{32}$`)

// uncopiedWithoutSource returns the warning for a copy from a wpd that cannot be asked what its log had.
func uncopiedWithoutSource(copied *logv1.Topic) []string {
	from, _ := parseOrigin(copied.GetImportSource())
	if !wpdCluster.MatchString(from.cluster) {
		return nil
	}
	return []string{fmt.Sprintf("if the source's log had any of these, the copy lacks them: %s", source.AnyLogState)}
}
