// Package cloudmodel makes any store behave like a cloud's: slow now and then, throttling, and failing rarely.
// A [Link] adds the way between one node and the store. Tests, the simulator and wpd bench share them.
//
// The profiles are models. The typical GET, the rate of a connection, the rates per prefix and the one write a second
// to a name are published figures. The rest is assumed.
package cloudmodel

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// Profile describes a store. With the zero value every request succeeds at once.
type Profile struct {
	// The time that a request takes, without the transfer of its bytes. For a listing, that of each page.
	Create, Read, List, Delete Latency
	// ListPerKey is added to a page for each of its keys.
	ListPerKey time.Duration
	// BytesPerSecond is the rate of one request's transfer; 0: no limit.
	BytesPerSecond int64

	// A prefix takes this many requests in a second, and then throttles; 0: no limit.
	WritesPerSecond, ReadsPerSecond int
	// NameWriteEvery is how long a name refuses writes after it was created or deleted.
	NameWriteEvery time.Duration
	// OneWriteAtATime makes a name refuse writes while another is running, also one whose caller has given up.
	OneWriteAtATime bool

	// The shares of requests that get status 500, get status 503, or lose their connection. None is carried out.
	Failed, Throttled, Reset float64
	// LostReply is the share of requests that are carried out and then get status 500.
	LostReply float64
	// Hung is the share of requests that take HangFor longer.
	Hung    float64
	HangFor time.Duration
	// ShortPages is the share of a listing's pages that have fewer keys than they could, or none.
	ShortPages float64
	// Conflicts is the share of the losers of concurrent creates that get status 409 instead of 412.
	Conflicts float64
}

// S3 returns a model of S3 Standard, used from its own region.
func S3() Profile {
	const ms = time.Millisecond
	return Profile{
		Create:          Latency{40 * ms, 90 * ms, 200 * ms, 600 * ms},
		Read:            Latency{27 * ms, 75 * ms, 150 * ms, 400 * ms},
		List:            Latency{35 * ms, 90 * ms, 200 * ms, 600 * ms},
		Delete:          Latency{25 * ms, 70 * ms, 150 * ms, 400 * ms},
		ListPerKey:      100 * time.Microsecond,
		BytesPerSecond:  80e6,
		WritesPerSecond: 3500,
		ReadsPerSecond:  5500,
		Failed:          1.0 / 10_000,
		Throttled:       1.0 / 10_000,
		Reset:           1.0 / 10_000,
		LostReply:       1.0 / 50_000,
		Hung:            1.0 / 100_000,
		HangFor:         30 * time.Second,
		ShortPages:      1.0 / 20,
		Conflicts:       1.0 / 5,
	}
}

// GCS returns [S3] with the limit of GCS and R2: one write a second to one name.
func GCS() Profile {
	p := S3()
	p.NameWriteEvery = time.Second
	return p
}

// R2 returns [GCS] with a further limit: a write gets status 429 while another write of its name is running.
func R2() Profile {
	p := GCS()
	p.OneWriteAtATime = true
	return p
}

// Zonal returns a model of a fast zonal bucket, such as S3 Express One Zone, used from its own zone or from
// another one of the region. Its faults are as frequent as those of [S3].
func Zonal(ownZone bool) Profile {
	const us = time.Microsecond
	away := 1500 * us
	if ownZone {
		away = 0
	}
	latency := func(p50, p95, p99, p999 time.Duration) Latency {
		return Latency{p50 + away, p95 + away, p99 + away, p999 + away}
	}
	p := S3()
	p.Create = latency(6500*us, 9000*us, 14_000*us, 50_000*us)
	p.Read = latency(3500*us, 6000*us, 10_000*us, 40_000*us)
	p.List = latency(8000*us, 14_000*us, 25_000*us, 80_000*us)
	p.Delete = latency(5000*us, 8000*us, 13_000*us, 50_000*us)
	p.ListPerKey = 20 * us
	p.WritesPerSecond = 100_000
	p.ReadsPerSecond = 200_000
	return p
}

// Named returns the profile "s3", "gcs" or "r2".
func Named(name string) (Profile, error) {
	switch name {
	case "s3":
		return S3(), nil
	case "gcs":
		return GCS(), nil
	case "r2":
		return R2(), nil
	}
	return Profile{}, fmt.Errorf("there is no store profile %q; want s3, gcs or r2", name)
}

// Latency is a distribution of times, given by four of its percentiles.
type Latency struct{ P50, P95, P99, P999 time.Duration }

// The scores of the standard normal distribution at the percentiles of a [Latency].
const z95, z99, z999 = 1.645, 2.326, 3.090

// Draw returns a random time. The distribution is log-normal between two percentiles, and goes on likewise beyond the
// last. Below the median it has half the spread, because no request is faster than the network.
func (l Latency) Draw(rnd *rand.Rand) time.Duration {
	if l.P50 <= 0 {
		return 0
	}
	switch z := rnd.NormFloat64(); {
	case z < 0:
		return between(l.P50, l.P95, z/z95/2)
	case z < z95:
		return between(l.P50, l.P95, z/z95)
	case z < z99:
		return between(l.P95, l.P99, (z-z95)/(z99-z95))
	default:
		return between(l.P99, l.P999, (z-z99)/(z999-z99))
	}
}

// between interpolates geometrically: share 0 gives from, and 1 gives to.
func between(from, to time.Duration, share float64) time.Duration {
	return time.Duration(float64(from) * math.Pow(float64(to)/float64(from), share))
}
