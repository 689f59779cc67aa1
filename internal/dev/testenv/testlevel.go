package testenv

import (
	"os"
	"testing"
)

// FullSetting is the environment entry that selects the full run.
const FullSetting = "WPD_TEST_FULL=1"

// Full reports whether this is the full run. A run that records figures (package
// testcluster/figures) is always full, so that it skips none of its tests.
func Full() bool { return os.Getenv("WPD_TEST_FULL") == "1" || os.Getenv("WPD_FIGURES") != "" }

// FullSize reports whether this is the full run with all its seeds and sizes.
func FullSize() bool {
	if os.Getenv("WPD_FIGURES") != "" {
		return true
	}
	return Full() && os.Getenv("WPD_TEST_SIZE") != "gate"
}

// FullOnly skips the test outside the full run. The reason says why it is not a quick test.
func FullOnly(t testing.TB, reason string) {
	t.Helper()
	if !Full() {
		t.Skipf("%s: runs with %s", reason, FullSetting)
	}
}

// Slow leaves a longer variant of another test to the gate, which sets the build tag slow, and to the
// full run. It is never for the only test of a behaviour.
func Slow(t testing.TB) {
	t.Helper()
	if !slow && !Full() {
		t.Skip("a longer variant of another test: runs with -tags slow")
	}
}

// Pick returns full at [FullSize] and quick otherwise, for example a number of seeds.
// Call it inside a test, not for a package variable: go test's result cache notices only
// the environment that a running test reads.
func Pick[T any](quick, full T) T {
	if FullSize() {
		return full
	}
	return quick
}

// Cases returns all in the full run, whatever its size, and some otherwise. Use it instead of [Pick] where the
// values differ in kind, so that the run before a release leaves out no case.
func Cases[T any](some, all T) T {
	if Full() {
		return all
	}
	return some
}

// Scale returns gate under the build tag slow and in the full run, and plain otherwise. It sizes a test that
// plain "go test" runs with fewer seeds, rounds or bytes. Call it inside a test, as [Pick].
func Scale[T any](plain, gate T) T {
	if slow || Full() {
		return gate
	}
	return plain
}
