// Package life has one seeded test of an operator's life with a single node, on fake time. It has no other code.
//
// A seed draws some features and uses them, while a model notes what each log should hold. It then damages up to three
// objects or the data directory, and lets the timers run on. An operator follows the advice of each error. In the end
// the node must serve every entry of which an intact copy was left, and name every other one. A read of all
// logs in one call must agree with that, from the start and from a position that was taken before the damage.
//
// Every fourth seed keeps journals in buckets. It also loses, empties and changes those, and overlaps its starts.
//
//	go test ./internal/dev/life -run TestLife -seed 17 -v    # one seed, with its history
//	go test ./internal/dev/life -run TestLife -seeds 1000    # many, with a summary of the failures by kind
//
// A seed fixes what is drawn, but not the order in which the node's goroutines run, so a failure may need a few runs.
package life
