// Package readcmd implements wpd read, wpd tail, wpd topic read and wpd topic tail. It writes the entries, and says how
// to go on after an error.
//
// read.go, prefix.go and topic.go have the flags, help and checks, and find the log or topic.
//
// Every read passes the pages of a source to a readOutput (source.go). There are four sources: a log at a node (log.go),
// a topic at a node (topic_run.go), the logs under a prefix (prefix_run.go), and partitions in a bucket, where a log is a
// topic with one partition (bucket.go). A cursor adds a commit step to the first (cursor.go).
//
// A worker of a subscription (worker.go) is no such read: Subscription.Work passes it one entry at a time, for stdout or
// for a command (worker_command.go).
//
// A read also checks whether its result is complete: for an end in the cleaned part (bound.go), for
// expired tombstones (strict.go, and deletions.go for a bucket), and for open transactions (strict.go).
package readcmd
