package sim

import (
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/testcluster"
)

// The keys of Result.Space for the cloud's store.
const (
	cloudFailures  = "requests that the cloud's store failed"
	lateDuplicates = "abandoned creates that the cloud's store carried out"
)

// cloudProfile is S3's with far more faults, because a run makes only some ten thousand requests. A request hangs
// for several cycles, so the loser of a hedged create arrives after its chain was sealed or its object collected.
func cloudProfile() cloudmodel.Profile {
	p := cloudmodel.S3()
	p.Failed = 1.0 / 500
	p.Throttled = 1.0 / 500
	p.Reset = 1.0 / 500
	p.LostReply = 1.0 / 500
	p.Hung = 1.0 / 200
	p.HangFor = 90 * time.Second
	return p
}

// allOnCloud puts every seed on the cloud profile. The tests' flag -cloud sets it.
var allOnCloud bool

// cloudOptions puts one seed in three on the cloud profile, instead of a store with an even delay.
func (w *world) cloudOptions() []testcluster.Option {
	if !allOnCloud && w.seed/3%3 != 0 {
		return nil
	}
	wrap := func(raw blobstore.Raw) blobstore.Raw {
		w.cloud = cloudmodel.New(raw, cloudProfile(), w.seed)
		return w.cloud
	}
	return []testcluster.Option{testcluster.WithStoreWrapper(wrap), testcluster.WithLinks(peers, peers)}
}

// tallyCloud checks that the profile's faults took effect.
func (w *world) tallyCloud() {
	if w.cloud == nil {
		return
	}
	counts := w.cloud.Counts()
	w.did(cloudFailures, counts.Failed+counts.Throttled)
	w.did(lateDuplicates, counts.Late)
	if counts.Failed == 0 || counts.Hung == 0 {
		w.Errorf("the cloud's store had too few faults: %+v", counts)
	}
}
