package profiles

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/google/pprof/profile"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func get(h http.HandlerFunc, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h(w, httptest.NewRequest(http.MethodGet, prefix+path, nil))
	return w
}

func TestResponses(t *testing.T) {
	pc := reflect.ValueOf(Named).Pointer()
	for _, c := range []struct {
		handler http.HandlerFunc
		path    string
		code    int
		text    string
	}{
		{Named, "", 200, `href="mutex?debug=1"`},
		{Named, "heap?debug=1&gc=1", 200, "heap profile"},
		{Named, "goroutine?debug=2", 200, "TestResponses"},
		{Named, "hea", 404, `no profile "hea"`},
		{Named, "heap?debug=yes", 400, `debug is "yes"`},
		{Named, "heap?debug=1&seconds=1", 400, "no text form"},
		{Named, "heap?seconds=0", 400, `seconds is "0"`},
		{CPU, "profile?seconds=NaN", 400, `seconds is "NaN"`},
		{Trace, "trace?seconds=0.01", 200, " trace\x00"},
		{CommandLine, "cmdline", 200, "profiles.test"},
		{Symbols, fmt.Sprintf("symbol?0x1+%#x", pc), 200, fmt.Sprintf("num_symbols: 1\n%#x github.com/wpd-io/wpd/internal/telemetry/profiles.Named\n", pc)},
	} {
		w := get(c.handler, c.path)
		require.Equal(t, c.code, w.Code, c.path)
		require.Contains(t, w.Body.String(), c.text, c.path)
	}
	w := httptest.NewRecorder()
	Symbols(w, httptest.NewRequest(http.MethodPost, prefix+"symbol", strings.NewReader(fmt.Sprintf("%#x", pc))))
	require.Contains(t, w.Body.String(), "profiles.Named")
}

func TestCPU(t *testing.T) {
	p, err := profile.Parse(get(CPU, "profile?seconds=0.01").Body)
	require.NoError(t, err)
	require.Equal(t, "cpu", p.PeriodType.Type)

	require.NoError(t, pprof.StartCPUProfile(io.Discard))
	defer pprof.StopCPUProfile()
	w := get(CPU, "profile")
	require.Equal(t, http.StatusInternalServerError, w.Code)
	require.Contains(t, w.Body.String(), "already in use")
}

var things = pprof.NewProfile("things")

func TestDifference(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		add := func(keys ...int) {
			for _, key := range keys {
				things.Add(key, 0)
				t.Cleanup(func() { things.Remove(key) })
			}
		}
		count := func(path string) (n int64) {
			p, err := profile.Parse(get(Named, path).Body)
			require.NoError(t, err)
			for _, s := range p.Sample {
				n += s.Value[0]
			}
			return n
		}
		add(1, 2, 3)
		time.AfterFunc(time.Second, func() { add(4, 5) })
		require.EqualValues(t, 2, count("things?seconds=2"))
		require.EqualValues(t, 5, count("things"))
	})
}
