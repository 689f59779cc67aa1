package node_test

import (
	"cmp"
	"encoding/pem"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// BenchmarkCloudThroughSDK is the default case of BenchmarkCloudRealTime through the S3 SDK, beside that case itself.
// The server runs in this process and checks no SHA-256. Run it several times with -benchtime 1x, so that the cases take turns.
func BenchmarkCloudThroughSDK(b *testing.B) {
	for _, load := range []cloudLoad{
		{name: "model"},
		{name: "http", bucket: slowS3(false, "")},
		{name: "http-unsigned", bucket: slowS3(false, "&unsigned_payload=true")},
		{name: "https", bucket: slowS3(true, "")},
		{name: "http-8MiB-1KiB", bucket: slowS3(false, ""), entryBytes: 1 << 10, bytes: 256 << 20, inFlight: 8 << 20},
	} {
		load.entryBytes = cmp.Or(load.entryBytes, 512<<10)
		load.bytes = cmp.Or(load.bytes, 1<<30)
		b.Run(load.name, func(b *testing.B) { load.measure(b, func(run func(testing.TB)) { run(b) }) })
	}
}

// slowS3 returns a cloudLoad.bucket on a server with the latencies and the rate of the model of S3.
func slowS3(withTLS bool, params string) func(testing.TB, uint64) string {
	return func(tb testing.TB, seed uint64) string {
		fakes3.Setenv(tb)
		server := httptest.NewUnstartedServer(&delayedS3{Handler: fakes3.New(), rnd: rand.New(rand.NewPCG(seed, 0))})
		tb.Cleanup(server.Close)
		if withTLS {
			server.StartTLS()
			bundle := filepath.Join(tb.TempDir(), "ca.pem")
			require.NoError(tb, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
			tb.Setenv("AWS_CA_BUNDLE", bundle)
		} else {
			server.Start()
		}
		return "s3://wpd?region=us-east-1&use_path_style=true&endpoint=" + server.URL + params
	}
}

// delayedS3 makes each request take the model's time. As in the model, an object appears only at the end of that.
type delayedS3 struct {
	http.Handler
	mu  sync.Mutex
	rnd *rand.Rand
}

func (s *delayedS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	profile := cloudmodel.S3()
	isPut := r.Method == http.MethodPut
	latency := profile.Read
	if isPut {
		latency = profile.Create
	}
	s.mu.Lock()
	d := delay{due: time.Now().Add(latency.Draw(s.rnd)), rate: profile.BytesPerSecond}
	s.mu.Unlock()
	if isPut {
		r.Body = &delayedBody{ReadCloser: r.Body, delay: d, size: r.ContentLength}
	} else {
		w = &delayedResponse{ResponseWriter: w, delay: d}
	}
	s.Handler.ServeHTTP(w, r)
}

type delay struct {
	due  time.Time // without the transfer
	rate int64
}

func (d delay) wait(bytes int64) {
	transfer := time.Duration(bytes) * time.Second / time.Duration(d.rate)
	time.Sleep(time.Until(d.due.Add(transfer)))
}

type delayedBody struct {
	io.ReadCloser
	delay
	size int64
}

func (b *delayedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		b.wait(b.size)
	}
	return n, err
}

type delayedResponse struct {
	http.ResponseWriter
	delay
}

func (w *delayedResponse) WriteHeader(status int) {
	size, _ := strconv.ParseInt(w.Header().Get("Content-Length"), 10, 64) // 0 if there is none
	w.wait(size)
	w.ResponseWriter.WriteHeader(status)
}
