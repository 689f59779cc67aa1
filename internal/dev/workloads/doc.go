// Package workloads measures everyday programs on a deployment that ages. It has only tests.
//
// The programs run on fake time and the model of S3, with default settings, tokens, an hourly backup, restarts and the
// real background jobs. They check every entry. They use only public interfaces, so a copy of this folder also
// measures the last release.
//
//   - database commits 200 bytes 100 times a second. After each hour it is killed with its node, and replays that hour.
//   - journals is the same with journal durability: on three journal buckets, or on the disks of three nodes.
//   - queue sends as much to 12 partitions through Kafka. Its group is away for half of each hour.
//   - events has 30,000 logs. 50 times a second it reads one, and appends with AppendIf.
//   - readmodel reads those logs by their prefix: it rebuilds, follows, resumes and idles. It appends -events to the
//     average log within -age, so a low age takes less CPU time. It compares the rebuild with a read of one log.
//   - chat creates ten HTTP streams a second, each with three appends, a follower and a time to live of a minute.
//   - budget is chat with a request budget of $50.
//   - bulk imports and replays 1 GB.
//   - churn creates, uses and removes logs: plain, encrypted, erased and forked ones, HTTP streams and topics. It compares
//     what the nodes request within -age, and what they hold, after -logs logs and after three times as many.
//
// TestShort runs each program briefly, and bounds its counts. TestLong runs only with -age, and prints a report:
//
//	go test -v -timeout 0 -run TestLong/database ./internal/dev/workloads -age 1h -setup stateless
//
// The script .ci/workloads builds that copy, and gives it to TestBesideRelease.
//
// Times are fake: they include the store and the network, but no CPU time. Dollars are S3's list prices of requests,
// for a month at the measured rate. Below an age of an hour, the one backup makes the backups' price too high.
package workloads
