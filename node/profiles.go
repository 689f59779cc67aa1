//go:build !wpd_no_http

package node

import (
	"bytes"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// These handlers serve the profiles of the process to go tool pprof and go tool trace. They stand in for net/http/pprof,
// whose import adds routes to http.DefaultServeMux. A program that embeds a node would then serve them without any
// authorization.

const (
	profilesPrefix = "/debug/pprof/"
	// profileSecondsMax keeps a duration far from overflow.
	profileSecondsMax = 24 * 60 * 60
	// profileSendTime is how long a response may take after its recording has ended.
	profileSendTime = 2 * time.Minute
	// addressBytesMax bounds the body of a request for symbols.
	addressBytesMax = 16 << 20

	plainText, octetStream = "text/plain; charset=utf-8", "application/octet-stream"
)

// serveNamedProfile serves the runtime's profile that the path names, for example heap, or a list of all.
// With debug=N it is text, with gc=1 a collection runs first, and with seconds=N it holds
// only what changes in that time.
func serveNamedProfile(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, profilesPrefix)
	if name == "" {
		listProfiles(w)
		return
	}
	p := pprof.Lookup(name)
	if p == nil {
		refuseProfile(w, http.StatusNotFound, "there is no profile %.100q; %s lists them", name, profilesPrefix)
		return
	}
	debug, ok := numberParam(w, r, "debug")
	if !ok {
		return
	}
	gc, ok := numberParam(w, r, "gc")
	if !ok {
		return
	}
	if r.FormValue("seconds") != "" {
		if debug != 0 {
			refuseProfile(w, http.StatusBadRequest, "a profile over some seconds has no text form: leave out debug or seconds")
		} else if d, ok := secondsParam(w, r, 0); ok {
			profileDifference(w, r, p, d)
		}
		return
	}
	if gc > 0 && name == "heap" {
		runtime.GC()
	}
	if debug != 0 {
		setType(w, plainText)
	} else {
		setDownload(w, name)
	}
	_ = p.WriteTo(w, debug) // the caller has left
}

func listProfiles(w http.ResponseWriter) {
	setType(w, "text/html; charset=utf-8")
	var page strings.Builder
	page.WriteString("<!doctype html>\n<title>Profiles</title>\n<ul>\n")
	for _, p := range pprof.Profiles() {
		fmt.Fprintf(&page, "<li><a href=\"%s?debug=1\">%[1]s</a> (%d)\n", html.EscapeString(p.Name()), p.Count())
	}
	page.WriteString(`<li><a href="goroutine?debug=2">the stack of each goroutine</a>
<li><a href="profile?seconds=30">profile</a> of the CPU, for 30 s
<li><a href="trace?seconds=1">trace</a> of the execution, for 1 s
<li><a href="cmdline">cmdline</a>
</ul>
`)
	_, _ = io.WriteString(w, page.String()) // the caller has left
}

// profileDifference serves what a profile gains within d.
func profileDifference(w http.ResponseWriter, r *http.Request, p *pprof.Profile, d time.Duration) {
	var both [2]*profile.Profile
	for i := range both {
		if i > 0 && retry.Sleep(r.Context(), d) != nil {
			return
		}
		var data bytes.Buffer
		err := p.WriteTo(&data, 0)
		if err == nil {
			both[i], err = profile.Parse(&data)
		}
		if err != nil {
			refuseProfile(w, http.StatusInternalServerError, "read profile %s: %v", p.Name(), err)
			return
		}
	}
	both[0].Scale(-1)
	gained, err := profile.Merge(both[:])
	if err != nil {
		refuseProfile(w, http.StatusInternalServerError, "subtract two profiles of %s: %v", p.Name(), err)
		return
	}
	gained.TimeNanos, gained.DurationNanos = both[1].TimeNanos, both[1].TimeNanos-both[0].TimeNanos
	setDownload(w, p.Name()+"-delta")
	_ = gained.Write(w) // the caller has left
}

// serveCPUProfile records a CPU profile for seconds=N, by default 30.
func serveCPUProfile(w http.ResponseWriter, r *http.Request) {
	recordProfile(w, r, "profile", 30*time.Second, pprof.StartCPUProfile, pprof.StopCPUProfile)
}

// serveTrace records an execution trace for seconds=N, by default 1.
func serveTrace(w http.ResponseWriter, r *http.Request) {
	recordProfile(w, r, "trace", time.Second, trace.Start, trace.Stop)
}

func recordProfile(w http.ResponseWriter, r *http.Request, name string, usual time.Duration, start func(io.Writer) error, stop func()) {
	d, ok := secondsParam(w, r, usual)
	if !ok {
		return
	}
	setDownload(w, name) // before start, which may write at once
	if err := start(w); err != nil {
		refuseProfile(w, http.StatusInternalServerError, "start the %s: %v", name, err)
		return
	}
	defer stop()
	_ = retry.Sleep(r.Context(), d) // the caller has left
}

// serveCommandLine serves the arguments of the process, separated by zero bytes.
func serveCommandLine(w http.ResponseWriter, _ *http.Request) {
	setType(w, plainText)
	_, _ = io.WriteString(w, strings.Join(os.Args, "\x00")) // the caller has left
}

// serveSymbols names the functions at addresses, which are separated by + in the body of a POST or
// in the query. Unknown addresses get no line.
func serveSymbols(w http.ResponseWriter, r *http.Request) {
	addresses := r.URL.RawQuery
	if r.Method == http.MethodPost {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, addressBytesMax))
		if err != nil {
			refuseProfile(w, http.StatusBadRequest, "read the addresses: %v", err)
			return
		}
		addresses = string(body)
	}
	setType(w, plainText)
	fmt.Fprintln(w, "num_symbols: 1") // to pprof, any positive number means that there are symbols
	for word := range strings.SplitSeq(addresses, "+") {
		if pc, err := strconv.ParseUint(strings.TrimSpace(word), 0, 64); err == nil {
			if f := runtime.FuncForPC(uintptr(pc)); f != nil {
				fmt.Fprintf(w, "%#x %s\n", pc, f.Name())
			}
		}
	}
}

// secondsParam reads the parameter seconds, and lets the response take that much longer.
func secondsParam(w http.ResponseWriter, r *http.Request, usual time.Duration) (_ time.Duration, ok bool) {
	d := usual
	if text := r.FormValue("seconds"); text != "" {
		seconds, err := strconv.ParseFloat(text, 64)
		if err != nil || !(seconds > 0 && seconds <= profileSecondsMax) {
			refuseProfile(w, http.StatusBadRequest, "seconds is %.20q; want a number above 0, at most %d", text, profileSecondsMax)
			return 0, false
		}
		d = time.Duration(seconds * float64(time.Second))
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(d + profileSendTime)) // not every writer has a deadline
	return d, true
}

// numberParam reads a parameter that is 0 if it is absent.
func numberParam(w http.ResponseWriter, r *http.Request, name string) (_ int, ok bool) {
	text := r.FormValue(name)
	n, err := strconv.Atoi(text)
	if err != nil && text != "" {
		refuseProfile(w, http.StatusBadRequest, "%s is %.20q; want a whole number", name, text)
		return 0, false
	}
	return n, true
}

func setType(w http.ResponseWriter, contentType string) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
}

func setDownload(w http.ResponseWriter, name string) {
	setType(w, octetStream)
	w.Header().Set("Content-Disposition", "attachment; filename="+strconv.Quote(name))
}

// refuseProfile sends an error, with the header that makes go tool pprof show its text.
func refuseProfile(w http.ResponseWriter, code int, format string, args ...any) {
	w.Header().Del("Content-Disposition")
	w.Header().Set("X-Go-Pprof", "1")
	http.Error(w, fmt.Sprintf(format, args...), code)
}
