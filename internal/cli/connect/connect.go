package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/logservice"
)

const (
	// AddrEnv names the servers where --addr does not.
	AddrEnv = "WPD_ADDR"
	// zoneEnv names the zone that a command runs in. wpd serve takes it as its setting zone.
	zoneEnv = "WPD_ZONE"
	// requireExistingEnv keeps an embedded node from founding a deployment.
	requireExistingEnv = "WPD_REQUIRE_EXISTING"
	// AddrDefault is where wpd dev and wpd serve listen.
	AddrDefault = config.AddrDefault
	// dialWait is how long a server may take to answer at all, if --timeout
	// allows so much. A server that is silent for longer is taken to be down.
	dialWait = 10 * time.Second
)

// AddFlags adds the flags that say which service a command is about: a
// server, or a node within this very process.
func AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSlice("addr", nil, "server addresses, separated by commas (default $"+AddrEnv+", or else "+AddrDefault+")")
	f.Duration("timeout", 0, "give up after this long (0: never)")
	f.String("bucket", "", "directory or URL of a bucket; runs an embedded node in this process instead of using a server")
	f.String("data-dir", "", "data directory of the embedded node")
	f.String("journal-dir", "", "journal directory of the embedded node, if that is not in its data directory")
	f.Bool(exit.UnsafeFlag[2:], false, "let the embedded node use a bucket that fails the safety check")
	_ = f.MarkHidden(exit.UnsafeFlag[2:]) // it is there; the error that it is for names it
	addHiddenKeyFlags(cmd)
	AddCredentialFlags(cmd)
}

// UsesKeys is the annotation of a command that uses the key flags itself, so that they go with --addr too.
const UsesKeys = "uses-keys"

var errJournalDir = errors.New("--journal-dir needs --bucket and --data-dir: only a node in this process reads journals")

// Target is what the flags of AddFlags say.
//
// No field or method may name a node.Node. Otherwise each command's package would compile all generic code in a node.
type Target struct {
	Addrs           string                // with commas
	Bucket, dataDir string                // of an embedded node; then addrs does not count
	journalDir      string                // of that node
	unsafeBucket    bool                  // that it works on all the same
	keys            node.EncryptionConfig // of that node
	requireExisting bool                  // that node founds no deployment
	settings        node.Config           // its other settings, from the environment
	timeout         time.Duration
	stderr          io.Writer

	credentials Credentials
	token       string
	certs       *certs.Source // nil: no TLS
}

// TargetOf reads and checks the flags of AddFlags or AddServerFlags.
func TargetOf(cmd *cobra.Command) (Target, error) {
	f := cmd.Flags()
	addrs, _ := f.GetStringSlice("addr")
	t := Target{stderr: cmd.ErrOrStderr()}
	t.timeout, _ = f.GetDuration("timeout")
	t.Bucket, _ = f.GetString("bucket")
	t.dataDir, _ = f.GetString("data-dir")
	t.journalDir, _ = f.GetString("journal-dir")
	t.unsafeBucket, _ = f.GetBool(exit.UnsafeFlag[2:])
	if err := refuseAtOnNode(cmd); err != nil {
		return t, err
	}
	switch {
	case t.timeout < 0:
		return t, exit.Usagef(cmd, "--timeout is %v; want a time, or 0 for none", t.timeout)
	case t.Bucket == "" && t.dataDir != "":
		return t, exit.Usagef(cmd, "--data-dir needs --bucket: both belong to a node in this process")
	case t.journalDir != "" && t.dataDir == "":
		return t, exit.UsageError(cmd, errJournalDir)
	case t.Bucket != "" && len(addrs) > 0:
		return t, exit.Usagef(cmd, "--addr and --bucket exclude each other: a server has its own bucket")
	case t.Bucket != "" && f.Changed("context"):
		return t, exit.Usagef(cmd, "--context and --bucket exclude each other: a server has its own bucket")
	case t.Bucket != "" && t.dataDir == "" && !strings.HasPrefix(t.Bucket, "mem:"):
		return t, exit.Usagef(cmd, "--bucket needs --data-dir: a node keeps its own state there. A stateless node has none: "+
			"give its --addr, or read its bucket through wpd serve --read-only")
	}
	if f.Changed("addr") && strings.Trim(strings.Join(addrs, ""), " ,") == "" {
		return t, exit.Usagef(cmd, "--addr is empty; want HOST:PORT")
	}
	if len(addrs) == 0 {
		addrs = strings.Split(os.Getenv(AddrEnv), ",")
	}
	t.Addrs = strings.Trim(strings.Join(addrs, ","), ", ")
	if t.Bucket == "" { // an embedded node needs no credentials
		if err := t.applyContext(cmd); err != nil {
			return t, err
		}
		if err := t.readCredentials(cmd); err != nil {
			return t, err
		}
	}
	t.Addrs = cmp.Or(t.Addrs, AddrDefault)
	var err error
	switch {
	case t.Bucket != "":
		if t.keys, err = KeysOf(cmd); err == nil {
			err = t.readSettings(cmd)
		}
	case cmd.Annotations[UsesKeys] != "":
	case f.Lookup("data-dir") != nil: // with AddServerFlags, the command itself may use the keys
		err = RefuseKeyFlags(cmd)
	}
	return t, err
}

// Client opens the service that the flags of AddFlags name, a server
// or a node in this process. ctx is the command's, and ends with --timeout.
// done closes everything and must be called, unless there is an error.
func Client(cmd *cobra.Command) (ctx context.Context, c *wpd.Client, done func() error, err error) {
	return connect(cmd, Target.Dial, func(t Target, ctx context.Context) (*node.Node, func() error, error) {
		n, err := openNode(ctx, t, t.settings)
		return n, n.Close, err
	})
}

// ClientAndCluster is Client, and also returns the UUID of the cluster.
func ClientAndCluster(cmd *cobra.Command) (ctx context.Context, c *wpd.Client, cluster string, done func() error, err error) {
	ctx, c, done, err = connect(cmd, func(t Target, ctx context.Context) (c *wpd.Client, err error) {
		c, cluster, err = t.dial(ctx)
		return c, err
	}, func(t Target, ctx context.Context) (*node.Node, func() error, error) {
		n, err := openNode(ctx, t, t.settings)
		if err != nil {
			return nil, nil, err
		}
		status, err := n.Status(ctx)
		if err != nil {
			return nil, nil, errors.Join(err, n.Close())
		}
		cluster = status.GetClusterId()
		return n, n.Close, nil
	})
	return ctx, c, cluster, done, err
}

// connect is Client with its own ways to dial a server, and to open and close an embedded node.
func connect(cmd *cobra.Command, dial func(Target, context.Context) (*wpd.Client, error), open func(Target, context.Context) (*node.Node, func() error, error)) (ctx context.Context, c *wpd.Client, done func() error, err error) {
	t, err := TargetOf(cmd)
	if err != nil {
		return nil, nil, nil, err
	}
	ctx, cancel := t.Context(cmd.Context())
	var closer func() error
	if t.Bucket != "" {
		t.warnOfIgnoredSettings(cmd)
		var n *node.Node
		if n, closer, err = open(t, ctx); err == nil {
			c = n.Client()
			warnOfUnsealed(cmd, n)
		}
	} else if c, err = dial(t, ctx); err == nil {
		closer = c.Close
	}
	if err != nil {
		cancel()
		return nil, nil, nil, err
	}
	return ctx, c, func() error {
		defer cancel()
		return closer()
	}, nil
}

// Context applies --timeout to ctx.
func (t Target) Context(ctx context.Context) (context.Context, context.CancelFunc) {
	if t.timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, t.timeout, fmt.Errorf("--timeout %v has passed: %w", t.timeout, context.DeadlineExceeded))
}

// OfflineBucket opens a bucket for a command that reads it without a node. done closes it and ends ctx.
func OfflineBucket(cmd *cobra.Command, url string) (ctx context.Context, store *blobstore.Bucket, done func() error, err error) {
	t := Target{}
	t.timeout, _ = cmd.Flags().GetDuration("timeout")
	switch {
	case cmd.Flags().Changed("addr"):
		return nil, nil, nil, exit.Usagef(cmd, "--addr and --bucket exclude each other: a server has its own bucket")
	case cmd.Flags().Changed("journal-dir"):
		return nil, nil, nil, exit.UsageError(cmd, errJournalDir)
	case t.timeout < 0:
		return nil, nil, nil, exit.Usagef(cmd, "--timeout is %v; want a time, or 0 for none", t.timeout)
	}
	ctx, cancel := t.Context(cmd.Context())
	if store, err = OpenExistingBucket(ctx, url); err != nil {
		cancel()
		return nil, nil, nil, err
	}
	return ctx, store, func() error { defer cancel(); return store.Close() }, nil
}

// openNode starts a node in this process, with the bucket and the data directory
// of the flags.
func openNode(ctx context.Context, t Target, cfg node.Config) (*node.Node, error) {
	cfg.Bucket, cfg.DataDir, cfg.UnsafeBucket = t.Bucket, t.dataDir, t.unsafeBucket
	cfg.JournalDir, cfg.Encryption = t.journalDir, t.keys
	cfg.RequireExisting = t.requireExisting
	cfg.TracerProvider = WiringOf(ctx).TracerProvider
	cfg.Migrated = func(summary string) { fmt.Fprintln(t.stderr, "warning: "+summary) }
	memory.PrepareWithin(&cfg.Log, cfg.MemoryLimit)
	n, err := node.Open(ctx, cfg)
	if errors.Is(err, node.ErrNoDeployment) {
		return nil, adviseNoDeployment(err)
	}
	return n, err
}

func adviseNoDeployment(err error) error {
	return exit.Advise(err, "check the bucket's URL and prefix; to found a new deployment, unset "+requireExistingEnv+", and require_existing in the file of settings")
}

// Dial connects to a server.
func (t Target) Dial(ctx context.Context) (*wpd.Client, error) {
	c, _, err := t.dial(ctx)
	return c, err
}

func (t Target) dial(ctx context.Context) (_ *wpd.Client, cluster string, _ error) {
	memory.TakeBallast(memory.ClientBallast)
	dialing, cancel := context.WithTimeout(ctx, dialWait)
	defer cancel()
	cfg := t.ClientConfig(ctx)
	cfg.CallerLimitsBytes = true
	s, err := client.Dial(dialing, cfg)
	if err != nil {
		return nil, "", t.unreachable(err)
	}
	c := wpd.NewClient(s, s.Close)
	c.SetTracerProvider(WiringOf(ctx).TracerProvider)
	return c, s.ClusterID(), nil
}

// unreachable says what to do about a server that does not answer.
func (t Target) unreachable(err error) error {
	if !errors.Is(err, wpd.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) {
		return AdviseTLS(err)
	}
	if errors.Is(err, errs.ErrSilentNode) {
		return exit.Advise(err, "if the node waits for its peers, start them, and run wpd cluster wait; the node's log says what it waits for")
	}
	if errs.Has[*logservice.ReachedError](err) {
		return exit.Advise(err, "the server runs, but cannot serve this call now: try again, and look at its log")
	}
	return exit.Advise(err, "start a server: wpd dev; or say where one is: --addr HOST:PORT, or "+AddrEnv)
}

// FileURL names a directory as a bucket.
func FileURL(dir string) string { return cmdline.FileURL(dir) }

// JoinDone ends a connection, and adds the error of that, if there was none
// before.
func JoinDone(err error, done func() error) error {
	if closing := done(); err == nil {
		return closing
	}
	return err
}

// WithClient connects, runs, and closes.
func WithClient(cmd *cobra.Command, run func(ctx context.Context, c *wpd.Client) error) error {
	ctx, c, done, err := Client(cmd)
	if err != nil {
		return err
	}
	return errors.Join(run(ctx, c), done())
}
