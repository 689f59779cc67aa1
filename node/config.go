package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.opentelemetry.io/otel/trace"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/rpc/server"
	"github.com/wpd-io/wpd/wal"
)

// Config configures a node. Only Bucket is required (and DataDir, unless the node is Stateless or
// ReadOnly, or the bucket is mem://).
type Config struct {
	// Bucket is the URL of the object store: file:///abs/path, s3://…, gs://…, azblob://…, or mem://
	// for experiments. Any other scheme works if the program has registered it with gocloud.dev/blob.
	Bucket string
	// GoCloudBucket is the program's own *blob.Bucket, in place of Bucket. It
	// is probed like any other; [blobstore.FromGoCloud] says what its driver
	// must do. The caller closes it, after the node.
	GoCloudBucket *blobstore.GoCloudBucket
	// RequireExisting makes Open return ErrNoDeployment for a bucket that holds none, so that a
	// mistyped URL does not create an empty deployment. Set it for every start but the first.
	RequireExisting bool
	// DataDir holds the node's own state, and by default its journals. It is created if it does not
	// exist, belongs to one node, and must not be copied. Leave it empty with Stateless or ReadOnly.
	// It may also be empty with mem://, where everything is lost at Close.
	DataDir string
	// Stateless keeps the node's own state in the bucket too, so that it can start on any machine. The
	// last instance to start takes the bucket over. The previous instance stops acknowledging appends,
	// and ends with ErrSuperseded: see [Node.Done]. It cannot be combined with DataDir or Cluster, and
	// has journals only with JournalBuckets.
	Stateless bool
	// ReadOnly reads and follows the logs of a Stateless node through its bucket alone. It changes
	// nothing in the bucket or the key store, and every call that would change something returns
	// [wpd.ErrReadOnly]. A recovery or conversion of the bucket ends it: see [Node.Done]. It cannot be
	// combined with Stateless, DataDir, journals on disks, Cluster, Kafka or AllowBench.
	ReadOnly bool
	// Name is the node's name. It defaults to the name stored in the data directory or used by the
	// last stateless instance, and to "n1" for a new node.
	Name string

	// UnsafeBucket lets the node use a bucket that violates a guarantee that wpd depends on. The node
	// then warns at every start. Without it, Open returns an *UnsafeBucketError.
	UnsafeBucket bool

	// Store is used in place of Bucket; the caller closes it. It is not probed.
	Store *blobstore.Bucket

	// Log tunes writing and reading. Open sets its SpareBytes.
	Log wal.Settings
	// GC tunes retention, compaction and garbage collection.
	GC GCConfig

	// CacheDir is the directory of a disk cache for what readers fetch from the bucket. It is created
	// if it does not exist, and serves one node at a time. It must not be inside a file:// bucket.
	// Empty: no disk cache.
	CacheDir string
	// CacheDirBytes bounds the files in CacheDir, 1 MiB to 2 TiB; default 10 GiB.
	CacheDirBytes int64

	// JournalDir holds the journals of logs with journal durability. It is created if it does not
	// exist, and must not be inside a file:// bucket. Default: "journal" in DataDir.
	JournalDir string
	// JournalCopies is how many nodes keep a journal of what this node writes: 3, the
	// default, or 1. With 1, an acknowledged entry is on this node's disk alone until it is uploaded.
	JournalCopies int
	// JournalBytes bounds the file of one journal, 128 MiB to 4 GiB; default 256 MiB.
	JournalBytes int64
	// JournalBuckets are the URLs of one to three buckets that keep the journals of what this node
	// writes, in place of the nodes' disks. An entry is acknowledged when a majority of them has it.
	// They should be fast, and in different zones. They also serve a Stateless node, and belong to one
	// deployment: all of its nodes name the same ones. It cannot be combined with GoCloudBucket.
	JournalBuckets []string

	// MemoryLimit is how many bytes the node may use in total. The node lowers its caches and the
	// budgets of its listeners to fit. Above 1 GiB it raises the window, the buffer and the prefetch,
	// unless Log sets them. 0: no limit is known. Setting the Go runtime's memory limit is up to the
	// program.
	MemoryLimit int64

	// MinFree is how many bytes must be free on the disk of DataDir. Below that, the node refuses
	// appends, takes no logs, and gives up leadership if it can, until there is space again. Default
	// 256 MiB, negative: no minimum.
	MinFree int64

	// RequestTimeout bounds one request to the object store. The default is that of package blobstore.
	RequestTimeout time.Duration
	// HedgePercent is the percentage of creates and reads that may be sent again when the object store
	// is slow to respond. Default 15, and none for a directory; -1: none.
	HedgePercent int
	// RequestBudget is how many US dollars a month the node may spend on fragments that are
	// not full, 10 to 1,000,000, at the list prices of the bucket's provider or else of S3.
	// Appends that come faster are batched, and so are a stateless node's changes of logs. Default 0: no limit.
	RequestBudget int
	// CloseTimeout limits how long Close takes. Appends that are not durable by then have an unknown
	// outcome. Default 30 s.
	CloseTimeout time.Duration

	// Listen is the address, HOST:PORT, at which the node serves wpd.Dial and wpd's command line over
	// gRPC; port 0 picks a free port. If it is empty, the node does not serve gRPC, and this process
	// uses it through Client.
	Listen string
	// HTTPListen is the address for metrics, health checks and profiles. If it is empty, they are not
	// served.
	HTTPListen string
	// HTTPAPI serves the logs at that address too.
	HTTPAPI HTTPAPIConfig
	// Kafka serves the logs to Kafka clients.
	Kafka KafkaConfig
	// TLS protects the listeners and the connections to other nodes.
	TLS TLSConfig
	// Auth configures tokens and the audit log.
	Auth AuthConfig
	// Encryption gives the node the keys of encrypted logs.
	Encryption EncryptionConfig
	// Insecure allows listeners on non-loopback addresses even if they do not require TLS. Any client
	// that reaches them can read and write everything. Without Insecure, Open returns an
	// *InsecureError for such a listener.
	Insecure bool
	// AllowBench lets clients measure the bucket, which costs requests and
	// space, under a scratch prefix.
	AllowBench bool
	// Cluster makes the node part of a multi-node cluster.
	Cluster Cluster
	// Reflection turns on gRPC server reflection, so that tools can list the services.
	Reflection bool
	// Limits bounds the resources that clients of the gRPC listener may use.
	Limits server.Limits

	// Version and Commit describe the program. The node reports them, and Settings, through the
	// admin API, so Settings must hold no secrets. The default of Version is wpd's version.
	Version, Commit string
	Settings        []Setting
	// Level is the level of Logger, so that it can be changed while the node runs. If it is nil, the
	// level cannot be changed.
	Level *slog.LevelVar
	// Migrated is called if Open raises the feature level of an earlier release's data, with a sentence
	// that says what it has done. Logger gets the same. May be nil.
	Migrated func(summary string)

	Logger *slog.Logger // nil: silent, except that the warnings of Client's readers go to slog.Default
	// Registerer gets the metrics. If it is nil, a node with HTTPListen creates its own registry,
	// which also has the Go runtime and process metrics, and any other node exports no metrics. With
	// HTTPListen it must be a prometheus.Gatherer too.
	Registerer prometheus.Registerer
	// LogMetrics is how many of the logs that this node writes get metrics of
	// their own, the busiest first; at most 10,000. Default 0: none.
	LogMetrics int
	// TracerProvider gets the OpenTelemetry spans of appends, also those of Client's Writers. If it is
	// nil, no spans are recorded. Its span processors must not block, so use a batch span processor to
	// export.
	TracerProvider trace.TracerProvider

	testHooks
}

// Setting is an effective setting, and where it came from: default, file,
// environment or flag.
type Setting struct {
	Key, Value, Source string
}

func (c *Config) validate() error {
	if c.CloseTimeout == 0 {
		c.CloseTimeout = 30 * time.Second
	}
	if c.Version == "" {
		c.Version = release.Version
	}
	if c.Logger == nil {
		c.Logger = noLogger
	}
	if c.Registerer == nil && c.HTTPListen != "" {
		r := prometheus.NewRegistry()
		r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
		c.Registerer = r
	}
	switch {
	case c.GoCloudBucket != nil && (c.Bucket != "" || c.Store != nil):
		return errors.New("two buckets: GoCloudBucket is used in place of Bucket and Store, so leave those empty")
	case c.Bucket == "" && c.Store == nil && c.GoCloudBucket == nil:
		return errors.New("no bucket: give its URL, for example file:///var/lib/wpd/objects")
	case c.DataDir == "" && !c.Stateless && !c.ReadOnly && c.Store == nil && !strings.HasPrefix(c.Bucket, "mem:"):
		return errors.New("no data directory: a node keeps its own state there; only a stateless node, a read-only instance and mem:// need none")
	case c.CloseTimeout < 0 || c.RequestTimeout < 0:
		return errors.New("a timeout is negative")
	case c.MemoryLimit < 0:
		return errors.New("the memory limit is negative")
	case c.HedgePercent < -1 || c.HedgePercent > 100:
		return fmt.Errorf("HedgePercent is %d, want -1 to 100", c.HedgePercent)
	case c.RequestBudget != 0 && (c.RequestBudget < requestbudget.BudgetMin || c.RequestBudget > requestbudget.BudgetMax):
		return fmt.Errorf("RequestBudget is %d, want 0, or %d to %d", c.RequestBudget, requestbudget.BudgetMin, requestbudget.BudgetMax)
	}
	if _, ok := c.Registerer.(prometheus.Gatherer); !ok && c.HTTPListen != "" {
		return fmt.Errorf("metrics can't be served: the registerer is a %T, and no prometheus.Gatherer", c.Registerer)
	}
	if err := c.validateReadOnly(); err != nil {
		return err
	}
	if err := c.validateStateless(); err != nil {
		return err
	}
	if err := c.validateJournals(); err != nil {
		return err
	}
	if err := c.validateJournalBuckets(); err != nil {
		return err
	}
	if err := c.validateOutlivesMachine(); err != nil {
		return err
	}
	if err := c.TLS.validateVersion(); err != nil {
		return err
	}
	if err := c.validateAuth(); err != nil {
		return err
	}
	if err := c.validateEncryption(); err != nil {
		return err
	}
	if err := c.validateBuild(); err != nil {
		return err
	}
	if err := c.validateHTTPAPI(); err != nil {
		return err
	}
	if err := c.Kafka.validate(); err != nil {
		return err
	}
	if err := c.validateLogMetrics(); err != nil {
		return err
	}
	if err := c.validateDiskCache(); err != nil {
		return err
	}
	return c.validateCluster()
}

func (c *Config) openStore(ctx context.Context) (b *blobstore.Bucket, closeStore func() error, err error) {
	b, closeStore = c.Store, func() error { return nil }
	opts := blobstore.Options{RequestTimeout: c.RequestTimeout, HedgePercent: c.HedgePercent, ReadOnly: c.ReadOnly, Logger: c.storeLogger(), Registerer: c.Registerer}
	if c.GoCloudBucket != nil {
		b = blobstore.FromGoCloud(c.GoCloudBucket, opts)
	} else if b == nil {
		err = reserve.MakeRoom(c.Bucket, func() (err error) {
			b, err = drivers.Open(ctx, c.Bucket, opts)
			return err
		})
		if err != nil {
			return nil, nil, err
		}
		closeStore = b.Close
	}
	if err := blobstore.RequireSorted(b); err != nil {
		return nil, nil, errors.Join(err, closeStore())
	}
	// Fail now if the bucket is missing or may not be read. Creates are retried until they succeed,
	// so later it would only look slow.
	if err := readable(ctx, b); err != nil {
		return nil, nil, errors.Join(&BucketError{URL: b.URL(), Err: err}, closeStore())
	}
	return b, closeStore, nil
}

// storeLogger returns nil for a silent node, so that its buckets use the logger of the command that it runs in.
func (c *Config) storeLogger() *slog.Logger {
	if c.Logger == noLogger {
		return nil
	}
	return c.Logger
}

// clusterKey is an object that every bucket in use has.
const clusterKey = "cluster.json"

// readable finds out whether the bucket answers. Of a new one, that it has
// nothing is an answer.
func readable(ctx context.Context, b *blobstore.Bucket) error {
	_, _, err := b.ReadRange(ctx, clusterKey, 0, 1)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// noLogger stands for a nil Config.Logger.
var noLogger = slog.New(slog.DiscardHandler)
