//go:build !wpd_no_http

package node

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
	h(w, httptest.NewRequest(http.MethodGet, profilesPrefix+path, nil))
	return w
}

func TestProfileResponses(t *testing.T) {
	pc := reflect.ValueOf(serveNamedProfile).Pointer()
	for _, c := range []struct {
		handler http.HandlerFunc
		path    string
		code    int
		text    string
	}{
		{serveNamedProfile, "", 200, `href="mutex?debug=1"`},
		{serveNamedProfile, "heap?debug=1&gc=1", 200, "heap profile"},
		{serveNamedProfile, "goroutine?debug=2", 200, "TestProfileResponses"},
		{serveNamedProfile, "hea", 404, `no profile "hea"`},
		{serveNamedProfile, "heap?debug=yes", 400, `debug is "yes"`},
		{serveNamedProfile, "heap?debug=1&seconds=1", 400, "no text form"},
		{serveNamedProfile, "heap?seconds=0", 400, `seconds is "0"`},
		{serveCPUProfile, "profile?seconds=NaN", 400, `seconds is "NaN"`},
		{serveTrace, "trace?seconds=0.01", 200, " trace\x00"},
		{serveCommandLine, "cmdline", 200, "node.test"},
		{serveSymbols, fmt.Sprintf("symbol?0x1+%#x", pc), 200, fmt.Sprintf("num_symbols: 1\n%#x github.com/wpd-io/wpd/node.serveNamedProfile\n", pc)},
	} {
		w := get(c.handler, c.path)
		require.Equal(t, c.code, w.Code, c.path)
		require.Contains(t, w.Body.String(), c.text, c.path)
	}
	w := httptest.NewRecorder()
	serveSymbols(w, httptest.NewRequest(http.MethodPost, profilesPrefix+"symbol", strings.NewReader(fmt.Sprintf("%#x", pc))))
	require.Contains(t, w.Body.String(), "node.serveNamedProfile")
}

func TestCPUProfile(t *testing.T) {
	p, err := profile.Parse(get(serveCPUProfile, "profile?seconds=0.01").Body)
	require.NoError(t, err)
	require.Equal(t, "cpu", p.PeriodType.Type)

	require.NoError(t, pprof.StartCPUProfile(io.Discard))
	defer pprof.StopCPUProfile()
	w := get(serveCPUProfile, "profile")
	require.Equal(t, http.StatusInternalServerError, w.Code)
	require.Contains(t, w.Body.String(), "already in use")
}

var things = pprof.NewProfile("things")

func TestProfileDifference(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		add := func(keys ...int) {
			for _, key := range keys {
				things.Add(key, 0)
				t.Cleanup(func() { things.Remove(key) })
			}
		}
		count := func(path string) (n int64) {
			p, err := profile.Parse(get(serveNamedProfile, path).Body)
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
