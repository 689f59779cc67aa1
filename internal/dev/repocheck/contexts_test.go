package repocheck

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// contextValues lists the files that put a value into a context, with the number of calls and the reason. No signature
// shows such a value, and a call with another context drops it. So an option is a parameter or a field of a request.
var contextValues = map[string]struct {
	calls  int
	reason string
}{
	// Who calls, and from where.
	"internal/security/auth/call.go":            {1, "the caller's identity"},
	"internal/telemetry/changelog/changelog.go": {1, "the caller's front end and address"},
	"rpc/forwarded.go":                          {1, "the call comes from another node"},

	// Traces and deadlines.
	"internal/telemetry/tracing/context.go":      {2, "the span and its provider"},
	"internal/base/retry/detach.go":              {1, "the deadline of a call's last steps"},
	"internal/security/keys/keystore/objects.go": {1, "a deadline for each of a call's requests to the key store"},

	// A library passes nothing else on.
	"blobstore/azure_list.go":                   {1, "through Azure's SDK to a policy of its pipeline"},
	"blobstore/transport.go":                    {1, "through the SDKs to the HTTP transport"},
	"internal/base/cloudcreds/renewing.go":      {1, "through AWS's SDK to the provider of credentials"},
	"internal/cli/connect/network.go":           {1, "a test's network in memory, through cobra to the commands"},
	"internal/cli/exit/settings.go":             {1, "the sources of a command's settings, through cobra to the report of its error"},
	"internal/frontend/httpapi/pace.go":         {1, "through net/http to the handlers"},
	"internal/security/keys/services/google.go": {1, "package oauth2 takes its HTTP client this way"},
	"node/tls.go":                               {1, "net/http hands over the connection this way"},
	"rpc/server/call.go":                        {1, "through gRPC to the handlers"},

	// A released signature lies between the two ends.
	"internal/storage/blobcore/storecall/arrival.go":  {2, "a read's progress, from behind blobstore.Raw"},
	"internal/storage/blobcore/storecall/progress.go": {3, "a request's progress and its need for a new connection, through blobstore.Raw"},
	"internal/storage/blobcore/link/link.go":          {1, "the reader that a request is for, through segment.Store"},
	"internal/storage/cloudmodel/link.go":             {1, "the time that a transfer has had on the link, through blobstore.Raw"},
	"internal/contract/logservice/journal.go":         {2, "that a log has journals, through api.Service's Append and Lookup"},
	"internal/storage/blobcore/patient.go":            {1, "blobstore.Patient is released"},
	"internal/storage/blobcore/version_ids.go":        {1, "the version ids in a store's answers, from behind blobstore.Raw"},
	"internal/storage/blobcore/storecall/listsize.go": {1, "a listing's sizes, from behind blobstore.Raw"},
	"internal/storage/blobcore/storecall/logger.go":   {1, "a command's logger, through node.Open and blobstore.Open"},
	"internal/storage/blobcore/storecall/wrapper.go":  {1, "a command's view of all requests, through node.Open and blobstore.Open"},
	"internal/contract/logservice/adapt_context.go":   {1, "requests that pass another program's api.Service"},
	"internal/maintenance/gc/reserve/call.go":         {2, "a collector's claim on the reserve, through blobstore.Bucket"},

	// No option.
	"segment/reader.go": {1, "marks the reads that a read makes, so that they do not count as callers"},
}

func TestContextValues(t *testing.T) {
	r := newRepository(t, os.DirFS(root))
	calls := make(map[string]int)
	for _, name := range r.files(".", ".go") {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		if n := strings.Count(r.read(name), "context.WithValue("); n > 0 {
			calls[name] = n
		}
	}
	for name, n := range calls {
		assert.LessOrEqual(t, n, contextValues[name].calls, "%s has a new context.WithValue: pass a parameter, or list it with the reason why none will do", name)
	}
	for name, listed := range contextValues {
		assert.GreaterOrEqual(t, calls[name], listed.calls, "%s has fewer calls of context.WithValue than are listed for %q: correct the list", name, listed.reason)
	}
}
