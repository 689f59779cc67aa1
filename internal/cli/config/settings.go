package config

import (
	"log/slog"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
)

// Settings are all that a server can be told. Flags, environment, files, their
// checks, wpd config show and docs/configuration.md are made from rooms.
type Settings struct {
	Node      node.Config
	LogLevel  string
	LogFormat string

	groups []group
	from   map[string]origin // by key; what is not in it has its default
}

// group is what belongs to one part of a server.
type group struct {
	name, about string
	settings    []*setting
}

// setting is one setting.
type setting struct {
	key   string // in a file; see flag and env for its other names
	value value
	unset string // the default, where it follows from something else
	help  string // what it does, and what a zero means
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
	// UnsafeKey is a setting that nobody takes for harmless.
	UnsafeKey = "unsafe_bucket_i_accept_data_loss"

	httpAddrDefault = "127.0.0.1:7073"
	giB             = 1 << 30
)

// New returns settings that have their defaults.
func New() *Settings {
	s := &Settings{LogLevel: "info", LogFormat: "text", from: make(map[string]origin)}
	n := &s.Node
	n.Listen, n.HTTPListen = connect.AddrDefault, httpAddrDefault
	n.RequestTimeout, n.CloseTimeout = 15*time.Second, 30*time.Second
	n.Log = n.Log.WithDefaults()
	n.Log.BufferBytes = 0 // until the others are known
	n.Limits = n.Limits.WithDefaults()
	s.groups = []group{s.nodeGroup(), s.listenGroup(), s.clusterGroup(), s.logGroup(), s.writeGroup(), s.readGroup(), s.clientGroup()}
	for _, r := range s.groups {
		for _, k := range r.settings {
			k.def = k.value.String()
		}
	}
	return s
}

func (s *Settings) nodeGroup() group {
	n := &s.Node
	return group{"The node", "Who it is, where its logs are, and for how long it waits.", []*setting{
		{key: "node_id", value: nodeName(&n.Name), unset: "that of the data directory; n1 for a new one", help: "The node's name. A data directory keeps the name that it was made with, and refuses another."},
		{key: "data_dir", value: text(&n.DataDir, "dir", "a directory; it is made if it is not there"), help: "The node's own state: a few MB, no entries. It belongs to one node and one bucket, and must not be copied. Required, but for `mem://`."},
		{key: "min_free", value: sizeOrDefault(&n.MinFree, 1, 1024*giB), unset: "256MiB", help: "Bytes that must be free on the disk of data_dir. With fewer, the node refuses appends, gets no logs, hands over what it writes and its part as the leader, and says so, until there is room. 0: the default."},
		{key: "bucket", value: text(&n.Bucket, "URL", "file:///abs/path, s3://NAME, gs://NAME, azblob://NAME, mem://"), show: blobstore.Redact,
			help: "Where the entries are. `?prefix=a/b/` puts everything below a prefix; the other parameters are those of gocloud.dev/blob. Required. Better in the environment or a file than a flag if it holds secrets: other users see flags."},
		{key: "request_timeout", value: duration(&n.RequestTimeout, 100*time.Millisecond, 10*time.Minute), help: "Time for one request to the bucket, after which it is tried again. Repeated creates get up to four times that."},
		{key: "hedge_percent", value: count(&n.HedgePercent, 0, 100), help: "Of a hundred objects, how many may be sent to the bucket a second time because the first request takes longer than 95 % of the recent ones. It shortens the rare long waits, and costs as many more requests. 0: none."},
		{key: "close_timeout", value: duration(&n.CloseTimeout, 100*time.Millisecond, time.Hour), help: "Time for a stop in good order after SIGTERM: answer what was taken, flush, seal. What is not done by then, the next start does."},
		{key: UnsafeKey, value: boolValue{&n.UnsafeBucket}, help: "Work on a bucket although a check at the start has found that it breaks a promise that wpd rests on (`wpd doctor`). Without it such a bucket is refused; with it every start warns, and entries that were acknowledged will be lost."},
		{key: "allow_bench", value: boolValue{&n.AllowBench}, help: "Let clients (`wpd bench --addr`) measure the bucket itself, under `scratch/`: that costs requests, room and time."},
	}}
}

func (s *Settings) listenGroup() group {
	n := &s.Node
	return group{"Listeners", "There is no TLS yet: whoever reaches a listener can read and write everything.", []*setting{
		{key: "listen", value: address(&n.Listen, false), help: "gRPC: for `wpd.Dial` and for wpd's command line (`--addr`)."},
		{key: "http_listen", value: address(&n.HTTPListen, true), help: "HTTP: `/metrics`, `/healthz`, `/readyz`, `/loglevel`, `/debug/pprof/`."},
		{key: "insecure", value: boolValue{&n.Insecure}, help: "Allow listeners on other addresses than the loopback's. Without it they are refused, with it every start warns."},
	}}
}

func (s *Settings) logGroup() group {
	return group{"What the process logs", "On stderr.", []*setting{
		{key: "log_level", value: choice(&s.LogLevel, "debug", "info", "warn", "error"), help: "The least that is logged. `PUT /loglevel` changes it while the node runs."},
		{key: "log_format", value: choice(&s.LogFormat, "text", "json"), help: "text is for people, json for collectors."},
	}}
}

func (s *Settings) writeGroup() group {
	w := &s.Node.Log
	return group{"Writing", "How entries become objects.", []*setting{
		{key: "window", value: count(&w.Window, 1, 64), help: "Fragments in flight at once (W). Throughput is at most window × fragment_size ÷ the time of one create."},
		{key: "fragment_size", value: size(&w.FragmentBytes, 64<<10, fragment.FragmentBytes), help: "Size at which a fragment is full and is sent."},
		{key: "flush_interval", value: duration(&w.FlushInterval, 0, 10*time.Minute), help: "A fragment that is not full is sent only when this has passed since the last: fewer requests, later acknowledgements. 0: as soon as it pays."},
		{key: "buffer", value: sizeOrDefault(&w.BufferBytes, 3*fragment.FragmentBytes, 64*giB), unset: "(window + 4) × fragment_size, at least 24MiB", help: "Bytes taken and not durable yet, beyond which appends wait. 0: what follows from window and fragment_size."},
		{key: "cut_size", value: size(&w.CutBytes, 1<<20, 1024*giB), help: "Bytes after which a segment is cut: its index becomes an object of its own."},
		{key: "cut_age", value: duration(&w.CutAge, time.Second, 24*time.Hour), help: "Time after which a segment is cut. The next start after a crash has to look at what is not cut."},
		{key: "cut_fragments", value: count(&w.CutFragments, 1, 1<<20), help: "Fragments after which a segment is cut."},
		{key: "chains_max", value: count(&w.ChainsMax, 1, 4096), help: "Logs with a chain of their own (`wpd log create --dedicated`) that this node writes at a time; a further one is refused. Each may have a window of fragments in flight."},
		{key: "chain_idle", value: duration(&w.ChainIdle, time.Second, 365*24*time.Hour), help: "Time without an append after which such a log gives its chain back, until it is used again."},
		{key: "named_producers_max", value: count(&w.NamedProducersMax, 1, 1<<20), help: "Named producers of one log; they are never dropped, and a new one beyond it is refused."},
		{key: "anonymous_producers_max", value: count(&w.AnonymousProducersMax, 1, 1<<20), help: "Other producers of one log; each is dropped when idle for 10 minutes."},
	}}
}

func (s *Settings) readGroup() group {
	w := &s.Node.Log
	return group{"Reading", "What is kept in memory for readers.", []*setting{
		{key: "cache", value: sizeOrNone(&w.CacheBytes, 1<<20, 1024*giB), help: "Bytes of fragments kept in memory. Readers near the tail cost no request as long as it holds what was just written. 0: no cache."},
		{key: "scrub_rate", value: sizeOrNone(&w.ScrubBytesPerSec, 64<<10, 64*giB), help: "Bytes a second that the node reads of the bucket to find what is damaged or missing before a reader does; a request counts as 256 KiB. At 8MiB, 1 TB takes a day and a half. 0: no scrub."},
		{key: "scrub_interval", value: duration(&w.ScrubInterval, time.Second, 365*24*time.Hour), help: "Time from the beginning of one pass of the scrub to that of the next, at least."},
		{key: "prefetch", value: size(&w.PrefetchBytes, 64<<10, 64*giB), help: "Bytes fetched ahead for one reader, at most."},
		{key: "prefetch_total", value: size(&w.PrefetchNodeBytes, 64<<10, 1024*giB), help: "Bytes fetched ahead for all readers together: one alone gets most of it, several get alike. Beyond it, each gets only what it needs next."},
	}}
}

func (s *Settings) clientGroup() group {
	c := &s.Node.Limits
	return group{"Clients", "What the gRPC listener grants them. The defaults bear rude ones.", []*setting{
		{key: "connections_max", value: count(&c.Connections, 1, 1<<20), help: "Connections of clients; what comes beyond is closed at once, or, if it says nothing, within a second."},
		{key: "peer_connections_max", value: count(&c.PeerConnections, 1, 1<<20), help: "Connections of other nodes; those of clients never take their room."},
		{key: "peer_calls_max", value: count(&c.PeerCalls, 1, 1<<20), help: "Calls at a time of other nodes."},
		{key: "streams_max", value: count(&c.Streams, 1, 1<<20), help: "Calls at a time of one connection."},
		{key: "calls_max", value: count(&c.Calls, 1, 1<<20), help: "Calls at a time of all connections, but for eight of each."},
		{key: "waiting_calls_max", value: count(&c.WaitingCalls, 1, 1<<20), help: "Calls at a time whose request has not come yet, counted likewise."},
		{key: "crowd_rate", value: count(&c.CrowdRate, 1, 1<<30), help: "Calls a second that begin, on all connections together, though they are refused, or of connections with 4 that have not sent anything yet (nodes': 16). Others don't wait for them. Of those that send what is no message, it is a tenth."},
		{key: "resets_max", value: count(&c.Resets, 1, 1<<30), help: "Calls that a connection may take back within ten seconds before it is closed."},
		{key: "batches_max", value: count(&c.Batches, 1, 1<<20), help: "Batches of one client that are taken and not answered; beyond it, the client waits."},
		{key: "receive_buffer", value: size(&c.ReceiveBytes, 12<<20, 64*giB), help: "Bytes of batches that are half received, of all clients; beyond it, they wait. About as much again may have come that nobody has used yet."},
		{key: "slow_reader_buffer", value: size(&c.SlowBytes, 1<<20, 64*giB), help: "Bytes kept for readers that do not read, so that they need not be fetched again."},
		{key: "handshake_timeout", value: duration(&c.HandshakeTimeout, 100*time.Millisecond, time.Hour), help: "Time until a connection must speak HTTP/2."},
		{key: "stall_timeout", value: duration(&c.StallTimeout, 100*time.Millisecond, time.Hour), help: "Time for which a call, or a batch, may be half received."},
		{key: "idle_timeout", value: duration(&c.IdleTimeout, time.Second, 24*time.Hour), help: "Time after which a connection without calls is closed; clients connect anew."},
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

// Derive fills in what follows from other settings.
func (s *Settings) Derive() { s.Node.Log = s.Node.Log.WithDefaults() }

// Config is what a node is opened with, but for what the process adds.
func (s *Settings) Config() node.Config {
	c := s.Node
	if c.HTTPListen == None {
		c.HTTPListen = ""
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
