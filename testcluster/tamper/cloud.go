package tamper

import (
	"net/http"

	"github.com/wpd-io/wpd/blobstore/cloudmodel"
)

// ModelS3 gives requests the latencies and the rare faults of the model of S3 in docs/reference/benchmarks.md,
// until Clear. It replaces the Line. The model's limits on rates and its short listings are left out.
func (p *Proxy) ModelS3() {
	profile := cloudmodel.S3()
	for _, f := range []Fault{
		{Do: Refuse, Status: http.StatusInternalServerError, Chance: profile.Failed},
		{Do: Refuse, Status: http.StatusServiceUnavailable, Chance: profile.Throttled},
		{Do: Reset, Chance: profile.Reset},
		{Do: Lie, Status: http.StatusInternalServerError, Chance: profile.LostReply},
		{Do: Late, Delay: profile.HangFor, Chance: profile.Hung},
	} {
		p.Add(f)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.line = line{byKind: map[Kind]cloudmodel.Latency{
		Create: profile.Create,
		Read:   profile.Read,
		List:   profile.List,
		Delete: profile.Delete,
	}}
}
