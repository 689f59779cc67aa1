package e2e

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

func TestTopicPartitionerIsKafkas(t *testing.T) {
	var ours topicio.Partitioner
	theirs, random := kgo.StickyKeyPartitioner(nil).ForTopic("t"), rand.NewChaCha8([32]byte{})
	for n := 1; n <= 1024; n++ {
		key := make([]byte, n%19)
		_, _ = io.ReadFull(random, key)
		require.Equal(t, theirs.Partition(&kgo.Record{Key: key}, n), ours.Choose(key, 0, n), "%x", key)
	}
	for _, want := range []int{0, 0, 1, 1, 2, 2, 0} {
		require.Equal(t, want, ours.Choose(nil, 8<<10, 3))
	}
}

func TestTopicRoundTripWithKafka(t *testing.T) {
	w := clitest.NewTopicWorld(t, "7")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	empty, raw := []byte{}, []byte{0, 0xff}
	sent := []*kgo.Record{
		{Key: []byte("gone")}, {Key: empty, Value: empty}, {Key: raw, Value: raw}, {},
		{Key: []byte("é"), Value: []byte("<a>\r\n"), Headers: []kgo.RecordHeader{
			{Key: "a", Value: raw}, {Key: "a"}, {Value: empty}, {Key: "\xff"}, {Key: "kafka.key", Value: raw}, {Key: "kafka.null", Value: []byte("value")},
		}},
	}
	for i, r := range sent {
		r.Timestamp = time.UnixMilli(int64(i + 1))
	}
	client := w.Kafka(kgo.ConsumeTopics("t"))
	require.NoError(t, client.ProduceSync(ctx, sent...).FirstErr())
	printed := w.OK(clitest.TopicReadArgs("-o json")...)
	for _, want := range []string{`"key":"gone","value":null,"tombstone":true,"headers":[]}`, `"key":"","value":"","tombstone":false`, `"key":null,"value":null,"tombstone":false`} {
		require.Contains(t, printed, want)
	}
	require.Equal(t, "4\n", w.OK(clitest.TopicReadArgs("--count --where size(headers)==0")...))
	file := clitest.InputFile(t, printed)
	require.Contains(t, w.Fails(exit.Usage, "topic", "append", "t", file), "--format json")
	w.OK("topic", "append", "t", file, "--format", "json")
	for seen := 0; seen < 2*len(sent); {
		fetches := client.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		for _, got := range fetches.Records() {
			want := sent[got.Timestamp.UnixMilli()-1]
			require.Equal(t, []any{want.Key, want.Value, want.Headers}, []any{got.Key, got.Value, slices.Concat(got.Headers)})
			require.True(t, got.Key == nil || got.Partition == want.Partition)
			seen++
		}
	}
	again := &kgo.Record{Key: raw}
	require.NoError(t, client.ProduceSync(ctx, again).FirstErr())
	require.Equal(t, sent[2].ProducerEpoch, again.ProducerEpoch)

	w.OK("topic", "create", "copy", "--partitions", "9")
	w.OK("topic", "append", "copy", file, "--format", "json", "--keep-partitions")
	timeless := func(s string) []string {
		return strings.Split(regexp.MustCompile(`"time":"[^"]*"`).ReplaceAllString(s, ""), "\n")
	}
	require.ElementsMatch(t, timeless(printed), timeless(w.OK("topic", "read", "copy", "-o", "json")))
}

func TestTopicAppendInput(t *testing.T) {
	clitest.OnTopic(t, "1", func(t *testing.T, w clitest.TopicWorld) {
		w.OK("topic", "set", "t", "--compact", "--config", "max.message.bytes=2000", "--config", "message.timestamp.after.max.ms=1000")
		args := func(input, flags string) []string {
			return append(strings.Fields("topic append t "+flags), clitest.InputFile(t, input))
		}
		for line, want := range map[string]string{
			`{"value":"v"}`: "it has no key", `{"key":"k"}`: "want one of value", `{"key":"k","data":"v"}`: "unknown field",
			`{"key":"k","value":"","tombstone":true}`: "tombstone is true", `{"key":"k","key":"l","value":1}`: "twice",
			`{"key":"k","value":1,"timestamp":1.5}`: "whole milliseconds", `{"key":"k","value":1,"timestamp":"2999-01-01T00:00:00Z"}`: "after.max.ms",
		} {
			require.Contains(t, w.Fails(exit.Usage, args(line, "--format json")...), want)
		}
		require.Contains(t, w.Fails(exit.Usage, args(`{"key":1,"value":1,"partition":1}`, "--format json --keep-partitions")...), "no partition 1")
		require.Contains(t, w.Fails(exit.Usage, args("\xff\xfea\x00", "--key k")...), "UTF-16")
		require.Contains(t, w.Fails(exit.Usage, args("=v", "--key-separator =")...), "empty key")
		require.Contains(t, w.Fails(exit.Limit, args(strings.Repeat("x", 1950), "--key k")...), "max.message.bytes is 2,000")

		require.JSONEq(t, `{"partition":0,"first_offset":0,"count":2}`, w.OK(args("\ufeffa=1\r\nb=\r\n", "--key-separator = -o json")...))
		w.OK("topic", "append", "t", "--key", "c", "--tombstone", "-H", "h=v")
		w.OK("topic", "set", "t", "--config", "message.timestamp.type=LogAppendTime")
		said := w.Fails(exit.Unknown, args(`{"key":4,"value":{"n":1},"timestamp":5}`+"\n\n"+`{"key":"e","value":null}`+"\nx", "--format json")...)
		require.Contains(t, said, "\nstored: line 1-3\nthe rest of the input is not stored")
		require.Equal(t, "a=1\nb=\nc\n4={\"n\":1}\ne\n", w.OK(clitest.TopicReadArgs("--key-separator = --where timestamp.getFullYear()>1970")...))
	})
}

func TestTopicAppendListsWhatAFailureLeft(t *testing.T) {
	clitest.OnTopic(t, "2", func(t *testing.T, w clitest.TopicWorld) {
		p := w.Go("topic", "append", "t", "--format", "json", "--keep-partitions", "-o", "json")
		line := func(n int) string { return fmt.Sprintf(`{"partition":%d,"value":%d}`+"\n", n%2, n) }
		p.Send(line(1))
		p.Line()
		w.OK("append", "t~1", "--exclusive", clitest.InputFile(t, ""))
		p.Send(line(2) + line(3) + line(4) + line(5))
		code, _ := p.End()
		require.Equal(t, exit.Unknown, code, p.Said())
		// The refusal of line 3 may come before line 4 is sent.
		listed := map[string]string{"1\n2\n": "1-2", "1\n2\n4\n": "1-2,4"}[w.OK(clitest.TopicReadArgs("")...)]
		require.Contains(t, p.Said(), "\nstored: line "+listed+"\nthe rest")
		require.Contains(t, p.Said(), "partition 1: ")
	})
}

func TestBlankLinesAmongKeys(t *testing.T) {
	clitest.OnTopic(t, "1", func(t *testing.T, w clitest.TopicWorld) {
		for _, command := range []string{"append t", "topic append t"} {
			w.OK(append(strings.Fields(command), "--key-separator", "=", clitest.InputFile(t, "a=1\n \r\nb=2\n\n"))...)
			w.OK(append(strings.Fields(command), "--tombstone", clitest.InputFile(t, "a\n\n"))...)
			w.Fails(exit.Usage, append(strings.Fields(command), "--tombstone", clitest.InputFile(t, "\n"))...)
		}
		require.Equal(t, strings.Repeat("a=1\nb=2\na\n", 2), w.OK(clitest.TopicReadArgs("--key-separator =")...))
	})
}

func TestTopicAppendTimestamps(t *testing.T) {
	clitest.OnTopic(t, "1", func(t *testing.T, w clitest.TopicWorld) {
		at := time.Date(2026, 1, 31, 15, 4, 5, 0, time.UTC)
		for text, want := range map[string]string{
			"2026-01-31 15:04:05Z": "^appended", "2026-01-31T15:04:05+0000": "^appended", "2026-01-31 16:04:05 +01": "^appended",
			"2026-01-31T15:04:05.000999Z": "further digits", at.Local().Format(time.DateTime): "local time zone",
		} {
			input := clitest.InputFile(t, fmt.Sprintf(`{"value":1,"timestamp":%q}`, text))
			require.Regexp(t, want, w.Said("topic", "append", "t", "--format", "json", input))
			require.Contains(t, w.OK(clitest.TopicReadArgs("--from -1 -o json")...), fmt.Sprintf(`"timestamp":%d,`, at.UnixMilli()), text)
		}
	})
}
