// Package clitest helps to test commands. Only tests import it. A package that runs commands calls Main from its TestMain.
//
// Most tests run on fake time, with [OnServer], [OnEmbedded], [OnTopic], [Worlds] or [OnFakeTime]. Their commands and
// nodes run in the test's process, and reach each other over a network in memory. Time passes only while all of them
// wait, so a busy machine changes no result, and a timeout costs no wait.
//
// A test needs real time for a child process, a terminal, a signal, HTTP or a Kafka client. It uses [ServerWorld],
// [EmbeddedWorld], [NewTopicWorld] or [RealWorlds], or starts a server's process with [Serve].
package clitest
