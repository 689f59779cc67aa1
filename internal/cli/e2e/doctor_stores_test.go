package e2e

import (
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/testcluster/stores"
)

// reportsEnv is the variable that makes TestDoctorReports rewrite the reports
// from full examinations:
//
//	WPD_TEST_UPDATE=1 go test -run TestDoctorReports ./internal/cli/e2e
const reportsEnv = "WPD_TEST_UPDATE"

// reportPath returns the file that holds the named report, between marks.
func reportPath(name string) string {
	if name == "s3" {
		return "../../../docs/operations/stores.md"
	}
	return "testdata/doctor-reports.md"
}

// TestDoctorReports: on the servers of the tests the doctor finds what the reports
// say, and leaves nothing. TestDoctor and TestDoctorUnsafe check the other reports.
func TestDoctorReports(t *testing.T) {
	stores.Each(t, func(t *testing.T, s *stores.Server) {
		bucket := s.URL(t)
		if writesReports() {
			writeReport(t, string(s.Kind()), bucket)
			return
		}
		code, stdout, stderr := clitest.Run("doctor", "--bucket", bucket, "--quick", "--rounds", "12", "--speed=false")
		require.Zero(t, code, "%s%s", stdout, stderr)
		requireReported(t, string(s.Kind()), stdout)
		b, err := drivers.Open(t.Context(), bucket, blobstore.Options{})
		require.NoError(t, err)
		defer b.Close() //nolint:errcheck // it was only read
		for key, err := range b.List(t.Context(), "", "") {
			t.Errorf("left %s, %v", key, err)
		}
	})
	if !writesReports() {
		return
	}
	t.Run("file", func(t *testing.T) { writeReport(t, "file", connect.FileURL(t.TempDir())) })
	for name, flaw := range flaws {
		t.Run(name, func(t *testing.T) {
			url, _ := unsafeBucket(t, flaw)
			writeReport(t, name, url, "--speed=false")
		})
	}
}

func writesReports() bool { return os.Getenv(reportsEnv) != "" }

// reports guards the file, and lets one examination run at a time that is for it.
var reports sync.Mutex

// cutReport splits a report's file before and after the report.
func cutReport(t *testing.T, name string) (before, report, after string) {
	t.Helper()
	page, err := os.ReadFile(reportPath(name))
	require.NoError(t, err)
	begin, end := fmt.Sprintf("<!-- doctor: %s -->\n", name), "<!-- end -->"
	before, rest, ok := strings.Cut(string(page), begin)
	require.True(t, ok, "%s has no %s", reportPath(name), begin)
	report, after, ok = strings.Cut(rest, end)
	require.True(t, ok, "%s has no %s after %s", reportPath(name), end, begin)
	return before + begin, report, end + after
}

func writeReport(t *testing.T, name, bucket string, more ...string) {
	reports.Lock()
	defer reports.Unlock()
	code, stdout, stderr := clitest.Run(append([]string{"doctor", "--bucket", bucket}, more...)...)
	told := ""
	if code != 0 {
		told = fmt.Sprintf("\n%sexit code %d\n", stderr, code)
	}
	line := strings.Join(append([]string{"wpd doctor --bucket '" + bucket + "'"}, more...), " ")
	before, _, after := cutReport(t, name)
	report := asShown(bucket, fmt.Sprintf("```\n$ %s\n%s%s```\n", line, stdout, told))
	require.NoError(t, os.WriteFile(reportPath(name), []byte(before+report+after), 0o644))
}

// requireReported checks that a report has the same promises and verdicts as what
// the doctor has printed, and the same words of the store for a conflict. How often the
// store hangs up in place of them is chance.
func requireReported(t *testing.T, name, printed string) {
	t.Helper()
	_, report, _ := cutReport(t, name)
	verdicts := regexp.MustCompile(`(?m)^(kept|broken|unclear) .*$|the store says \d+ .*$`)
	chance := regexp.MustCompile(`, and of 8 MiB hung up in \d+ attempts, after which the object was as before$`)
	told := func(text string) []string {
		all := verdicts.FindAllString(text, -1)
		for i, line := range all {
			all[i] = chance.ReplaceAllString(line, "")
		}
		return all
	}
	want, got := told(report), told(printed)
	require.GreaterOrEqual(t, len(got), 11)
	require.Equal(t, want, got, "%s is not what was found; see %s", reportPath(name), reportsEnv)
}

var scratchName = regexp.MustCompile(`doctor-[a-z0-9]{26}`)

// asShown leaves out of a report what is another each time.
func asShown(bucket, text string) string {
	u, err := url.Parse(bucket)
	if err != nil {
		return text
	}
	for _, name := range []string{u.Host, u.Path} {
		if name != "" {
			text = strings.ReplaceAll(text, name, map[bool]string{true: "/wpd", false: "wpd"}[name == u.Path])
		}
	}
	text = regexp.MustCompile(`(127\.0\.0\.1(:|%3A))\d+`).ReplaceAllString(text, "${1}9000")
	return scratchName.ReplaceAllString(text, "doctor-…")
}
