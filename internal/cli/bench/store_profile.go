package bench

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/pflag"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
)

const storeProfileFlag = "store-profile"

// storeProfile is the value of --store-profile. The zero value leaves a store as it is.
type storeProfile struct {
	name    string
	profile cloudmodel.Profile
}

var errProfileAndDelay = errors.New("--store-profile replaces --delay and --jitter; give only one of them")

func (p *storeProfile) addFlag(f *pflag.FlagSet) {
	f.Var(p, storeProfileFlag, "give the store the latencies, rate limits and rare failures of a cloud's: s3, gcs or r2")
}

// Set implements pflag.Value.
func (p *storeProfile) Set(name string) (err error) {
	p.name = name
	p.profile, err = cloudmodel.Named(name)
	return err
}

// String implements pflag.Value.
func (p *storeProfile) String() string { return p.name }

// Type implements pflag.Value.
func (p *storeProfile) Type() string { return "name" }

func (p *storeProfile) given() bool { return p.name != "" }

// apply puts the profile in front of b's store. The result has the defaults of a cloud's bucket, so it hedges even if
// b is a directory. Closing it closes b.
func (p *storeProfile) apply(b *blobstore.Bucket, seed uint64, opts blobstore.Options) *blobstore.Bucket {
	if !p.given() {
		return b
	}
	return blobstore.New(cloudmodel.New(b.Raw(), p.profile, seed), opts)
}

// replaceDelays returns those of the cases that have a constant delay, with the profile in its place.
func (p *storeProfile) replaceDelays(cases []benchCase) []benchCase {
	var replaced []benchCase
	for _, c := range cases {
		if c.nameWithoutDelay == "" {
			continue
		}
		c.name = fmt.Sprintf("%s, profile %s", c.nameWithoutDelay, p.name)
		c.late = lateness{}
		c.args = slices.Concat(c.args, []string{"--" + storeProfileFlag, p.name})
		if i := slices.Index(c.args, "--delay"); i >= 0 {
			c.args = slices.Delete(c.args, i, i+2)
		}
		replaced = append(replaced, c)
	}
	return replaced
}
