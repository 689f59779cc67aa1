package blobstore

import "context"

// patience is how many times MaxAttempts a patient call has.
const patience = 8

type patientKey struct{}

// Patient returns a context in which reads, listings, deletes and a probe's requests are
// tried eight times as often as [Options.MaxAttempts] while the store throttles them: for
// about a minute, by default. It is for work that needs many of them and must begin anew if
// one fails, as a node's start: where every other request is refused, one read in sixteen
// fails otherwise. Other failures end a call as early as ever.
func Patient(ctx context.Context) context.Context {
	return context.WithValue(ctx, patientKey{}, true)
}

// spent says whether a call is given up after an attempt that has failed so.
func (a *attempts) spent(ctx context.Context, err error) bool {
	most := a.b.opts.MaxAttempts
	if !throttled(err) || ctx.Value(patientKey{}) == nil {
		return a.made >= most
	}
	if a.made == most {
		a.b.opts.Logger.WarnContext(ctx, "the store throttles; trying on", "op", string(a.op), "attempts", a.made, "err", err)
	}
	return a.made >= patience*most
}
