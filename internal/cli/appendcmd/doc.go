// Package appendcmd implements wpd append and wpd topic append. It sends an input to a log or a topic, and reports what
// became of each part of it.
//
// append.go and topic.go have the flags, help and checks, and find the log or topic. A feeder (feed.go) decodes the input
// (input.go, keys.go) in its own goroutine. An appending (run.go) gives the entries to a writer, counts their outcomes
// (tally.go), and shows progress (watch.go). With --resume it first skips what is stored (resume.go). The files
// topic_*.go add what a topic needs: a writer for each partition, and Kafka's limits.
package appendcmd
