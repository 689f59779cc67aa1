package blobstore

const (
	// noiseMax is the largest share of throttled requests that counts as noise. A store that refuses more gets fewer
	// requests.
	noiseMax = 0.5
	// noiseWeight is the weight of one response in the moving averages.
	noiseWeight = 1.0 / 32
	// noiseSlack is the multiple of the estimated noise that is ignored in the long run. noiseSaved, times the noise
	// share, bounds how many ignored requests can accumulate.
	noiseSlack, noiseSaved = 1.5, 16
)

// noise estimates the throttling that does not depend on this client's load, for example because the store is busy with
// other clients. Lowering the limit does not help against it, and would end at one request at a time. It is measured on
// requests that were alone in flight, and the corresponding number of throttled requests does not lower the limit. The
// estimate is 0 until a lone request is throttled. It is not safe for concurrent use.
type noise struct {
	alone float64 // the throttled share of lone requests; at most noiseMax
	all   float64 // the throttled share of all recent requests
	saved float64 // how many throttled requests will be forgiven
}

// answered records a request that was not throttled.
func (n *noise) answered(alone bool) {
	n.note(alone, 0)
	n.saved = min(n.saved+noiseSlack*n.alone/(1-n.alone), noiseSaved*n.alone)
}

// throttled records a throttled request, and reports whether it counts as noise.
func (n *noise) throttled(alone bool) (forgiven bool) {
	n.note(alone, 1)
	if n.saved < 1 {
		return false
	}
	n.saved--
	return true
}

// note updates the averages. At a higher limit few requests are alone, so their share goes stale. True noise cannot
// exceed the share among all requests, so the estimate is reset to that share once it is more than twice as high.
func (n *noise) note(alone bool, throttled float64) {
	if alone {
		n.alone = min(n.alone+(throttled-n.alone)*noiseWeight, noiseMax)
	}
	if n.all += (throttled - n.all) * noiseWeight; n.all < n.alone/2 {
		n.alone = n.all
	}
}
