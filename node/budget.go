package node

import (
	"cmp"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/rpc"
)

func (c *Config) wants() listenerbudget.Wants {
	log, limits := c.Log.WithDefaults(), c.Limits.WithDefaults()
	return listenerbudget.Wants{
		Memory: c.MemoryLimit, Files: listenerbudget.OpenFilesMax(),
		Buffer: log.BufferBytes, Cache: max(log.CacheBytes, 0), Prefetch: log.PrefetchNodeBytes,
		GRPCClients: limits.Connections, GRPCPeers: limits.PeerConnections, GRPCTrials: rpc.TrialConnectionsMax,
		KafkaConnections: c.Kafka.connections(), HTTPRequests: c.HTTPAPI.requests(),
	}
}

// useSpareMemory lets the defaults of the window, the buffer and the prefetch grow into what the plan leaves, and logs
// them.
func (n *Node) useSpareMemory() {
	c := &n.cfg
	if c.MemoryLimit == 0 {
		c.Log.PrefetchNodeBytes = cmp.Or(c.Log.PrefetchNodeBytes, listenerbudget.PrefetchWithoutLimit)
	}
	c.Log.SpareBytes = n.plan.Spare
	if n.plan.Spare > 0 {
		log := c.Log.WithDefaults()
		c.Logger.Info("settings that were not given are sized by the memory limit", "memory_limit", c.MemoryLimit,
			"window", log.Window, "buffer", log.BufferBytes, "prefetch", log.PrefetchBytes, "prefetch_total", log.PrefetchNodeBytes)
	}
}

// prefetchFromDisk lets a reader fetch two fragments ahead, also if they are not quite full. A store on this machine has
// little latency to hide, but one request at a time halves its speed.
const prefetchFromDisk = 12 << 20

// prefetchBytes returns what one reader may prefetch from a store. 0 leaves that to the memory limit.
func (c *Config) prefetchBytes(store *blobstore.Bucket) int64 {
	isLocal := link.Of(store).Down == nil
	switch {
	case c.Log.PrefetchBytes != 0 || c.MemoryLimit != 0:
		return c.Log.PrefetchBytes
	case isLocal:
		return prefetchFromDisk
	}
	return listenerbudget.PrefetchWithoutLimit
}

// fitLimits lowers the settings that the memory limit or the limit of open files does not
// allow, and logs them.
func (n *Node) fitLimits() {
	c := &n.cfg
	w := c.wants()
	n.plan = listenerbudget.Divide(w)
	p := n.plan
	var lowered []any
	lower := func(setting string, want, got int64) bool {
		if got < want {
			lowered = append(lowered, setting, got)
		}
		return got < want
	}
	if lower("cache", w.Cache, p.Cache) {
		c.Log.CacheBytes = p.Cache
	}
	if lower("prefetch_total", w.Prefetch, p.Prefetch) {
		c.Log.PrefetchNodeBytes = p.Prefetch
	}
	if lower("connections_max", int64(w.GRPCClients), int64(p.GRPCClients)) {
		c.Limits.Connections = p.GRPCClients
	}
	if lower("peer_connections_max", int64(w.GRPCPeers), int64(p.GRPCPeers)) {
		c.Limits.PeerConnections = p.GRPCPeers
	}
	lower("http_requests", int64(w.HTTPRequests), int64(p.HTTPRequests))
	lower("kafka_connections", int64(w.KafkaConnections), int64(p.KafkaConnections))
	if len(lowered) > 0 {
		c.Logger.Info("settings are lowered to fit the node's limits", append([]any{"memory_limit", w.Memory, "open_files", w.Files}, lowered...)...)
	}
	if p.Lacks > 0 {
		c.Logger.Warn("the memory limit is too low for full load: raise it, or lower buffer", "memory_limit", w.Memory, "needed", w.Memory+p.Lacks)
	}
}
