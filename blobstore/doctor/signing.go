package doctor

import (
	"crypto/sha256"
	"math"
	"runtime"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
)

// Signing is the cost of hashing each upload, as S3's SDK does without TLS.
type Signing struct {
	// MBPerS is how fast this machine hashes with as many cores as the parallel uploads could use.
	MBPerS float64 `json:"mb_per_s"`
	// Limits says that the hash took at least signingShare of those cores during the fastest uploads.
	Limits bool `json:"limits"`
}

const (
	signingShare = 1.0 / 3
	// hashedBytes is what each core hashes for the measurement.
	hashedBytes = 16 << 20
)

// signingOf returns nil if the bucket's uploads are not hashed, or none were measured.
func signingOf(b *blobstore.Bucket, speeds []Speed) *Signing {
	if !b.HashesPayloads() || len(speeds) == 0 {
		return nil
	}
	return judgeSigning(hashSpeed(min(parallel, runtime.GOMAXPROCS(0))), speeds)
}

func judgeSigning(hashMBPerS float64, speeds []Speed) *Signing {
	s := &Signing{MBPerS: hashMBPerS}
	for _, x := range speeds {
		s.Limits = s.Limits || x.Request == "put" && x.MBPerS >= signingShare*hashMBPerS
	}
	return s
}

// hashSpeed returns how many MB so many goroutines hash in a second.
func hashSpeed(goroutines int) float64 {
	data := make([]byte, hashedBytes)
	began := time.Now()
	var wg sync.WaitGroup
	for range goroutines {
		wg.Go(func() { sha256.Sum256(data) })
	}
	wg.Wait()
	return math.Round(float64(goroutines*hashedBytes) / 1e6 / max(time.Since(began).Seconds(), 1e-9))
}
