package wal

// Values returns the calls that keep large values whole. It is for the router and the node.
func (s *Service) Values() ValueSpans { return s.values }
