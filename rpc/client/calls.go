package client

import (
	"context"

	"github.com/wpd-io/wpd/internal/contract/adminservice"
	"github.com/wpd-io/wpd/internal/contract/logservice"
)

// calls implements logservice.Service. A new call is a method of this type. As a method of Service it would be
// exported for ever, and a type that embeds a Service would inherit it and bypass its own overrides.
type calls struct{ *Service }

// handle makes a Service a logservice.Holder.
type handle = logservice.Handle

func newService(p *pool) *Service {
	s := &Service{pool: p}
	s.handle = logservice.NewHandle(calls{s})
	return s
}

var (
	_ adminservice.Admin = (*Admin)(nil)
	_ logservice.Remote  = (*stream)(nil)
	_ logservice.Remote  = (*filterStream)(nil)
)

// ClusterID implements logservice.Service.
func (s calls) ClusterID() (string, error) { return s.Cluster(), nil }

// Embedded implements logservice.Service.
func (calls) Embedded() logservice.Embedded { return nil }

// Lacks implements logservice.Logs. A node of an earlier release refuses the calls that it lacks.
func (calls) Lacks() logservice.Lacking { return logservice.Lacking{} }

// Imports implements logservice.Logs.
func (s calls) Imports() logservice.Imports { return imports{s.Service} }

// EraseLog implements logservice.Logs. No node forwards an erasure, so the request's owner is not sent.
func (s calls) EraseLog(ctx context.Context, r logservice.Delete) error { return s.Erase(ctx, r.Log) }
