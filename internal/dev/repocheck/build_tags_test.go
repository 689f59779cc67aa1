package repocheck

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/release"
)

// leftOut holds the beginnings of the import paths that each tag removes from package node.
var leftOut = map[release.BuildTag][]string{
	release.NoS3:     {"github.com/aws/"},
	release.NoGCS:    {"google.golang.org/api/storage/", "cloud.google.com/go/auth/httptransport"},
	release.NoAzure:  {"github.com/Azure/", "github.com/AzureAD/"},
	release.NoKafka:  {module + "/internal/frontend/kafka", "github.com/twmb/franz-go/pkg/kerr"},
	release.NoHTTP:   {module + "/internal/frontend/httpapi", module + "/internal/frontend/console", "github.com/google/pprof/"},
	release.NoFilter: {"cel.dev/", "github.com/antlr4-go/"},
}

// TestBuildTags: each tag removes its own packages and no other tag's, and a program that only dials
// links none of them. It compiles nothing: .ci/tags does that.
func TestBuildTags(t *testing.T) {
	t.Parallel()
	for tag := range leftOut {
		t.Run(string(tag), func(t *testing.T) {
			t.Parallel()
			links := linksWith(t, string(tag), "./node")
			for other, prefixes := range leftOut {
				for _, prefix := range prefixes {
					require.Equal(t, other != tag, links(prefix), "whether package node links %s", prefix)
				}
			}
		})
	}
	// gocloud's package for Azure imports parts of Google's SDK, so only both tags remove all of that.
	require.False(t, linksWith(t, "wpd_no_gcs,wpd_no_azure", "./node")("cloud.google.com/"))

	links := linksWith(t, "", ".")
	require.False(t, links("cloud.google.com/"))
	require.True(t, links("google.golang.org/grpc"))
	for _, prefixes := range leftOut {
		for _, prefix := range prefixes {
			require.False(t, links(prefix), "a program that only dials links %s", prefix)
		}
	}
}

// linksWith returns a function that reports whether pkg, built with the tags, links a package with a prefix.
func linksWith(t *testing.T, tags, pkg string) func(prefix string) bool {
	t.Helper()
	out, err := goList("-deps", "-tags="+tags, "-f", "{{.ImportPath}}", pkg).CombinedOutput()
	require.NoError(t, err, "%s", out)
	deps := strings.Fields(string(out))
	return func(prefix string) bool {
		return slices.ContainsFunc(deps, func(dep string) bool { return strings.HasPrefix(dep, prefix) })
	}
}
