package httpapi

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// loadedNode is a process of the binary that WPD_BINARY names, with a memory limit of 512 MiB.
type loadedNode struct {
	b          *testing.B
	pid        int
	addr, grpc string
	client     *http.Client
	refused    atomic.Int64
}

func startLoadedNode(b *testing.B, flags ...string) *loadedNode {
	dir := b.TempDir()
	cmd := exec.Command(os.Getenv("WPD_BINARY"), "serve", "--bucket", "file://"+dir+"/objects", "--data-dir", dir+"/node", "--journal-copies", "1",
		"--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0", "--http-api", "--memory-limit", "512MiB", "--log-format", "json")
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env = []string{} // wpd refuses WPD_BINARY
	stderr, err := cmd.StderrPipe()
	require.NoError(b, err)
	require.NoError(b, cmd.Start())
	b.Cleanup(func() {
		require.NoError(b, cmd.Process.Kill())
		_ = cmd.Wait() // it was killed
	})
	open := regexp.MustCompile(`wpd is open.*"listen":"(.*?)","http_listen":"(.*?)"`)
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		if m := open.FindStringSubmatch(lines.Text()); m != nil {
			go func() { _, _ = io.Copy(io.Discard, stderr) }()
			return &loadedNode{b: b, pid: cmd.Process.Pid, grpc: m[1], addr: m[2], client: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}}
		}
	}
	b.Fatal("the node did not start")
	return nil
}

// call returns the headers of a response, or nil if it failed.
func (n *loadedNode) call(method, path string, body []byte) http.Header {
	r, _ := http.NewRequest(method, "http://"+n.addr+streamPrefix+path, bytes.NewReader(body)) // the URL is well-formed
	r.Header.Set("Content-Type", jsonType)
	resp, err := n.client.Do(r)
	if err == nil {
		defer resp.Body.Close()
		_, err = io.Copy(io.Discard, resp.Body)
	}
	if err != nil || resp.StatusCode >= 300 {
		n.refused.Add(1)
		return nil
	}
	return resp.Header
}

// p99 reads a whole stream again and again for two seconds.
func (n *loadedNode) p99(name string) float64 {
	var seconds []float64
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); {
		began := time.Now()
		for h := n.call("GET", name, nil); h != nil && h.Get("Stream-Up-To-Date") == ""; {
			h = n.call("GET", name+"?offset="+h.Get("Stream-Next-Offset"), nil)
		}
		seconds = append(seconds, time.Since(began).Seconds())
	}
	slices.Sort(seconds)
	return seconds[len(seconds)*99/100]
}

// stall opens connections that read the status line and no more. It returns when all have it.
func (n *loadedNode) stall(count int, path func(i int) string) (closeAll func()) {
	var conns []net.Conn
	var answered sync.WaitGroup
	for i := range count {
		c, err := net.Dial("tcp", n.addr)
		require.NoError(n.b, err)
		conns = append(conns, c)
		answered.Go(func() {
			_, err := fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", path(i))
			if assert.NoError(n.b, err) {
				_, _ = c.Read(make([]byte, 16)) // the node may have closed it as idle
			}
		})
	}
	answered.Wait()
	return func() {
		for _, c := range conns {
			_ = c.Close()
		}
	}
}

// BenchmarkOverload measures a healthy reader beside stalled ones, and then the peak memory
// under all loads at once. Run it with -benchtime 1x.
func BenchmarkOverload(b *testing.B) {
	if os.Getenv("WPD_BINARY") == "" {
		b.Skip("WPD_BINARY must name the wpd program")
	}
	b.Run("plain", func(b *testing.B) { overload(b, startLoadedNode(b)) })
	b.Run("encrypted", func(b *testing.B) {
		dir := b.TempDir()
		out, err := exec.Command(os.Getenv("WPD_BINARY"), "key", "generate", dir+"/master.key").CombinedOutput()
		require.NoError(b, err, "%s", out)
		overload(b, startLoadedNode(b, "--key-store", "file://"+dir+"/keys", "--master-key-file", dir+"/master.key", "--encrypt-new-logs"))
	})
}

func overload(b *testing.B, n *loadedNode) {
	array := func(entries int) []byte {
		return []byte("[" + strings.Repeat(`,"`+strings.Repeat("x", 1022)+`"`, entries)[1:] + "]")
	}
	large, offsets := array(3900), []string{"-1"}
	for _, name := range []string{"backlog", "journal", "bucket"} {
		n.call("PUT", name, nil)
	}
	out, err := exec.Command(os.Getenv("WPD_BINARY"), "log", "set", "journal", "--durability", "journal", "--addr", n.grpc).CombinedOutput()
	require.NoError(b, err, "%s", out)
	for range 63 {
		offsets = append(offsets, n.call("POST", "backlog", large).Get("Stream-Next-Offset"))
	}
	n.call("POST", "backlog", large)
	n.call("PUT", "healthy", array(256))
	reader := func(i int) string {
		return streamPrefix + "backlog?offset=" + offsets[i/2%len(offsets)] + []string{"", "&live=sse"}[i%2]
	}

	var ratios, arriving []float64
	for range 3 {
		alone := n.p99("healthy")
		meanwhile := make(chan float64)
		go func() { meanwhile <- n.p99("healthy") }()
		closeAll := n.stall(1000, reader)
		arriving = append(arriving, <-meanwhile)
		time.Sleep(3 * time.Second) // until their sockets are full
		ratios = append(ratios, n.p99("healthy")/alone)
		closeAll()
		time.Sleep(time.Second / 2)
	}
	slices.Sort(ratios)
	slices.Sort(arriving)
	b.ReportMetric(ratios[1], "p99-beside/alone")
	b.ReportMetric(arriving[1], "p99-arriving-s")
	b.ReportMetric(float64(n.refused.Swap(0)), "reads-refused")

	defer n.stall(1100, func(int) string { return "/healthz" })()
	var load sync.WaitGroup
	for i := range 64 {
		load.Go(func() {
			for range 3 {
				n.call("POST", []string{"bucket", "journal"}[i%2], large)
			}
		})
	}
	defer n.stall(1000, reader)()
	n.p99("healthy")
	load.Wait()
	b.ReportMetric(float64(n.refused.Load()), "mix-refused")
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.pid))
	require.NoError(b, err)
	peak, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindSubmatch(status)[1]))
	require.NoError(b, err)
	b.ReportMetric(float64(peak>>10), "peak-RSS-MiB")
}
