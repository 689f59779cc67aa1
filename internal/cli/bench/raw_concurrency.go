package bench

import (
	"context"

	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/internal/cli/output"
)

const (
	// fastestMost is how many raw requests at once are tried at most; fastestPasses
	// how often each number of them.
	fastestMost   = 32
	fastestPasses = 3
)

// rawRates are those of raw requests, in MB/s, by how many there were at once.
type rawRates map[int][]float64

// fastest is how many at once were fastest, in the median; 1 if none were tried.
func (r rawRates) fastest() int {
	best := 1
	for n := range r {
		if a, b := median(r[n]), median(r[best]); a > b || a == b && n < best {
			best = n
		}
	}
	return best
}

// findFastest finds how many raw requests at once the store serves fastest, and
// has the raw limit measured with so many from then on. It tries 1, 2, 4 and so on
// until two in a row are no faster, each several times: one measurement by chance
// would make the limit too low.
func (b *bench) findFastest(ctx context.Context, r *benchResult, measure func(ctx context.Context) (*rawPart, error)) error {
	if !b.cfg.rawFastest {
		return nil
	}
	b.p.Say("looking for the store's best")
	found := rawRates{}
	for range fastestPasses {
		for n := 1; n <= min(4*found.fastest(), fastestMost); n *= 2 {
			b.cfg.rawAtOnce = n
			p, err := measure(ctx)
			if err != nil {
				return err
			}
			if p.missing != "" {
				b.cfg.rawAtOnce = 0
				return nil // the rounds say so
			}
			found[n] = append(found[n], output.PerSecond(float64(p.bytes)/1e6, p.took))
		}
	}
	b.cfg.rawAtOnce = found.fastest()
	r.RawAtOnce, r.RawOneMBPerS = b.cfg.rawAtOnce, output.Round(median(found[1]))
	return nil
}

// tryCreates is a measurement of few large creates.
func (b *bench) tryCreates(ctx context.Context) (*rawPart, error) {
	return b.at.rawCreates(ctx, fastestCreates*doctor.RawObjectBytesMax, 0)
}

// fastestCreates is how many creates tell a rate, at least.
const fastestCreates = 8
