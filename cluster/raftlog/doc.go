// Package raftlog sends the logs of hashicorp/raft and memberlist to a slog.Logger. It
// lowers each message by one level and limits repeated warnings.
package raftlog
