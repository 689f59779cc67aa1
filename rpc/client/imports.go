package client

import (
	"context"
	"fmt"
	"unicode/utf8"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
)

// imports implements importing.Service.
type imports struct{ s *Service }

// Imports implements logservice.Logs.
func (s *Service) Imports() importing.Service { return imports{s} }

func importsOf(c *conn) logv1.ImportServiceClient { return logv1.NewImportServiceClient(c.ClientConn) }

// Create implements importing.Service.
func (i imports) Create(ctx context.Context, spec importing.Spec) (importing.Created, error) {
	texts := []string{spec.Name, spec.Source, spec.Attributes, spec.Hold}
	for name, value := range spec.Settings {
		texts = append(texts, name, value)
	}
	for _, text := range texts {
		if !utf8.ValidString(text) {
			return importing.Created{}, fmt.Errorf("%w: %.300q is not UTF-8", api.ErrInvalid, text)
		}
	}
	q := &logv1.CreateImportRequest{
		Name: spec.Name, Source: spec.Source, Config: rpc.ConfigTo(spec.Config),
		Topic: spec.Topic, Settings: spec.Settings, Attributes: spec.Attributes, Hold: spec.Hold,
	}
	for _, lsn := range spec.First {
		q.FirstLsns = append(q.FirstLsns, uint64(lsn))
	}
	for _, id := range spec.SourceKeys {
		q.SourceKeyIds = append(q.SourceKeyIds, id.String())
	}
	for _, p := range spec.Cleaned {
		q.Cleaned = append(q.Cleaned, &logv1.ImportedCleaning{
			ToLsn: uint64(p.To), DroppedTombstoneLsn: uint64(p.Dropped), Entries: p.Entries, AppendedMicros: int64(p.Appended), TimeMicros: int64(p.Time),
		})
	}
	a, err := ask(ctx, i.s.pool, overwriting, q, importsOf, logv1.ImportServiceClient.CreateImport)
	if err != nil {
		return importing.Created{}, err
	}
	if len(a.GetLogIds()) == 0 || len(a.GetLogIds()) != len(a.GetFirstLsns()) {
		return importing.Created{}, protocolErrorf("an import with %d logs and %d first LSNs", len(a.GetLogIds()), len(a.GetFirstLsns()))
	}
	created := importing.Created{Existed: a.GetExisted(), Promoted: a.GetPromoted()}
	for p, id := range a.GetLogIds() {
		created.Logs = append(created.Logs, fragment.LogID(id))
		created.First = append(created.First, fragment.LSN(a.GetFirstLsns()[p]))
	}
	return created, nil
}

// Importing implements importing.Service.
func (i imports) Importing(ctx context.Context, name string) (bool, error) {
	q := &logv1.GetLogRequest{Log: &logv1.GetLogRequest_Name{Name: name}, IdOnly: true}
	a, err := askLog(ctx, i.s.pool, idempotent, q, logv1.LogServiceClient.GetLog)
	return a.GetLog().GetImporting(), err
}

// Open implements importing.Service.
func (i imports) Open(ctx context.Context, log fragment.LogID) (importing.Opened, error) {
	var a *logv1.OpenImportResponse
	var answered *node
	err := i.s.pool.attempt(ctx, log, writerTries, func(n *node) error {
		answered = n
		return n.callWriter(ctx, log, idempotent, func(ctx context.Context, c *conn, opts ...grpc.CallOption) (err error) {
			a, err = importsOf(c).OpenImport(ctx, &logv1.OpenImportRequest{LogId: uint64(log)}, opts...)
			return err
		})
	})
	if err != nil {
		return importing.Opened{}, err
	}
	if a.GetImporter() == 0 || a.GetTailLsn() == 0 {
		return importing.Opened{}, protocolErrorf("it opens importer %d at LSN %d", a.GetImporter(), a.GetTailLsn())
	}
	i.s.pool.routes.learn(answered, log, a.GetWriterAddr(), true)
	return importing.Opened{Importer: a.GetImporter(), Tail: fragment.LSN(a.GetTailLsn()), Time: fragment.Micros(a.GetTimeMicros())}, nil
}

// Append implements importing.Service.
func (i imports) Append(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	return i.s.Append(ctx, r, done)
}

// ImportWriters implements importing.Service.
func (i imports) ImportWriters(ctx context.Context, log fragment.LogID, w importing.Writers) error {
	q := &logv1.ImportWritersRequest{LogId: uint64(log), State: w.State, Term: w.Term, Exclusive: w.Exclusive}
	_, err := ask(ctx, i.s.pool, idempotent, q, importsOf, logv1.ImportServiceClient.ImportWriters)
	return err
}

// Promote implements importing.Service.
func (i imports) Promote(ctx context.Context, log fragment.LogID) error {
	_, err := ask(ctx, i.s.pool, idempotent, &logv1.PromoteImportRequest{LogId: uint64(log)}, importsOf, logv1.ImportServiceClient.PromoteImport)
	return err
}

func mirrorsOf(c *conn) logv1.MirrorServiceClient { return logv1.NewMirrorServiceClient(c.ClientConn) }

// SetMirrorState implements importing.Service.
func (i imports) SetMirrorState(ctx context.Context, first fragment.LogID, version uint64, s importing.MirrorState) error {
	q := &logv1.SetMirrorStateRequest{
		LogId: uint64(first), ConfigVersion: version,
		State: &logv1.MirrorState{Overrides: s.Overrides, StopCause: s.StopCause, StopReason: s.StopReason, Warnings: s.Warnings},
	}
	_, err := ask(ctx, i.s.pool, overwriting, q, mirrorsOf, logv1.MirrorServiceClient.SetMirrorState)
	return err
}
