package repocheck

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// capabilityAssertion matches a type assertion to an interface of the service. Those to errors name a pointer.
var capabilityAssertion = regexp.MustCompile(`\.\((api|logservice|adminservice|engine|importing|largevalue|streams|topics|trash)\.[A-Z]\w*\)`)

// adapters are the files that may ask a service which methods it has.
var adapters = []string{"internal/contract/logservice/adapt.go", "rpc/server/adapt.go"}

func TestOnlyTheAdapterAssertsCapabilities(t *testing.T) {
	r := newRepository(t, os.DirFS(root))
	require.Regexp(t, capabilityAssertion, r.read("rpc/server/adapt.go"))
	for _, name := range r.files(".", ".go") {
		if strings.HasSuffix(name, "_test.go") || slices.Contains(adapters, name) {
			continue
		}
		found := capabilityAssertion.FindString(r.read(name))
		assert.Empty(t, found, "%s asserts a capability: add the method to an interface of logservice or engine", name)
	}
}
