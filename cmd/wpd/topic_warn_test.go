package main

import (
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/node"
)

func TestTopicWarnsOfKafkaSettings(t *testing.T) {
	clitest.OnTopic(t, "3", func(t *testing.T, w clitest.TopicWorld) {
		w.OK("topic", "append", "t", "-p", "0", "--key-separator", "=", clitest.InputFile(t, "k=1\nk=2\nk=3\n"))
		w.OK("topic", "append", "t", "-p", "2", "--key-separator", "=", clitest.InputFile(t, "k=4\nk=5\n"))
		w.OK("group", "reset", "behind", "--topic", "t", "--to", "earliest")
		w.OK("group", "reset", "done", "--topic", "t", "--to", "latest")
		dryRun := func(args ...string) string {
			return w.OK(append([]string{"topic", "set", "t", "--dry-run"}, args...)...)
		}

		require.Regexp(t, `^With compaction by key, this releases up to 5 records \(\d+ B\) of topic t.*
Compaction removes only .* upper bounds
Group "behind" has not read up to 5 records that would go
This can be undone.*
For 1 day, the trash also keeps .*
Dry run`, dryRun("--config", "cleanup.policy=compact"))
		require.Contains(t, dryRun("--config", "retention.ms=360000"), "With a retention age of 6 minutes, this releases 0 records")
		require.Contains(t, dryRun("--partitions", "4"), "releases 0 records")
		require.Contains(t, w.OK("topic", "show", "t", "-o", "json"), `"partitions":3`)

		// The limit is stored, and begins to trim only with the policy delete.
		require.Contains(t, w.Said("topic", "set", "t", "--config", "cleanup.policy=compact", "--config", "retention.ms=1"), "warning: with compaction by key, this")
		w.OK("gc", "run", "--keep-trash=false", "--wait")
		require.Contains(t, dryRun("--delete-config", "cleanup.policy"), "With a retention age of 1 millisecond, this releases 2 records")
		report := clitest.ObjectOf[warn.Report](w.World, "topic", "delete", "t", "--dry-run")
		require.EqualValues(t, 2, *report.Entries, "cleaning has kept one record of each partition")
		require.False(t, report.AtMost)
		require.Contains(t, w.Said("topic", "delete", "t", "--yes"), `warning: group "behind" has not read 2 records`)
	})
}

func TestChangesAreLoggedFromEveryFrontEnd(t *testing.T) {
	t.Parallel()
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	const loopback = "127.0.0.1:0"
	n, err := node.Open(t.Context(), node.Config{
		Bucket: "file://" + t.TempDir(), DataDir: t.TempDir(), Listen: loopback, HTTPListen: loopback, HTTPAPI: node.HTTPAPIConfig{Enabled: true},
		Kafka: node.KafkaConfig{Listen: loopback}, Logger: slog.New(slog.NewTextHandler(file, nil)),
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, n.Close())
		require.NoError(t, file.Close())
	})
	w := clitest.TopicWorld{World: &clitest.World{T: t, Flags: []string{"--addr", n.Addr().String()}, Node: n}}
	request := func(method, path, body string, headers ...string) int {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.HTTPAddr().String()+path, strings.NewReader(body))
		require.NoError(t, err)
		r.Header.Set("Content-Type", "application/json")
		for i := 0; i < len(headers); i += 2 {
			r.Header.Set(headers[i], headers[i+1])
		}
		response, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		return response.StatusCode
	}

	w.OK("topic", "create", "t", "--partitions", "2", "--retention-age", "7d")
	w.OK("topic", "set", "t", "--retention-age", "1d", "--partitions", "3", "--dry-run")
	w.OK("topic", "set", "t", "--partitions", "3")
	w.AppendLines("0", "1\n2\n3\n")
	w.OK("log", "trim", "t~0", "--before", "2", "--yes")
	partition, err := n.Client().Log(t.Context(), "t~0")
	require.NoError(t, err)
	require.NoError(t, partition.Trim(t.Context(), 3)) // a program's trim gets no line
	_, err = partition.SetCursor(t.Context(), "c", wpd.Earliest)
	require.NoError(t, err)
	require.NoError(t, partition.DeleteCursor(t.Context(), "c"))
	require.Error(t, partition.DeleteCursor(t.Context(), "c")) // a refusal gets no line

	kafka := w.Kafka()
	for _, group := range []string{"g", "h"} {
		w.OK("group", "reset", group, "--topic", "t", "--to", "earliest")
	}
	w.OK("group", "delete", "g")
	_, err = (&kmsg.DeleteGroupsRequest{Groups: []string{"h"}}).RequestWith(t.Context(), kafka)
	require.NoError(t, err)
	alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
	alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("360000")}},
	}}
	_, err = alter.RequestWith(t.Context(), kafka)
	require.NoError(t, err)
	remove := kmsg.NewPtrDeleteTopicsRequest()
	remove.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: new("t")}}
	_, err = remove.RequestWith(t.Context(), kafka)
	require.NoError(t, err)

	for _, name := range []string{"embedded", "http", "console"} {
		_, err := n.Client().Create(t.Context(), name, wpd.LogConfig{})
		require.NoError(t, err)
	}
	require.NoError(t, n.Client().Delete(t.Context(), "embedded"))
	require.Equal(t, http.StatusNoContent, request(http.MethodDelete, "/v1/stream/http", ""))
	const deletion = `{"method":"wpd.log.v1.TopicService/DeleteTopic","request":{"name":"console"},"shown":{"facts":["the number of partitions is 1"]}}`
	require.Equal(t, http.StatusOK, request(http.MethodPost, "/ui/api/console/Confirm", deletion))
	request(http.MethodPut, "/v1/stream/brief", "", "Stream-TTL", "1") // on a busy machine it may expire before the answer
	require.Eventually(t, func() bool { return request(http.MethodHead, "/v1/stream/brief", "") == http.StatusNotFound }, time.Minute, 20*time.Millisecond)

	const client = ` who=anonymous credential=none peer=127.0.0.1:\d+$`
	want := []string{
		`"topic settings changed" topic=t old.partitions=2 new.partitions=3 via=grpc` + client,
		`"log trimmed" log=t~0 log_id=\d+ old.first_lsn=1 new.first_lsn=2 via=grpc` + client,
		`"cursor deleted" log=t~0 log_id=\d+ cursor=c via=embedded$`,
		`"group deleted" group=g via=grpc` + client,
		`"group deleted" group=h via=kafka` + client,
		`"topic settings changed" topic=t old.retention_age=168h0m0s new.retention_age=6m0s via=kafka` + client,
		`"topic deleted" topic=t .*old.partitions=3 old.retention_age=6m0s via=kafka` + client,
		`"log deleted" log=embedded .* via=embedded$`,
		`"log deleted" log=http .* via=http` + client,
		`"topic deleted" topic=console .* via=console` + client,
		`"log deleted" log=brief .*old.ttl=1s via=expiry$`,
	}
	var changes []string
	require.Eventually(t, func() bool { // the sweep may have deleted the stream, and not have logged that yet
		logged, err := os.ReadFile(file.Name())
		changes = nil
		for line := range strings.SplitSeq(string(logged), "\n") {
			if strings.Contains(line, " via=") {
				changes = append(changes, line)
			}
		}
		return err == nil && strings.Contains(string(logged), "via=expiry")
	}, time.Minute, 20*time.Millisecond)
	require.Len(t, changes, len(want))
	for i, line := range changes {
		require.Regexp(t, want[i], line)
	}
}
