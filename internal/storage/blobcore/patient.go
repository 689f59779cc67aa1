package blobcore

import "context"

type patientKey struct{}

// Patient returns a context in which [Options.MaxAttempts] does not end a call that the store throttles: it is tried
// for [Options.RetryFor]. That is the default for every call, so Patient matters only where MaxAttempts is set.
func Patient(ctx context.Context) context.Context {
	return context.WithValue(ctx, patientKey{}, true)
}

func isPatient(ctx context.Context) bool { return ctx.Value(patientKey{}) != nil }
