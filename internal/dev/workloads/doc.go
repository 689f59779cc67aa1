// Package workloads measures everyday programs on a deployment that ages. It has only tests.
//
// The programs run on fake time and the model of S3, with default settings, tokens, an hourly backup, restarts and the
// real background jobs. They check every entry. They use only public interfaces, so a copy of this folder also
// measures an earlier release.
//
// TestShort runs each program briefly, and bounds its counts. TestLong runs only with -age, and prints a report:
//
//	go test -v -timeout 0 -run TestLong/database ./internal/dev/workloads -age 1h -setup stateless
//
// Times are fake: they include the store and the network, but no CPU time. Dollars are S3's list prices of requests,
// for a month at the measured rate.
package workloads
