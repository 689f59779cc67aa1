// Package console serves the web console at /ui/: the files that are built from web/ into dist/,
// and the calls that the page makes. docs/operations/monitor.md#the-web-console describes it for users.
//
// A call is POST /ui/api/NAME with a JSON body. NAME is a gRPC method, which runs through the gRPC
// server's own handlers and rules, or one of the few "console/" calls for what those methods lack.
package console

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Node is the node as the console needs it. The other methods are called only after Ready has
// returned nil. Only Invoke checks permissions.
type Node interface {
	// Ready waits until the node can serve.
	Ready(ctx context.Context) error
	// Invoke runs a gRPC method.
	Invoke(ctx context.Context, c logcall.LocalRPC) *logv1.Error
	// Confirm waits until the metadata have all that was committed before the call.
	Confirm(ctx context.Context) error
	// View runs f on the metadata.
	View(f func(*fsm.State))
	// Rows returns index rows of a log, beginning with the one that holds from.
	Rows(ctx context.Context, log fragment.LogID, from fragment.LSN, most int) ([]fragment.Row, error)
	// List is that of logservice.Catalog.
	List(ctx context.Context, r logservice.Listing) ([]api.LogInfo, error)
	// Cursors returns the cursors of all logs.
	Cursors(ctx context.Context) ([]cursors.OfLog, error)
	// Groups returns all Kafka consumer groups.
	Groups(ctx context.Context) (*logv1.ListGroupsResponse, error)
	// Self describes the node.
	Self() Self
	// Survey asks all nodes how they are. It returns what it has soon after ctx ends.
	Survey(ctx context.Context) Survey
}

// Self describes the node that serves the console.
type Self struct {
	Node      string `json:"node"`
	ClusterID string `json:"clusterId"`
	Version   string `json:"version"`
	Addr      string `json:"addr"` // of gRPC; empty: none
	TLS       bool   `json:"tls"`
	// Leaderless is set while the node knows of no leader. Its metadata may then be out of date.
	Leaderless bool `json:"leaderless"`
}

// Survey is what the nodes of a cluster said at one time.
type Survey struct {
	Cluster *adminv1.GetClusterResponse
	Bucket  string
	// LeaderErr says why no leader answered. Members then lack roles, leases and loads.
	LeaderErr error
	Members   []Member // by name
}

// Member is one node of a Survey.
type Member struct {
	Node   *adminv1.Node
	Status *adminv1.GetStatusResponse // nil if Err is set
	Err    error
	GC     api.GCNode
}

// Config configures a console.
type Config struct {
	Node Node
	Logs BrowseLogs
	Auth *auth.Authorizer // nil: nothing is checked
	// Incarnation returns an id that changes when the cluster is recovered: see positions.History.
	Incarnation func() uint64
	// UploadInterval is how long entries may wait for their upload by design.
	UploadInterval time.Duration
	Logger         *slog.Logger
}

type console struct {
	Config
	bodies  *listenerbudget.Pool // of the requests in progress
	monitor monitor
	sizes   shared[map[fragment.LogID]logSize]
	cursors shared[[]cursors.OfLog]
	groups  shared[*logv1.ListGroupsResponse]
	own     map[string]ownCall

	searches searches
}

const apiPrefix = "/ui/api/"

// New returns the handler of /ui and all below it. The caller checks Origin and Host, and limits
// the number of requests.
func New(cfg Config) http.Handler {
	c := &console{Config: cfg, bodies: listenerbudget.NewPool(bodiesBytesMax, listenerbudget.Exact)}
	c.own = map[string]ownCall{
		topicRecords:            handle(newRecordReader(cfg).read),
		"console/TopicSettings": handle(topicSettings),

		previewCall: handle(c.preview),
		confirmCall: handle(c.confirm),

		"console/WhoAmI":     handle(c.whoAmI),
		"console/Overview":   handle(c.overview),
		"console/Usage":      handle(c.usage),
		"console/SearchLogs": handle(c.searchLogs),
		"console/GetLog":     handle(c.getLog),
		"console/GetStorage": handle(c.storage),
		"console/Consumers":  handle(c.consumers),
		"console/Groups":     handle(c.listGroups),
	}
	return c
}

func (c *console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name, ok := strings.CutPrefix(r.URL.Path, apiPrefix)
	if !ok {
		serveFile(w, r)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	// A page of another origin can send JSON only after a preflight, which is refused here.
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); r.Method != http.MethodPost || kind != "application/json" {
		c.fail(w, r, fmt.Errorf("%w: a call must be a POST with Content-Type application/json", api.ErrInvalid))
		return
	}
	switch own := c.own[name]; {
	case own != nil:
		c.serveOwn(w, r, name, own)
	case methods[name] != 0:
		c.serveRPC(w, r, name)
	default:
		c.fail(w, r, fmt.Errorf("the console's call %.200q: %w", name, api.ErrNotFound))
	}
}

// rpcError is the failure of Node.Invoke, which the page gets unchanged.
type rpcError struct{ detail *logv1.Error }

func (e rpcError) Error() string { return e.detail.GetMessage() }

// Is matches only ErrUnavailable. With ErrNotAllowed, a denial would be audited twice.
func (e rpcError) Is(target error) bool {
	return target == api.ErrUnavailable && e.detail.GetReason() == logv1.ErrorReason_ERROR_REASON_UNAVAILABLE
}

func (c *console) fail(w http.ResponseWriter, r *http.Request, err error) {
	if x, ok := errors.AsType[rpcError](err); ok {
		writeError(w, x.detail)
		return
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		err = fmt.Errorf("%w: %w", api.ErrUnavailable, err)
	}
	e := rpc.ToError(err)
	if e.GetReason() == logv1.ErrorReason_ERROR_REASON_UNSPECIFIED {
		c.Logger.Error("serve the console", "path", r.URL.Path, "err", err)
	}
	writeError(w, e)
}
