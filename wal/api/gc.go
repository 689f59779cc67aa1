package api

import "context"

// Collector is the optional part of a Service that frees space. Any node serves it for the
// whole cluster.
type Collector interface {
	// RunGC does a whole cycle of retention, compaction and collection, and returns when the
	// space is free. The cycle stops when ctx ends or the node closes; what it did stays done.
	RunGC(ctx context.Context) (GCReport, error)
}

// GCReport says what a cycle did.
type GCReport struct {
	Compactions   uint64 // jobs that were committed
	ReadBytes     uint64 // by compaction
	WrittenBytes  uint64 // by compaction
	RetiredChains uint64 // chains that no log needs any more
	// DeletedObjects and DeletedBytes count what left the bucket. The bucket shrank by about
	// DeletedBytes - WrittenBytes.
	DeletedObjects, DeletedBytes uint64
}
