//go:build unix

package main

import "github.com/stretchr/testify/require"

// This file has all in which the cases treat Go differently. A mere gap in Go does not belong here.

// notForGo has the cases that cannot apply to package wpd, each with its reason.
var notForGo = map[string]string{
	"client: wrong arguments":         "Go's types rule most of them out, 0 stands for an absent option, and the others are ErrInvalid",
	"reader: a value above the limit": "Go streams a large value, and so needs no limit for its memory",
}

// addRoutesForGo keeps Go's connections inside the proxy. Go also dials the addresses that the nodes tell it.
func (t *trial) addRoutesForGo(connect fields) {
	if t.driver.command != goCommand {
		return
	}
	routes := make(map[string]string)
	for i, node := range t.cluster.Nodes {
		routes[node.GRPC] = t.proxy.Addresses()[i]
	}
	connect["routes"] = routes
}

// wantTLSFailure requires the error of a failed handshake. To Go that is a refusal. The libraries' gRPC reports only a
// failed connection, so their message must have the advice.
func (t *trial) wantTLSFailure(e *callError, advice string) {
	if t.driver.command == goCommand {
		require.NotNil(t, e)
		require.Contains(t, []string{"NOT_ALLOWED", "UNAUTHENTICATED"}, e.Reason, e.Message)
		return
	}
	require.Regexp(t, advice, t.wantError(e, "UnavailableError").Message)
}

// wantTrimmedRepeat requires the error of a conditional append whose first attempt may lie in the trimmed part. Go keeps
// ErrUncertain for what a repeat can clear up, and documents that a *TrimmedError leaves the outcome open.
func (t *trial) wantTrimmedRepeat(e *callError) {
	if t.driver.command == goCommand {
		t.wantError(e, "TrimmedError")
		return
	}
	t.wantError(e, "UnknownOutcomeError")
}

// wantNoNewConnection requires that the library has still opened only so many. Go connects to further nodes without a
// failure, to reach a log's writer or to find a faster node.
func (t *trial) wantNoNewConnection(opened int64) {
	if t.driver.command != goCommand {
		require.Equal(t, opened, t.proxy.Accepted(), "the number of connections that the library has opened")
	}
}
