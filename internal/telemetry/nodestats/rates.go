// Package nodestats turns a node's counters into rates, for wpd stat, wpd status and the console.
package nodestats

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// Rates are what a node did between two looks at its counters, and what is now.
type Rates struct {
	Time         time.Time `json:"time"`    // of the second look, by the node's clock
	Seconds      float64   `json:"seconds"` // between the two
	EntriesPerS  float64   `json:"appended_entries_per_s"`
	MBPerS       float64   `json:"appended_mb_per_s"`
	BatchesPerS  float64   `json:"appended_batches_per_s"`
	AckP50       uint64    `json:"ack_p50_us"` // 0: nothing was acknowledged
	AckP99       uint64    `json:"ack_p99_us"`
	AckMax       uint64    `json:"ack_max_us"`
	ReadMBPerS   float64   `json:"read_mb_per_s"`
	CreatesPerS  float64   `json:"creates_per_s"`
	CreateMBPerS float64   `json:"created_mb_per_s"`
	CacheHits    *float64  `json:"cache_hit_percent,omitempty"` // nil: the cache had no lookups
	InFlight     uint64    `json:"in_flight_bytes"`
	Appenders    uint64    `json:"append_streams"`
	Readers      uint64    `json:"read_streams"`
	CPU          float64   `json:"cpu_percent"` // of one processor
	RSS          uint64    `json:"rss_bytes"`
}

// Between compares two looks. Those at a node that has started anew meanwhile
// count from its start.
func Between(from, to *adminv1.Stats) Rates {
	perS := func(counter func(*adminv1.Stats) uint64, unit float64) float64 {
		return round(PerSecond(from, to, counter) / unit)
	}
	r := Rates{
		Time: time.UnixMicro(to.GetNowMicros()).UTC(), Seconds: round(seconds(from, to)),
		EntriesPerS:  perS((*adminv1.Stats).GetAppendedEntries, 1),
		MBPerS:       perS((*adminv1.Stats).GetAppendedBytes, 1e6),
		BatchesPerS:  perS((*adminv1.Stats).GetAppendedBatches, 1),
		ReadMBPerS:   perS((*adminv1.Stats).GetReadBytes, 1e6),
		CreatesPerS:  perS((*adminv1.Stats).GetCreates, 1),
		CreateMBPerS: perS((*adminv1.Stats).GetCreatedBytes, 1e6),
		CPU:          perS((*adminv1.Stats).GetCpuMicros, 1e4),
		AckP50:       to.GetAckP50Micros(), AckP99: to.GetAckP99Micros(), AckMax: to.GetAckMaxMicros(),
		InFlight: to.GetInFlightBytes(), Appenders: to.GetAppendStreams(), Readers: to.GetReadStreams(), RSS: to.GetRssBytes(),
	}
	hits, misses := rose(from, to, (*adminv1.Stats).GetCacheHits), rose(from, to, (*adminv1.Stats).GetCacheMisses)
	if hits+misses > 0 {
		percent := round(100 * hits / (hits + misses))
		r.CacheHits = &percent
	}
	return r
}

// PerSecond is how fast a counter rose between two looks.
func PerSecond(from, to *adminv1.Stats, counter func(*adminv1.Stats) uint64) float64 {
	return rose(from, to, counter) / seconds(from, to)
}

func seconds(from, to *adminv1.Stats) float64 {
	return max(float64(to.GetNowMicros()-from.GetNowMicros())/1e6, 1e-6)
}

func rose(from, to *adminv1.Stats, counter func(*adminv1.Stats) uint64) float64 {
	before, now := counter(from), counter(to)
	if now < before {
		before = 0
	}
	return float64(now - before)
}

func round(v float64) float64 { return math.Round(v*1000) / 1000 }

// State is "serving", "read-only", "refusing", "sick", "draining" or "failed".
func State(s *adminv1.GetStatusResponse) string {
	switch {
	case s.GetFailure() != "":
		return "failed"
	case s.GetDraining():
		return "draining"
	case slices.ContainsFunc(s.GetSickNodes(), func(x *adminv1.SickNode) bool { return x.GetNodeId() == s.GetNodeId() }):
		return "sick"
	case s.GetRefusal() != "":
		return "refusing"
	case s.GetReadOnly() != nil:
		return "read-only"
	}
	return "serving"
}

// Stateless says whether a node is the stateless one of its bucket. Besides such a node, only a
// read-only instance and a node on mem:// have no data directory.
func Stateless(s *adminv1.GetStatusResponse) bool {
	lasting := s.GetBucket() != "" && !strings.HasPrefix(s.GetBucket(), "mem:")
	return lasting && s.GetDataDir() == "" && s.GetReadOnly() == nil
}
