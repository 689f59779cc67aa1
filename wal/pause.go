package wal

import "github.com/wpd-io/wpd/wal/chains"

// Pauser returns the service's part in a backup of one moment. It is for package node.
func (s *Service) Pauser() *chains.Pauser { return s.chains.Pauser() }
