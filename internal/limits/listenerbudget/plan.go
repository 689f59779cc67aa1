// Package listenerbudget divides a node's memory and open files among its listeners, and accounts for
// the bytes and slots that their requests hold.
package listenerbudget

import "slices"

const (
	// baseBytes is for the program, the metadata, the gRPC listener and garbage.
	baseBytes = 96 << 20
	// journalBufferMax bounds the second buffer, that of journal logs.
	journalBufferMax = 256 << 20
	// cacheBytesMin is what the cache and the prefetch each keep in any case.
	cacheBytesMin = 8 << 20
	// cleanerBytesMax holds 1.5 million keys. More take further passes.
	cleanerBytesMax = 64 << 20
	// largeBatchBytes is for the one large Kafka batch that package memlimit lets a node decompress.
	largeBatchBytes = 64 << 20

	// spareFromBytes is the memory limit up to which nothing is spare. What the plan leaves of so little is needed for
	// the metadata and for garbage.
	spareFromBytes = 1 << 30

	httpConnectionBytes  = 48 << 10 // an open event stream, with the free part of its response
	kafkaConnectionBytes = 32 << 10

	// httpConnectionsPlain is for health checks and metrics, if the API is off.
	httpConnectionsPlain = 64
	// httpSpareMax bounds HTTPSpare.
	httpSpareMax = 256
	// filesReserveMax bounds the files that are kept for the store, Raft, gossip, journals
	// and the connections to other nodes.
	filesReserveMax = 2048
)

// PrefetchWithoutLimit is the default prefetch of a node without a memory limit. One reader may use four fifths of it,
// which is 16 full fragments.
const PrefetchWithoutLimit = 160 << 20

// Wants are a node's limits and what its configuration asks for.
type Wants struct {
	Memory int64 // bytes; 0: no limit is known
	Files  int   // 0: no limit is known

	Buffer, Cache, Prefetch int64 // bytes

	GRPCClients, GRPCPeers, GRPCTrials int // connections
	HTTPRequests                       int // 0: the API is off
	KafkaConnections                   int // 0: the listener is off
}

// Plan is what each part may use. No value is above what was asked for.
type Plan struct {
	Cache, Prefetch int64
	// Cleaner is for compaction by key. It comes out of baseBytes, like the memory of the compaction of
	// objects, which may run at the same time.
	Cleaner int64

	GRPCClients, GRPCPeers, GRPCTrials int

	// The HTTP listener closes idle connections beyond HTTPRequests + HTTPSpare, and accepts
	// none beyond HTTPRequests + 2 × HTTPSpare.
	HTTPRequests, HTTPSpare                int
	HTTPBodies, HTTPResponses, HTTPFetches int64

	KafkaConnections              int
	KafkaBytes, KafkaSessionBytes int64

	// Spare is what the buffer and the prefetch may grow by: half of what is left once every part has all it wants.
	// The other half is for the metadata and for garbage.
	Spare int64
	// Lacks is by how many bytes the smallest plan is still above the memory limit.
	Lacks int64
}

// Divide makes the plan for a node.
func Divide(w Wants) Plan {
	p := divideMemory(w)
	p.divideFiles(w.Files)
	p.Cleaner = cleanerBytesMax
	if w.Memory > 0 {
		p.Cleaner = min(max(w.Memory/16, cacheBytesMin), cleanerBytesMax)
	}
	return p
}

// divideMemory gives each front end its minimum, if need be at the cost of the cache and the
// prefetch. What is left over is shared up to the maximums.
func divideMemory(w Wants) Plan {
	p := Plan{
		Cache: w.Cache, Prefetch: w.Prefetch, GRPCClients: w.GRPCClients, GRPCPeers: w.GRPCPeers, GRPCTrials: w.GRPCTrials,
		HTTPRequests: w.HTTPRequests, KafkaConnections: w.KafkaConnections,
	}
	var parts []*int64
	var growth []int64
	add := func(part *int64, least, most int64) {
		*part = min(least, most)
		parts, growth = append(parts, part), append(growth, most-*part)
	}
	var httpConnections, kafkaConnections int64 // in bytes
	if w.HTTPRequests > 0 {
		add(&p.HTTPBodies, 32<<20, 64<<20)
		add(&p.HTTPResponses, 32<<20, 64<<20)
		add(&p.HTTPFetches, 32<<20, 64<<20)
		add(&httpConnections, 64<<20, int64(w.HTTPRequests)*httpConnectionBytes)
	}
	if w.KafkaConnections > 0 {
		add(&p.KafkaBytes, 32<<20, 128<<20)
		add(&p.KafkaSessionBytes, 28<<20, 64<<20) // the minimum holds 100,000 partitions
		add(&kafkaConnections, 16<<20, int64(w.KafkaConnections)*kafkaConnectionBytes)
	}
	if w.Memory == 0 {
		return p
	}
	left := w.Memory - baseBytes - w.Buffer - min(w.Buffer, journalBufferMax) - w.Cache - w.Prefetch
	for _, part := range parts {
		left -= *part
	}
	if left < 0 {
		cut := share(-left, []int64{max(w.Cache-cacheBytesMin, 0), max(w.Prefetch-cacheBytesMin, 0)})
		p.Cache, p.Prefetch, p.Lacks = w.Cache-cut[0], w.Prefetch-cut[1], -left-cut[0]-cut[1]
		// Consumers are served without fetch sessions too, so those yield before the limit is exceeded.
		less := min(p.Lacks, p.KafkaSessionBytes)
		p.KafkaSessionBytes, p.Lacks = p.KafkaSessionBytes-less, p.Lacks-less
	}
	if w.KafkaConnections > 0 { // such batches are too rare to cost every node its cache
		left -= largeBatchBytes
	}
	for i, more := range share(max(left, 0), growth) {
		*parts[i] += more
		left -= more
	}
	p.Spare = max(min(left, w.Memory-spareFromBytes), 0) / 2
	p.HTTPRequests, p.KafkaConnections = int(httpConnections/httpConnectionBytes), int(kafkaConnections/kafkaConnectionBytes)
	return p
}

// divideFiles lowers the numbers of connections until they leave a quarter of the files free.
func (p *Plan) divideFiles(files int) {
	grpc, http := p.GRPCClients+p.GRPCPeers+p.GRPCTrials, httpConnectionsPlain
	if p.HTTPRequests > 0 {
		http = p.HTTPRequests + 2*httpSpareMax
	}
	if files > 0 {
		got := share(int64(files-min(files/4, filesReserveMax)), []int64{int64(grpc), int64(http), int64(p.KafkaConnections)})
		if n := int(got[0]); n < grpc {
			p.GRPCPeers, p.GRPCTrials = min(p.GRPCPeers, max(n/4, 1)), min(p.GRPCTrials, max(n/8, 1))
			p.GRPCClients = min(p.GRPCClients, max(n-p.GRPCPeers-p.GRPCTrials, 1))
		}
		http, p.KafkaConnections = int(got[1]), min(p.KafkaConnections, max(int(got[2]), 1))
	}
	if p.HTTPRequests == 0 {
		p.HTTPSpare = max(http/2, 2)
		return
	}
	p.HTTPSpare = min(max((http-p.HTTPRequests)/2, http/8, 2), httpSpareMax)
	p.HTTPRequests = min(p.HTTPRequests, max(http-2*p.HTTPSpare, 1))
}

// share divides total in equal parts. What a part does not want goes to the others.
func share(total int64, wants []int64) []int64 {
	level := total
	for i, want := range slices.Sorted(slices.Values(wants)) {
		if level = total / int64(len(wants)-i); want > level {
			break
		}
		total -= want
	}
	got := make([]int64, len(wants))
	for i, want := range wants {
		got[i] = min(want, level)
	}
	return got
}
