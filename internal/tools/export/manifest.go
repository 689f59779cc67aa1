package export

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

func (m *manifest) layout() *layout { return place{topic: m.Version == manifestVersionTopic}.layout() }

// settleManifest checks the destination's manifest, or writes it. It returns nil while inference
// has no entry to look at.
func (d *destination) settleManifest(ctx context.Context, c Config, logs []span) (*manifest, error) {
	m, err := d.readManifest(ctx)
	if err != nil {
		return nil, err
	}
	if m == nil {
		m = &manifest{Version: manifestVersion, Identity: c.Identity, Columns: c.Columns, Where: c.Where}
		if d.topic {
			m.Version = manifestVersionTopic
		} else if m.Where != "" {
			m.Version = manifestVersionWhere
		}
		if err := checkReadable(ctx, logs); err != nil {
			return nil, err
		}
		logs = slices.DeleteFunc(logs, span.empty)
		switch untyped := slices.ContainsFunc(c.Columns, func(c Column) bool { return c.Type == "" }); {
		case (c.Infer || untyped) && len(logs) == 0:
			return nil, nil
		case c.Infer:
			m.Columns, err = inferColumns(ctx, logs, d.layout().reserved)
		case untyped:
			m.Columns, err = inferTypes(ctx, logs, c.Columns)
		}
		if err != nil {
			return nil, err
		}
		if m, err = d.createManifest(ctx, *m); err != nil {
			return nil, err
		}
	}
	return m, m.check(c, d.layout())
}

// checkReadable reads one entry. The manifest binds a destination to its log for good, so a run that lacks
// the permission or the key must fail before it is written. Trimmed and lost entries are left to the pass.
func checkReadable(ctx context.Context, logs []span) error {
	i := slices.IndexFunc(logs, func(s span) bool { return !s.empty() })
	if i < 0 {
		_, err := logs[0].log.Incarnation(ctx) // it opens a reader, which needs the same permission
		return err
	}
	first := logs[i]
	for _, err := range first.log.Read(ctx, Range{first.From, first.From + 1}) {
		if err != nil && !errs.Has[*wpd.TrimmedError](err) && !errs.Has[*wpd.DataLossError](err) {
			return err
		}
	}
	return nil
}

// check refuses a run that would add other rows or columns than the destination has.
func (m *manifest) check(c Config, l *layout) error {
	switch want, kind := c.Identity, m.layout().kind; {
	case m.layout() != l:
		return conflictf("it holds the %s %q as %s writes it, and %s writes other columns", kind, m.Log, m.layout().command, l.command)
	case m.Cluster != want.Cluster:
		return conflictf("it holds %s %q of another cluster, %q; this cluster is %s", kind, m.Log, m.Cluster, want.Cluster)
	case m.ID != want.ID && m.Log == want.Log:
		return conflictf("it holds another %s that had the name %q, with id %d; this one has id %d", kind, m.Log, m.ID, want.ID)
	case m.ID != want.ID || l == topicLayout && m.Log != want.Log:
		return conflictf("it holds another %s, %q", kind, m.Log)
	case m.Where == "" && c.Where != "":
		return conflictf("it holds all entries, and all runs must select the same ones")
	case m.Where != c.Where:
		return conflictf("it holds the entries that match %q, and all runs must give that as --where", m.Where)
	case len(m.Columns) == 0 && (c.Infer || len(c.Columns) > 0):
		return conflictf("its files have no JSON columns, and all files must have the same columns")
	case len(c.Columns) > 0 && !satisfies(m.Columns, c.Columns):
		return conflictf("its files have other JSON columns, %q, and all files must have the same columns", FormatColumns(m.Columns))
	}
	return nil
}
