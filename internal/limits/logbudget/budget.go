// Package logbudget bounds the memory that logs take: how many there may be, and how long an unused one stays loaded.
//
// It refuses new logs before their metadata fill the memory of a cluster's smallest node.
// It compares an estimate with a fixed part of the memory limit. Unlike the measured heap of package memlimit, that does
// not change with the load or a restart, so a refusal is a limit error that clients do not repeat.
//
// The proposer checks it, not the state machine: limits differ between nodes, and what is stored must always load.
package logbudget

import (
	"fmt"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
)

// The memory of a log, beside fsm.Footprint.Bytes.
const (
	recordBytes   = 610 // its record with one extent, and its places in the trees of the metadata
	attachedBytes = 240 // its state in a chain's writer, while it is idle and still attached
	logBytes      = recordBytes + attachedBytes
	loadedBytes   = 2 << 10 // in addition, while it is in a node's table of logs
)

// workBytes is what even the smallest node needs to seal and compact a chain with many logs.
const workBytes = 32 << 20

// BytesFor returns how much memory a node has for logs. total is its memory limit, and heap the part of that which Go may
// use. settings is what all bounded parts want of the heap, and cache what the cache gets of it.
func BytesFor(total, heap, cache, settings int64) int64 {
	// The last quarter is for garbage, and for the copies that cuts, checkpoints and collection make.
	beside := (heap - settings) / 4 * 3
	// A small node could not fill its buffers anyway. Its cache does fill, and stays full.
	least := max((heap-max(cache, workBytes))/4, 1<<20)
	// A large node's buffers grow with its limit, and Go collects cheaply only with as much free as in use.
	most := total / 100 * 55
	return min(max(beside, least), most)
}

// Resident returns how many unused logs a node with so many bytes for logs may keep loaded. They take a further quarter of that.
func Resident(bytes int64) int { return int(bytes / 4 / loadedBytes) }

// Limit is the memory that a node has for logs. The zero Limit refuses nothing.
type Limit struct {
	Bytes       int64
	MemoryLimit int64 // the setting that Bytes follows from
}

// Own returns the Limit of this process.
func Own() Limit {
	bytes, total := memlimit.ForLogs()
	return Limit{Bytes: bytes, MemoryLimit: total}
}

// NodeLimit is a Limit, and the name of the node that has it.
type NodeLimit struct {
	Limit
	Node string
}

// Used returns how much of the limit the logs and the trash take; 0 without a limit.
func (l Limit) Used(s *fsm.State) float64 {
	if l.Bytes == 0 {
		return 0
	}
	return float64(bytesOf(inUse(s))) / float64(l.Bytes)
}

// Warning returns what operators should know about a result of Used. It is empty below the threshold of the alert.
func Warning(used float64) string {
	if used < 0.8 {
		return ""
	}
	return fmt.Sprintf("the logs take %.0f %% of the memory that the smallest node has for them, and at 100 %% new ones are refused: "+
		"raise its memory_limit, or delete logs and then run wpd trash purge", used*100)
}

func inUse(s *fsm.State) fsm.Footprint { return sum(fsm.Footprints(s)) }

func sum(a, b fsm.Footprint) fsm.Footprint {
	return fsm.Footprint{Logs: a.Logs + b.Logs, Bytes: a.Bytes + b.Bytes}
}

func bytesOf(f fsm.Footprint) int64 { return f.Logs*logBytes + f.Bytes }

// check returns an *fsm.QuotaError unless more logs fit. The error counts in logs of the average size.
func (l NodeLimit) check(s *fsm.State, added fsm.Footprint) error {
	after := sum(inUse(s), added)
	if bytesOf(after) <= l.Bytes {
		return nil
	}
	fit := int64(float64(after.Logs) * float64(l.Bytes) / float64(bytesOf(after)))
	_, trash := fsm.Footprints(s)
	const what = "logs and partitions, counting %d in the trash, that fit into the memory_limit of %d MiB of node %s " +
		"(raise it, or delete logs and then run wpd trash purge)"
	return &fsm.QuotaError{
		What:  fmt.Sprintf(what, trash.Logs, l.MemoryLimit>>20, l.Node),
		Limit: uint64(min(fit, after.Logs-1)),
		Value: uint64(after.Logs),
	}
}
