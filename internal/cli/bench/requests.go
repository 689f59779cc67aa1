package bench

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// requestsMetric counts what a server asks of its object store, in all its
// series together.
const requestsMetric = "wpd_blobstore_requests_total"

// metricsBytesMax is more than any server's metrics take.
const metricsBytesMax = 16 << 20

// requestCounts are attempts made at an object store, by kind.
type requestCounts struct {
	Create uint64 `json:"create"`
	Read   uint64 `json:"read"`
	List   uint64 `json:"list"`
	Delete uint64 `json:"delete"`
}

// of is the count of a kind, by its name in metrics.
func (r *requestCounts) of(kind string) *uint64 {
	return map[string]*uint64{"create": &r.Create, "read": &r.Read, "list": &r.List, "delete": &r.Delete}[kind]
}

func (r requestCounts) plus(x requestCounts) requestCounts {
	return requestCounts{r.Create + x.Create, r.Read + x.Read, r.List + x.List, r.Delete + x.Delete}
}

func (r requestCounts) minus(x requestCounts) requestCounts {
	return requestCounts{r.Create - x.Create, r.Read - x.Read, r.List - x.List, r.Delete - x.Delete}
}

// requestsIn is what this process has asked of a store, by the metrics that its
// bucket was opened with.
func requestsIn(metrics prometheus.Gatherer) (r requestCounts, err error) {
	families, err := metrics.Gather()
	if err != nil {
		return r, err
	}
	for _, f := range families {
		if f.GetName() != requestsMetric {
			continue
		}
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				if n := r.of(l.GetValue()); n != nil && l.GetName() == "op" {
					*n += uint64(m.GetCounter().GetValue())
				}
			}
		}
	}
	return r, nil
}

// metricsAddr is where the metrics of a server can be had, which was dialled at
// a host.
func metricsAddr(dialled string, s *adminv1.GetStatusResponse) (string, error) {
	for _, l := range s.GetListeners() {
		if l.GetName() != "http" {
			continue
		}
		host, port, err := net.SplitHostPort(l.GetAddr())
		if err != nil {
			return "", fmt.Errorf("HTTP listener of the server: %w", err)
		}
		switch ip := net.ParseIP(host); {
		case ip.IsUnspecified():
			host = dialled // it listens everywhere
		case ip.IsLoopback() && !isLoopback(dialled):
			return "", fmt.Errorf("the server's metrics are on its own loopback, %s", l.GetAddr())
		}
		return net.JoinHostPort(host, port), nil
	}
	return "", errors.New("the server has no HTTP listener, and so no metrics")
}

func isLoopback(host string) bool {
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// storeRequests asks a server's metrics how often it has asked its store so
// far.
func storeRequests(ctx context.Context, dialled connect.Target, s *adminv1.GetStatusResponse) (uint64, error) {
	return askMetric(ctx, dialled, s, requestsMetric, "")
}

// storeReads is storeRequests, but only those that read.
func storeReads(ctx context.Context, dialled connect.Target, s *adminv1.GetStatusResponse) (uint64, error) {
	return askMetric(ctx, dialled, s, requestsMetric, `op="read"`)
}

// storeRequestsByKind is storeRequests, apart.
func storeRequestsByKind(ctx context.Context, dialled connect.Target, s *adminv1.GetStatusResponse) (r requestCounts, err error) {
	metrics, err := askMetrics(ctx, dialled, s)
	if err != nil {
		return r, err
	}
	for _, kind := range []string{"create", "read", "list", "delete"} {
		if *r.of(kind), err = sumMetric(bytes.NewReader(metrics), requestsMetric, `op="`+kind+`"`); err != nil {
			return r, err
		}
	}
	return r, nil
}

// askMetric asks a server's metrics for the sum of a counter's series that have a
// label.
func askMetric(ctx context.Context, dialled connect.Target, s *adminv1.GetStatusResponse, name, label string) (uint64, error) {
	metrics, err := askMetrics(ctx, dialled, s)
	if err != nil {
		return 0, err
	}
	return sumMetric(bytes.NewReader(metrics), name, label)
}

// askMetrics gets a server's metrics, in Prometheus' text format.
func askMetrics(ctx context.Context, dialled connect.Target, s *adminv1.GetStatusResponse) ([]byte, error) {
	addr, err := metricsAddr(firstHost(dialled), s)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	response, err := dialled.Get(ctx, addr, "/metrics")
	if err != nil {
		return nil, err
	}
	defer response.Body.Close() //nolint:errcheck // it was read only
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", response.Request.URL, response.Status)
	}
	metrics, err := io.ReadAll(io.LimitReader(response.Body, metricsBytesMax))
	if err != nil {
		return nil, fmt.Errorf("GET %s: %w", response.Request.URL, err)
	}
	return metrics, nil
}

// sumMetric adds up the series of a counter in Prometheus' text format that have
// a label; all of them, if that is empty.
func sumMetric(r io.Reader, name, label string) (uint64, error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	var sum float64
	found := false
	for lines.Scan() {
		rest, ok := strings.CutPrefix(lines.Text(), name)
		if !ok || rest == "" || rest[0] != '{' && rest[0] != ' ' {
			continue
		}
		value := strings.Fields(rest[strings.LastIndexByte(rest, '}')+1:])
		if len(value) == 0 {
			return 0, fmt.Errorf("%q has no value", lines.Text())
		}
		v, err := strconv.ParseFloat(value[0], 64)
		if err != nil || !(v >= 0) {
			return 0, fmt.Errorf("%q has no number", lines.Text())
		}
		if found = true; strings.Contains(rest, label) {
			sum += v
		}
	}
	if err := lines.Err(); err != nil {
		return 0, err
	}
	if !found {
		return 0, fmt.Errorf("no metric %s", name)
	}
	return uint64(sum), nil
}
