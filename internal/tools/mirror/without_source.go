package mirror

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/retries"
)

// PromoteWithoutSource makes the selected copies writable as they are, whichever source they have, and also if they
// have stopped. Errors: wpd.ErrNotFound if a pattern selects no copy, *PartlyError.
func PromoteWithoutSource(ctx context.Context, c *wpd.Client, admin *client.Admin, patterns source.Patterns) (Status, error) {
	imports := c.Service().Imports()
	copies, err := selectCopies(ctx, admin, patterns)
	if err != nil {
		return Status{}, err
	}
	s := statusWithoutSource(copies, Promoted)
	var g errgroup.Group
	g.SetLimit(callsAtOnce)
	for _, t := range copies {
		g.Go(func() error {
			if err := retries.Import.Call(ctx, func() error { return imports.Promote(ctx, fragment.LogID(t.GetId())) }); err != nil {
				return &PartlyError{fmt.Errorf("topic %s: %w", t.GetKafkaName(), err)}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return s, err
	}
	g.SetLimit(readsAtOnce)
	for i, t := range copies {
		g.Go(func() error {
			s.Topics[i].Warnings = append(s.Topics[i].Warnings, resumeWithoutSource(ctx, admin, t)...)
			return nil
		})
	}
	s.Groups = groupsWithoutSource(ctx, admin, copies)
	return s, g.Wait()
}

// PreviewWithoutSource is the dry run of PromoteWithoutSource. It leaves the topics Ready.
func PreviewWithoutSource(ctx context.Context, c *wpd.Client, admin *client.Admin, patterns source.Patterns) (Status, error) {
	imports := c.Service().Imports()
	copies, err := selectCopies(ctx, admin, patterns)
	if err != nil {
		return Status{}, err
	}
	s := statusWithoutSource(copies, Ready)
	s.DryRun = true
	var g errgroup.Group
	g.SetLimit(readsAtOnce)
	for i, t := range copies {
		g.Go(func() error {
			// This needs the permissions of a promotion. Without first LSNs, it can only describe the copy.
			spec := importing.Spec{Name: t.GetName(), Source: t.GetImportSource(), Topic: true}
			err := retries.Import.Call(ctx, func() error {
				_, err := imports.Create(ctx, spec)
				return err
			})
			if err != nil {
				return fmt.Errorf("topic %s: %w", t.GetKafkaName(), err)
			}
			if t.GetImporting() {
				s.Topics[i].Warnings = append(s.Topics[i].Warnings, previewExpiry(ctx, admin, t).previewResume(pauseMax)...)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return Status{}, err
	}
	s.Groups = groupsWithoutSource(ctx, admin, copies)
	return s, nil
}

func selectCopies(ctx context.Context, admin *client.Admin, patterns source.Patterns) ([]*logv1.Topic, error) {
	all, err := admin.Topics(ctx, &logv1.ListTopicsRequest{})
	if err != nil {
		return nil, err
	}
	copies := slices.DeleteFunc(all, func(t *logv1.Topic) bool {
		_, mirrored := parseOrigin(t.GetImportSource())
		return !mirrored || !patterns.Match(t.GetKafkaName())
	})
	var names []string
	for _, t := range copies {
		names = append(names, t.GetKafkaName())
	}
	if unmatched := patterns.Unmatched(names); len(unmatched) > 0 {
		return nil, fmt.Errorf("%w: wpd has no mirrored topic %s, or it is excluded", wpd.ErrNotFound, unmatched[0])
	}
	return copies, nil
}

// statusWithoutSource gives a state to the copies that are not promoted yet.
func statusWithoutSource(copies []*logv1.Topic, state State) Status {
	s := Status{Groups: new(groupCopier).status()}
	for _, t := range copies {
		status := TopicStatus{Name: t.GetKafkaName(), State: Promoted, Partitions: int(t.GetPartitions())}
		if t.GetImporting() {
			status.State = state
		}
		if reason := t.GetMirror().GetStopReason(); reason != "" && t.GetImporting() {
			status.Warnings = []string{"the copy had stopped: " + reason}
		}
		for _, word := range t.GetMirror().GetWarnings() {
			status.Warnings = append(status.Warnings, importing.ExplainWarning(word))
		}
		status.Warnings = append(status.Warnings, uncopiedWithoutSource(t)...)
		s.Topics = append(s.Topics, status)
	}
	return s
}
