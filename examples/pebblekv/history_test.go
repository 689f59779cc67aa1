//go:build unix

package main

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

// operation is a request about one key. The empty string stands for a missing value.
type operation struct {
	key      string
	read     bool
	value    string // to write, or that was read
	cas      bool
	expected string
	status   int // 0: the outcome is unknown
}

func (o operation) request() (method, path string) {
	path = "/kv/" + o.key
	switch {
	case o.cas && o.expected == "":
		path += "?if-absent"
	case o.cas:
		path += "?if=" + o.expected
	}
	switch {
	case o.read:
		return http.MethodGet, path
	case o.value == "":
		return http.MethodDelete, path
	}
	return http.MethodPut, path
}

// register is the sequential specification of one key.
var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		o := input.(operation)
		switch {
		case o.read:
			return state == o.value, state
		case o.cas && state != o.expected:
			return o.status != http.StatusOK, state
		}
		return o.status != http.StatusPreconditionFailed, o.value
	},
	DescribeOperation: func(input, _ any) string { return fmt.Sprintf("%+v", input) },
}

// history records operations at primaries.
type history struct {
	t     *testing.T
	began time.Time

	mu     sync.Mutex
	byKey  map[string][]porcupine.Operation
	counts map[string]int
}

// do makes a request and records it. It returns the operation with its outcome, and the server's answer.
func (h *history) do(ctx context.Context, client *http.Client, url string, o operation) (operation, string) {
	method, path := o.request()
	call := time.Since(h.began)
	status, answer, err := send(ctx, client, method, url+path, o.value)
	end := time.Since(h.began)

	h.mu.Lock()
	defer h.mu.Unlock()
	unknown := err != nil || status == http.StatusGatewayTimeout
	switch {
	case o.read && (unknown || status == http.StatusServiceUnavailable):
		h.counts["reads without an answer"]++
		return o, answer
	case unknown: // it may take effect at any later time, or never
		h.counts["writes with unknown outcome"]++
		status, end = 0, math.MaxInt64
	case status == http.StatusServiceUnavailable: // left out, so the check fails if its value is ever seen
		h.counts["refused writes"]++
		return o, answer
	case o.read && status == http.StatusOK:
		h.counts["reads"]++
		o.value = answer
	case o.read && status == http.StatusNotFound:
		h.counts["reads"]++
	case o.cas && (status == http.StatusOK || status == http.StatusPreconditionFailed):
		h.counts[fmt.Sprint("compare-and-swap with status ", status)]++
	case status == http.StatusOK:
		h.counts["plain writes"]++
	default:
		h.t.Errorf("%s %s: status %d: %s", method, path, status, answer)
	}
	o.status = status
	h.byKey[o.key] = append(h.byKey[o.key], porcupine.Operation{Input: o, Call: int64(call), Return: int64(end)})
	return o, answer
}

// check fails unless the operations on each key are linearizable. No request may be in progress.
func (h *history) check() {
	for key, operations := range h.byKey {
		result, info := porcupine.CheckOperationsVerbose(register, operations, patience)
		if result == porcupine.Ok {
			continue
		}
		page, err := os.CreateTemp("", "pebblekv-*.html")
		require.NoError(h.t, err)
		require.NoError(h.t, porcupine.Visualize(register, info, page))
		require.NoError(h.t, page.Close())
		h.t.Fatalf("the history of key %s is %s: see %s", key, result, page.Name())
	}
}
