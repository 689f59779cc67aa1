package config

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/httpapi"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/diskcache"
)

// Settings are all that a server can be told. Flags, environment, files, their
// checks, wpd config show and docs/reference/configuration.md are made from groups.
type Settings struct {
	Node      node.Config
	LogLevel  string
	LogFormat string
	Warnings  []string // about what Load found and does not use

	groups []group
	from   map[string]origin // by key; what is not in it has its default
}

// group is what belongs to one part of a server.
type group struct {
	name, about string
	settings    []*setting
}

// setting is one key of the configuration.
type setting struct {
	key   string // in a file; see flag and env for its other names
	value value
	unset string // the default, where it follows from something else
	help  string // what it does and what zero means; the first sentence is the flag's help
	show  func(string) string
	def   string // the default
}

func (k *setting) flag() string { return strings.ReplaceAll(k.key, "_", "-") }
func (k *setting) env() string  { return envPrefix + strings.ToUpper(k.key) }

// shown is the value as it may be shown.
func (k *setting) shown() string {
	if k.show != nil {
		return k.show(k.value.String())
	}
	return k.value.String()
}

const (
	// UnsafeKey is the setting that accepts an unsafe bucket. Its name spells out the risk.
	UnsafeKey = "unsafe_bucket_i_accept_data_loss"

	// AddrDefault is where wpd dev and wpd serve listen.
	AddrDefault = "127.0.0.1:7070"

	httpAddrDefault = "127.0.0.1:7073"
	giB             = 1 << 30
)

// New returns settings that have their defaults.
func New() *Settings {
	s := &Settings{LogLevel: "info", LogFormat: "text", from: make(map[string]origin)}
	n := &s.Node
	n.Listen, n.HTTPListen = AddrDefault, httpAddrDefault
	n.RequestTimeout, n.CloseTimeout = 15*time.Second, 30*time.Second
	n.Log = n.Log.WithDefaults()
	// The node derives these from other settings and from its memory limit.
	n.Log.Window, n.Log.BufferBytes = 0, 0
	n.Log.PrefetchBytes, n.Log.PrefetchNodeBytes = 0, 0
	n.Limits = n.Limits.WithDefaults()
	n.GC = n.GC.WithDefaults()
	n.GC.CompactionDelay = 0 // a delay that is set also holds for many fragments
	s.groups = []group{s.nodeGroup(), s.listenGroup(), s.kafkaGroup(), s.tlsGroup(), s.authGroup(), s.encryptionGroup(), s.clusterGroup(), s.logGroup(), s.writeGroup(), s.journalGroup(), s.readGroup(), s.gcGroup(), s.clientGroup()}
	for _, r := range s.groups {
		for _, k := range r.settings {
			k.def = k.value.String()
		}
	}
	return s
}

func (s *Settings) nodeGroup() group {
	n := &s.Node
	return group{"The node", "The node's identity, storage and timeouts.", []*setting{
		{key: "node_id", value: nodeName(&n.Name), unset: "the name in the data directory, or n1 for a new one", help: "Name of the node. A data directory keeps the name it was created with and refuses any other."},
		{key: "data_dir", value: text(&n.DataDir, "dir", "a directory; it is made if it is not there"), help: "Directory for the node's own state, required unless the node is `stateless` or `read_only`, or the bucket is `mem://`. It holds a few MB of metadata, by default the journals and, during a compaction, a temporary file. It belongs to one node and one bucket; never copy it."},
		{key: "stateless", value: boolValue{&n.Stateless}, help: "Keep the node's own state in the bucket, so that it needs no data directory. The last instance to start takes the bucket over, and the one before it exits; see [stateless.md](../operations/stateless.md)."},
		{key: "read_only", value: boolValue{&n.ReadOnly}, help: "Read and follow the logs of a stateless node through its bucket, and change nothing there. It needs no data directory; see [stateless.md](../operations/stateless.md#read-only-instances)."},
		{key: "memory_limit", value: sizeOrDefault(&n.MemoryLimit, 1<<20, 1024*1024*giB), unset: "the container's", help: "Memory that the node may use in all. It lowers `cache`, `prefetch_total` and the budgets of its listeners to fit; see [http.md](../use/http.md#memory-and-open-files). Above 1GiB it [raises](#throughput) the defaults of `window`, `buffer`, `prefetch` and `prefetch_total`. A node that has [used it up](../operations/cost.md#when-the-memory-is-full) takes no new producers or groups. It also [bounds the number of logs](../operations/cost.md#many-logs). 0: the limit of its control group, if any."},
		{key: "min_free", value: sizeOrDefault(&n.MinFree, 1, 1024*giB), unset: "256MiB", help: "Free space required on the disk of the data directory. Below it, the node refuses appends, takes no new logs, hands over its logs and its leadership, and reports this until there is space again. 0: the default."},
		{key: "bucket", value: bucketValue{text(&n.Bucket, "URL", "a directory, file:///abs/path, s3://NAME, gs://NAME, azblob://NAME, mem://")}, show: blobstore.Redact,
			help: "Directory or URL of the bucket that stores the entries (required). A relative directory must exist, or begin with `./`. `?prefix=a/b/` puts all objects below a prefix; other parameters are those of gocloud.dev/blob. If the URL holds secrets, set it in the environment or the file, because other users can see flags."},
		{key: "require_existing", value: boolValue{&n.RequireExisting}, help: "Refuse to start on a bucket that holds no deployment. Set it after the first start, so that a mistyped URL founds no empty one."},
		{key: "request_timeout", value: duration(&n.RequestTimeout, 100*time.Millisecond, 10*time.Minute), help: "Time without progress after which the node retries a request to the bucket. Retried creates get up to four times as long."},
		{key: "hedge_percent", value: autoValue{countOrNone(&n.HedgePercent, 1, 100), &n.HedgePercent}, help: "Maximum percentage of creates and reads that are sent again because they are slow. A request is slow if it takes longer than 95 % of recent ones. This shortens rare long waits, and usually adds 5 % to the requests. auto: 15, and none for a directory. 0: off."},
		{key: "close_timeout", value: duration(&n.CloseTimeout, 100*time.Millisecond, time.Hour), help: "Time limit for a graceful shutdown after SIGTERM. The node answers accepted requests, flushes and seals; the next start finishes whatever is left."},
		{key: UnsafeKey, value: boolValue{&n.UnsafeBucket}, help: "Use a bucket that fails the safety check at startup, and lose acknowledged entries. Without this setting the node refuses such a bucket (see `wpd doctor`); with it, every start logs a warning."},
		{key: "allow_bench", value: boolValue{&n.AllowBench}, help: "Let clients benchmark the bucket with `wpd bench --addr`. The benchmark writes below `scratch/` and costs requests, space and time."},
	}}
}

func (s *Settings) listenGroup() group {
	n := &s.Node
	n.HTTPAPI.Requests = httpapi.RequestsDefault
	return group{"Listeners", "Without TLS, anyone who can reach a listener can read and write everything.", []*setting{
		{key: "listen", value: address(&n.Listen, false), help: "Address of the gRPC listener, used by `wpd.Dial` and by `--addr`."},
		{key: "http_listen", value: address(&n.HTTPListen, true), help: "Address of the HTTP listener: `/metrics`, `/healthz`, `/readyz`, `/loglevel`, `/debug/pprof/`."},
		{key: "http_api", value: boolValue{&n.HTTPAPI.Enabled}, help: "Serve the logs at the HTTP listener, below `/v1/`. See [http.md](../use/http.md). `wpd dev` has it on."},
		{key: "http_cors_origin", value: text(&n.HTTPAPI.CORSOrigins, "origins", "origins such as https://app.example.com, separated by commas"), unset: "none", help: "Origins whose web pages may call the HTTP API. Requests from any other page are refused. `*` allows all, and needs tokens."},
		{key: "http_requests", value: count(&n.HTTPAPI.Requests, 1, 1_000_000), help: "Maximum number of requests in progress at the HTTP API, open event streams included. Further ones get status 503. It is lowered to fit `memory_limit` and the limit of open files."},
		{key: "log_metrics", value: count(&n.LogMetrics, 0, node.LogMetricsMax), help: "Number of logs for which `/metrics` has series of their own. They are the busiest of those that this node writes; see [monitor.md](../operations/monitor.md#metrics-of-single-logs). 0: none."},
		{key: "insecure", value: boolValue{&n.Insecure}, help: "Allow listening on addresses other than the loopback although TLS is not required. Without this setting the node refuses them; with it, every start logs a warning."},
	}}
}

func (s *Settings) logGroup() group {
	return group{"Logging", "The server logs to stderr.", []*setting{
		{key: "log_level", value: choice(&s.LogLevel, "debug", "info", "warn", "error"), help: "Lowest level that is logged. `PUT /loglevel` changes it while the node runs."},
		{key: "log_format", value: choice(&s.LogFormat, "text", "json"), help: "Log format: text for people, json for log collectors."},
	}}
}

func (s *Settings) writeGroup() group {
	w := &s.Node.Log
	return group{"Writing", "How entries become objects.", []*setting{
		{key: "window", value: optionalCount(&w.Window, 1, 64), unset: "12, or more by memory_limit", show: func(string) string { return fmt.Sprint(w.WithDefaults().Window) },
			help: "Number of fragments in flight at once (W). Throughput is at most window × fragment_size ÷ the time of one create. Unless it is set, only 8 of them may be partly filled; see [Throughput](#throughput)."},
		{key: "fragment_size", value: size(&w.FragmentBytes, 64<<10, fragment.FragmentBytes), help: "Size at which a fragment is full and is sent."},
		{key: "flush_interval", value: duration(&w.FlushInterval, 0, 10*time.Minute), help: "Minimum time since the last fragment before a partly filled one is sent. Longer means fewer requests and later acknowledgements. 0: the node decides, for low latency."},
		{key: "request_budget", value: dollars(&s.Node.RequestBudget, requestbudget.BudgetMin, requestbudget.BudgetMax), help: "US dollars a month that this node may spend on requests for partly filled fragments and, if it is stateless, for changes of logs. Occasional appends are stored at once, a steady trickle is batched just enough, and full fragments never wait; see [cost.md](../operations/cost.md#a-request-budget). 0: no limit."},
		{key: "buffer", value: sizeOrDefault(&w.BufferBytes, 3*fragment.FragmentBytes, 64*giB), unset: "window × fragment_size, at least 24MiB", show: func(string) string { return sizeText(w.WithDefaults().BufferBytes) },
			help: "Maximum bytes accepted but not yet durable; further appends wait. 0: derived from window and fragment_size, with 4 fragments more if window is set."},
		{key: "cut_size", value: size(&w.CutBytes, 1<<20, 1024*giB), help: "Make a cut after this many bytes. A cut stores an index of the fragments since the last cut as a separate object."},
		{key: "cut_age", value: duration(&w.CutAge, time.Second, 24*time.Hour), help: "Make a cut after this long. After a crash, the next start must examine everything since the last cut."},
		{key: "cut_fragments", value: count(&w.CutFragments, 1, 1<<20), help: "Make a cut after this many fragments. Unless this is above its default, 1,024 fragments that took 10 seconds to write are enough."},
		{key: "chains_max", value: count(&w.ChainsMax, 1, 4096), help: "Maximum number of dedicated logs that this node writes at once. A dedicated log (`wpd log create --dedicated`) has its own chain and its own window of fragments in flight. The node refuses any further one."},
		{key: "chain_idle", value: duration(&w.ChainIdle, time.Second, 365*24*time.Hour), help: "Time without appends after which a dedicated log releases its chain until its next use."},
		{key: "named_producers_max", value: count(&w.NamedProducersMax, 1, 1<<20), help: "Maximum number of named producers per log. At the limit the log refuses new names. Delete unused ones with wpd log delete-producer, or let them expire with wpd log set --producer-expiry."},
		{key: "anonymous_producers_max", value: count(&w.AnonymousProducersMax, 1, 1<<20), help: "Maximum number of anonymous producers per log. One counts until its writer closes, or for 10 idle seconds."},
	}}
}

func (s *Settings) readGroup() group {
	w := &s.Node.Log
	return group{"Reading", "Caching, prefetching and the background scrub.", []*setting{
		{key: "cache", value: sizeOrNone(&w.CacheBytes, 1<<20, 1024*giB), help: "Size of the in-memory fragment cache. Readers near the tail cause no bucket requests while it holds what was just written. 0: no cache."},
		{key: "cache_dir", value: text(&s.Node.CacheDir, "dir", "a directory; it is made if it is not there"), help: "Directory of a disk cache for what readers fetch from the bucket. The cache survives restarts. Each node needs its own directory, outside a `file://` bucket. Empty: no disk cache."},
		{key: "cache_dir_size", value: sizeOrDefault(&s.Node.CacheDirBytes, diskcache.BytesMin, diskcache.BytesMax), unset: "10GiB", help: "Maximum size of the files in the disk cache. It requires cache_dir. 0: the default."},
		{key: "scrub_rate", value: sizeOrNone(&w.ScrubBytesPerSec, 64<<10, 64*giB), help: "Bytes per second that the scrub reads from the bucket to find damaged or missing objects. The scrub aims to find them before a reader does. A request counts as 256 KiB. At 8MiB, 1 TB takes a day and a half. 0: no scrub."},
		{key: "scrub_interval", value: duration(&w.ScrubInterval, time.Second, 365*24*time.Hour), help: "Minimum time between the starts of two scrub passes."},
		{key: "prefetch", value: sizeOrDefault(&w.PrefetchBytes, 64<<10, 64*giB), unset: "160MiB, or by memory_limit", show: func(string) string { return sizeText(cmp.Or(w.PrefetchBytes, listenerbudget.PrefetchWithoutLimit)) },
			help: "Maximum bytes prefetched for one reader. 0: the default, which is 12MiB for a `file://` bucket if there is no `memory_limit`."},
		{key: "prefetch_total", value: sizeOrDefault(&w.PrefetchNodeBytes, 64<<10, 1024*giB), unset: "160MiB, or by memory_limit", show: func(string) string { return sizeText(cmp.Or(w.PrefetchNodeBytes, listenerbudget.PrefetchWithoutLimit)) },
			help: "Maximum bytes prefetched for all readers together. A single reader may use most of it; several readers share it equally. At the limit, each reader fetches only what it needs next, and what other readers need of the same object. 0: the default."},
	}}
}

func (s *Settings) gcGroup() group {
	c := &s.Node.GC
	return group{"Compaction and collection", "How the node frees space in the background. `wpd gc pause` stops that on all nodes.", []*setting{
		{key: "gc_interval", value: durationOrNone(&c.Interval, time.Second, 365*24*time.Hour), help: "Pause between two cycles of retention, compaction and garbage collection. Space is free about two intervals after it was released. 0: cycles run only on `wpd gc run`."},
		{key: "compaction_delay", value: optionalDuration(&c.CompactionDelay, time.Second, 365*24*time.Hour), unset: "1h, or until there are 512 fragments",
			show: func(string) string { return durationText(c.WithDefaults().CompactionDelay) },
			help: "How long new fragments wait for others to be compacted with. They are compacted sooner once there is 1 GiB of them. Until then a reader pays a request for each, so a long delay makes the replay of small appends slow."},
		{key: "compaction_rate", value: sizeOrNone(&c.CompactionBytesPerSec, 64<<10, 64*giB), help: "Bytes per second that the node's compaction reads and writes together. A request counts as at least 16 KiB. 0: no limit."},
		{key: "delete_rate", value: countOrNone(&c.DeletesPerSec, 1, 1<<20), help: "Objects per second that the node deletes. 0: no limit."},
	}}
}

func (s *Settings) clientGroup() group {
	c := &s.Node.Limits
	return group{"Clients", "Limits of the gRPC listener. The defaults protect the server from misbehaving clients.", []*setting{
		{key: "connections_max", value: count(&c.Connections, 1, 1<<20), help: "Maximum number of client connections. Further ones are closed immediately, or within a second if they send nothing."},
		{key: "peer_connections_max", value: count(&c.PeerConnections, 1, 1<<20), help: "Maximum number of connections from other nodes. Client connections do not count against it."},
		{key: "peer_calls_max", value: count(&c.PeerCalls, 1, 1<<20), help: "Maximum number of concurrent calls from other nodes."},
		{key: "streams_max", value: count(&c.Streams, 1, 1<<20), help: "Maximum number of following reads on one connection; a further one is refused. All its calls together may be a quarter more."},
		{key: "calls_max", value: count(&c.Calls, 1, 1<<20), help: "Maximum number of concurrent calls on all connections. Each connection may always have eight calls, which do not count. If reads fill the limit, other calls get an eighth more. If followers do, other reads may use half of that."},
		{key: "waiting_calls_max", value: count(&c.WaitingCalls, 1, 1<<20), help: "Maximum number of calls that have started but not yet sent their request. As for calls_max, eight per connection do not count."},
		{key: "crowd_rate", value: count(&c.CrowdRate, 1, 1<<30), help: "Rate limit for suspicious calls, per second across all connections. It applies to calls that the server refuses, and to new calls on a connection where 4 calls (16 if it comes from a node) have not sent anything yet. Calls with a malformed message are limited to a tenth of this rate. Other calls are not delayed."},
		{key: "resets_max", value: count(&c.Resets, 1, 1<<30), help: "Maximum number of calls that a connection may cancel within ten seconds before it is closed."},
		{key: "batches_max", value: count(&c.Batches, 1, 1<<20), help: "Maximum number of unanswered batches per client; further ones wait."},
		{key: "receive_buffer", value: size(&c.ReceiveBytes, 12<<20, 64*giB), help: "Maximum bytes of partly received batches from all clients; further ones wait. About as much again may have arrived without being processed yet. The unanswered batches of streaming appends may take four times as much."},
		{key: "slow_reader_buffer", value: size(&c.SlowBytes, 1<<20, 64*giB), help: "Maximum bytes kept for stalled readers, to avoid fetching them again."},
		{key: "handshake_timeout", value: duration(&c.HandshakeTimeout, 100*time.Millisecond, time.Hour), help: "Time limit for a new connection to start HTTP/2."},
		{key: "stall_timeout", value: duration(&c.StallTimeout, 100*time.Millisecond, time.Hour), help: "How long a call or batch may stay partly received."},
		{key: "idle_timeout", value: duration(&c.IdleTimeout, time.Second, 24*time.Hour), help: "Close a connection after this long without calls; clients reconnect."},
	}}
}

func nodeName(p *string) value {
	return &textValue{p: p, kind: "name", wants: "1 to 200 of A-Z a-z 0-9 . _ -", check: func(s string) bool {
		return len(s) >= 1 && len(s) <= 200 && strings.Trim(s, nameLetters) == ""
	}}
}

// nameLetters are those of names of nodes and zones.
const nameLetters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"

// all yields every knob.
func (s *Settings) all(yield func(*setting) bool) {
	for _, r := range s.groups {
		for _, k := range r.settings {
			if !yield(k) {
				return
			}
		}
	}
}

// Config is what a node is opened with, but for what the process adds.
func (s *Settings) Config() node.Config {
	c := s.Node
	if c.HTTPListen == None {
		c.HTTPListen = ""
	}
	if c.Kafka.Listen == None {
		c.Kafka.Listen = ""
	}
	c.Cluster = s.cluster()
	c.Settings = s.effective()
	return c
}

// effective returns every setting, where it came from, and no secret.
func (s *Settings) effective() []node.Setting {
	var all []node.Setting
	for k := range s.all {
		all = append(all, node.Setting{Key: k.key, Value: k.shown(), Source: s.source(k).kind})
	}
	return all
}

func (s *Settings) source(k *setting) origin {
	if o, ok := s.from[k.key]; ok {
		return o
	}
	return origin{kind: sourceDefault}
}

// Level is what log_level says.
func (s *Settings) Level() *slog.LevelVar {
	var v slog.LevelVar
	l, _ := node.ParseLevel(s.LogLevel) // a choice
	v.Set(l)
	return &v
}
