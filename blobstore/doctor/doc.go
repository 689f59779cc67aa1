// Package doctor tests whether an object store keeps the promises that wpd
// depends on, and measures its speed.
//
//	report, err := doctor.Examine(ctx, bucket, doctor.Options{})
//	if err != nil {
//		return err // the store could not be used at all
//	}
//	if report.Verdict() == doctor.Broken {
//		… // acknowledged entries are not safe on this store
//	}
//
// The main promise is that exactly one of several conditional creates succeeds.
// Without it, a seal cannot stop a writer that is presumed dead. The doctor tests
// it in many races. Other processes can take part (see [Crew]), because a server
// may have a lock per connection or a cache per process.
//
// The doctor cannot see whether data survives the loss of power or of a machine,
// rare misbehaviour, or behaviour under the store's own load or failures. A
// failed test proves that a store is unsafe. A passed test does not prove that it
// is safe.
//
// The doctor works under its own scratch prefix and removes what it creates. It
// can run beside a cluster that uses the same bucket.
//
// [RawLimit] measures the store's throughput and latency for benchmarks.
package doctor
