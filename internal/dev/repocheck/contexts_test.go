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
	"internal/security/auth/call.go": {1, "the caller's identity"},
	"wal/changelog/changelog.go":     {1, "the caller's front end and address"},
	"rpc/forwarded.go":               {1, "the call comes from another node"},

	// Traces and deadlines.
	"internal/telemetry/tracing/context.go":      {1, "the span"},
	"internal/base/retry/detach.go":              {1, "the deadline of a call's last steps"},
	"internal/security/keys/keystore/objects.go": {1, "a deadline for each of a call's requests to the key store"},

	// A library passes nothing else on.
	"blobstore/cloudcreds/renewing.go":          {1, "through AWS's SDK to the provider of credentials"},
	"internal/cli/connect/network.go":           {1, "a test's network and the tracer, through cobra to the commands"},
	"internal/cli/exit/settings.go":             {1, "the sources of a command's settings, through cobra to the report of its error"},
	"internal/frontend/httpapi/pace.go":         {1, "through net/http to the handlers"},
	"internal/security/keys/services/google.go": {1, "package oauth2 takes its HTTP client this way"},
	"blobstore/storecall/progress.go":           {1, "a request's progress, through the SDKs to the HTTP transport"},
	"node/tls.go":                               {1, "net/http hands over the connection this way"},
	"rpc/server/call.go":                        {1, "through gRPC to the handlers"},

	// Any number of stores that wrap one another lie between the two ends.
	"blobstore/version_ids.go":        {1, "the version ids in the answers that S3's driver gets"},
	"blobstore/storecall/listsize.go": {1, "the sizes that a driver finds in a listing"},
	"blobstore/storecall/once.go":     {1, "a read is unlikely to be repeated, for the driver of a directory"},
	"blobstore/cloudmodel/link.go":    {1, "the time that a transfer has had on the model of a link, for that of the store"},

	// A node, a backup and a recovery open their buckets themselves.
	"blobstore/open_defaults.go": {1, "a command's logger and wrapper for all buckets"},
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
