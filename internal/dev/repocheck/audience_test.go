package repocheck

import (
	"go/parser"
	"go/token"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// notForApplications is the sentence by which .ci/apicheck knows the packages that may export nothing new.
const notForApplications = "This package is not for applications, and stays importable only for compatibility."

// TestPackagesSayWhoTheyAreFor checks that each importable package is either listed for users or has the sentence.
func TestPackagesSayWhoTheyAreFor(t *testing.T) {
	r := newRepository(t, os.DirFS(root))
	applications, tests := listedInPackageComment(t, r)
	listed := slices.Concat(applications, tests)
	comments := importableComments(t, r)
	for _, folder := range listed {
		assert.Contains(t, comments, folder, "doc.go lists a package that cannot be imported")
	}
	for folder, comment := range comments {
		first, _, _ := strings.Cut(comment, "\n\n")
		hasSentence := strings.Contains(strings.Join(strings.Fields(first), " "), notForApplications)
		if slices.Contains(listed, folder) {
			assert.False(t, hasSentence, "doc.go lists %s for users, but its package comment says that it is not for them", folder)
		} else {
			assert.True(t, hasSentence, "move %s under internal/, list it in doc.go, or add this to the first paragraph of its package comment: %s",
				folder, notForApplications)
		}
	}
	assert.Contains(t, r.read(".ci/apicheck/additions.go"), notForApplications, "the API check looks for another sentence")
}

func TestListsOfPackagesAgree(t *testing.T) {
	r := newRepository(t, os.DirFS(root))
	applications, tests := listedInPackageComment(t, r)
	assert.ElementsMatch(t, applications, listedInManual(t, r, "applications"))
	assert.ElementsMatch(t, tests, listedInManual(t, r, "tests of applications"))
}

// listedInPackageComment returns the folders of the two lists in the root's doc.go.
func listedInPackageComment(t *testing.T, r *repository) (applications, tests []string) {
	item := regexp.MustCompile(`- \[` + regexp.QuoteMeta(module) + `(/[\w/]+)?\]`)
	folders := func(text string) (all []string) {
		for _, match := range item.FindAllStringSubmatch(text, -1) {
			all = append(all, path.Join(".", match[1]))
		}
		return all
	}
	first, second, found := strings.Cut(r.read("doc.go"), "for the tests of applications:")
	require.True(t, found, "doc.go has no list of packages for tests")
	return folders(first), folders(second)
}

// listedInManual returns the folders in one row of the table in compatibility.md.
func listedInManual(t *testing.T, r *repository, row string) (folders []string) {
	match := regexp.MustCompile(`(?m)^\| ` + row + ` \| (.*) \|$`).FindStringSubmatch(r.read("docs/internals/compatibility.md"))
	require.NotNil(t, match, "compatibility.md has no row %q", row)
	for name := range strings.SplitSeq(match[1], ", ") {
		folder := strings.Trim(name, "`")
		if folder == "wpd" {
			folder = "."
		}
		folders = append(folders, folder)
	}
	return folders
}

// importableComments returns the package comment of each importable package of the module, by folder.
func importableComments(t *testing.T, r *repository) map[string]string {
	comments := make(map[string]string)
	for pkg := range importsOfAll(t) {
		folder, _ := folderOf(pkg)
		if slices.Contains(strings.Split(folder, "/"), "internal") {
			continue
		}
		for _, name := range r.glob(path.Join(folder, "*.go")) {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, r.read(name), parser.PackageClauseOnly|parser.ParseComments)
			require.NoError(t, err)
			if file.Name.Name != "main" {
				comments[folder] += file.Doc.Text()
			}
		}
	}
	return comments
}
