package e2e

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestTopicAppendTakesLargeRecords(t *testing.T) {
	w := clitest.NewTopicWorld(t, "1")
	noise := make([]byte, 300_000)
	rand.Read(noise)
	long := bytes.Repeat([]byte("h"), 20_000)
	producer := w.Kafka(kgo.ProducerBatchMaxBytes(4<<20), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	for _, r := range []*kgo.Record{
		{Value: []byte("first")}, {Value: noise, Headers: []kgo.RecordHeader{{Key: "h", Value: long}}}, {Value: []byte("between")}, {Key: long},
		{Value: bytes.Repeat(long, 100)},
		{Value: bytes.Repeat(noise[:40_000], 30)}, // the window of gzip is too small for it
		{Value: []byte("last")},
	} {
		require.NoError(t, producer.ProduceSync(t.Context(), r).FirstErr())
	}
	printed := w.OK(clitest.TopicReadArgs("-o json")...)
	times := regexp.MustCompile(`"time":"[^"]*"`)
	for _, to := range []*clitest.World{w.World, clitest.EmbeddedWorld(t, t.TempDir())} {
		to.OK("topic", "create", "copy")
		to.OK("topic", "append", "copy", "--format", "json", clitest.InputFile(t, printed))
		copied := to.OK("topic", "read", "copy", "-o", "json")
		require.True(t, times.ReplaceAllString(printed, "") == times.ReplaceAllString(copied, ""))
	}

	w.OK("topic", "set", "t", "--config", "max.message.bytes=2000")
	w.OK("topic", "append", "t", "--compress", "s2", clitest.InputFile(t, strings.Repeat("x", 3000)))
	require.Equal(t, "1\n", w.OK(clitest.TopicReadArgs("--count --where size==3000&&timestamp.getFullYear()>1970")...))
	random := fmt.Sprintf(`{"value_b64":%q}`, base64.StdEncoding.EncodeToString(noise[:3000]))
	require.Contains(t, w.Fails(exit.Limit, "topic", "append", "t", "--format", "json", clitest.InputFile(t, random)), "as a compressed Kafka batch")
}
