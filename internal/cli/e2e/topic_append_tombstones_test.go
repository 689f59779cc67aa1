package e2e

import (
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

func TestTombstonesFindTheirKeys(t *testing.T) {
	w := clitest.NewTopicWorld(t, "3")
	w.OK("topic", "set", "t", "--compact", "--compact-dirty-ratio", "0")
	w.OK("topic", "append", "t", "--key-separator", "=", clitest.KeyLinesFile(t, "%d=before growth", 0, 21))
	w.OK("topic", "set", "t", "--partitions", "7")
	producer := w.Kafka(kgo.RecordPartitioner(kgo.StickyKeyPartitioner(func(key []byte, n int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) })))
	for key := range 20 {
		require.NoError(t, producer.ProduceSync(t.Context(), kgo.KeyStringRecord(fmt.Sprint(key), "as librdkafka")).FirstErr())
	}
	w.OK("topic", "append", "t", "--key-separator", "=", "--partitioner", "crc32", clitest.KeyLinesFile(t, "%d=crc32", 0, 20))
	w.OK("gc", "run", "--wait")
	require.NotContains(t, w.OK(clitest.TopicReadArgs("")...), "librdkafka")

	first := clitest.KeyLinesFile(t, "%d", 1, 10)
	require.Contains(t, w.Said("topic", "append", "t", "--tombstone", first, "--search-keys=false"), "appended 9 records")
	require.Contains(t, w.Said("topic", "append", "t", "--tombstone", first), "get a tombstone there too")
	require.Contains(t, w.Said("topic", "append", "t", "--tombstone", first), "appended 9 records", "deleted values need no more")
	w.OK("topic", "append", "t", "--key", "0", "--tombstone")
	w.OK("topic", "append", "t", "--format", "json", clitest.KeyLinesFile(t, `{"key":%d,"value":null}`, 10, 15))
	w.OK("topic", "append", "t", "--format", "json", clitest.KeyLinesFile(t, `{"key":%d,"tombstone":true}`+"\n"+`{"key":%[1]d,"value":"again"}`, 15, 20))
	w.OK("gc", "run", "--wait")
	require.Equal(t, "before growth\n"+strings.Repeat("again\n", 5), w.OK(clitest.TopicReadArgs("--where !tombstone")...))
	for key := 15; key < 20; key++ {
		require.Regexp(t, "again\n$", w.OK(clitest.TopicReadArgs(fmt.Sprintf("--where key=='%d'", key))...))
	}
	w.Fails(exit.Usage, "topic", "append", "t", first, "--partitioner", "md5")
	w.Fails(exit.Usage, "topic", "append", "t", first, "--partitioner", "crc32", "-p", "1")
}

func TestTombstoneFindsAPartitionThatWasJustAdded(t *testing.T) {
	for _, before := range []string{"1", "2"} {
		t.Run(before, func(t *testing.T) {
			clitest.OnTopic(t, before, func(t *testing.T, w clitest.TopicWorld) {
				p := w.Go("topic", "append", "t", "--tombstone", "-o", "json")
				p.Send("other\n")
				p.Line()
				w.OK("topic", "set", "t", "--partitions", "3")
				w.OK("topic", "append", "t", "-p", "2", "--key", "a", clitest.InputFile(t, "value\n"))
				p.Send("a\n")
				require.NoError(t, p.In.Close())
				code, rest := p.End()
				require.Zero(t, code, p.Said())
				require.Contains(t, rest, `"partition":2`)
			})
		})
	}
}

func TestTombstoneThatIsStoredInPart(t *testing.T) {
	clitest.OnTopic(t, "2", func(t *testing.T, w clitest.TopicWorld) {
		p := w.Go("topic", "append", "t", "--tombstone", "-o", "json")
		p.Send("a\n")
		require.Contains(t, p.Line(), `"partition":0`)
		w.OK("topic", "append", "t", "-p", "1", "--key", "a", clitest.InputFile(t, "after the first search\n"))
		w.OK("append", "t~0", "--exclusive", clitest.InputFile(t, ""))
		p.Send("a\n")
		code, rest := p.End()
		require.Equal(t, exit.Unknown, code, p.Said())
		require.Contains(t, rest, `"partition":1`)
		require.Contains(t, p.Said(), "\nstored: line 1\nmay or may not be stored: line 2\n")
	})
}

// kcat has chosen these partitions, of seven, with each value of its setting partitioner.
func TestPartitionersAreLibrdkafkas(t *testing.T) {
	for name, partitions := range map[string][]int{
		"consistent_random": {0, 5, 6, 4, 5, 6}, "fnv1a_random": {1, 0, 5, 4, 2, 1}, "murmur2_random": {3, 3, 0, 3, 0, 2},
	} {
		hash, err := topicio.ParseHash(name)
		require.NoError(t, err)
		for i, want := range partitions {
			require.Equal(t, want, hash.Partition(fmt.Append(nil, "ké", i+1), 7), name)
		}
	}
}
