package wal

import "github.com/wpd-io/wpd/wal/internal/values"

// Values returns the calls that keep large values whole. It is for the router and the node.
func (s *Service) Values() values.ValueSpans { return s.values }
