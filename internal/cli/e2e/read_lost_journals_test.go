package e2e

import (
	"context"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
)

// serveWithoutJournals returns a node with Raft that has crashed and lost its journals. Log a and topic t have three
// acknowledged entries, of which the bucket has two. Log b is a bucket log with three.
func serveWithoutJournals(t *testing.T, base *clitest.World, inBuckets, withHTTP bool) *clitest.World {
	dir, crashed := filepath.Join(t.TempDir(), "live"), t.TempDir()
	config := node.Config{Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"), NoSync: true}
	config.Log.UploadInterval = time.Hour
	journals := filepath.Join(config.DataDir, "journal")
	if inBuckets {
		journals = filepath.Join(dir, "fast")
		config.JournalBuckets = []string{connect.FileURL(journals)}
	} else {
		config.JournalCopies = 1
	}
	w := base.Serve(config)
	w.OK("log", "create", "a", "--durability", "journal")
	w.OK("topic", "create", "t", "--partitions", "1", "--durability", "journal")
	w.AppendNumbers("b", 1, 3)
	w.AppendNumbers("a", 1, 2)
	w.OK("topic", "append", "t", clitest.InputFile(t, "1\n2\n"))
	var writers []*wpd.Writer
	for _, name := range []string{"a", "t"} {
		log, err := w.Client().Log(t.Context(), name)
		require.NoError(t, err)
		writer, err := log.Writer(t.Context())
		require.NoError(t, err)
		require.NoError(t, log.WaitUploaded(t.Context(), 2))
		writers = append(writers, writer)
	}
	for _, writer := range writers {
		_, err := writer.Append(t.Context(), []byte("3"))
		require.NoError(t, err)
	}
	require.NoError(t, os.CopyFS(crashed, os.DirFS(dir)))
	for _, writer := range writers {
		require.NoError(t, writer.Close())
	}
	require.NoError(t, w.Node.Close())
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Rename(crashed, dir))
	require.NoError(t, os.RemoveAll(journals))
	config.Kafka.Listener = base.Listen("127.0.0.1:0")
	if withHTTP {
		config.HTTPListen = "127.0.0.1:0"
		config.HTTPAPI.Enabled = true
	}
	return base.Serve(config)
}

func TestReadDoesNotEndBeforeLostJournals(t *testing.T) {
	for name, inBuckets := range map[string]bool{"on disks": false, "in buckets": true} {
		t.Run(name, func(t *testing.T) {
			clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
				w := serveWithoutJournals(t, base, inBuckets, false)
				advice := regexp.MustCompile(`wpd cluster accept-loss (\d+)`)
				for command, want := range map[string]string{
					"read a":                      "1\n2\n",
					"read a --to 4":               "1\n2\n",
					"read a --limit 3":            "1\n2\n",
					"read a --from 3":             "",
					"read a --from -5m":           "1\n2\n",
					"read a --from -0s --limit 1": "",
					"read a --from -1 --limit 1":  "",
					"read a --from tail":          "",
					"read a --where lsn>1":        "2\n",
					"topic read t":                "",
					"topic read t --to 3":         "",
				} {
					code, stdout, stderr := w.Run(strings.Fields(command + " --linearizable=false")...)
					wantCode := exit.Unavailable
					if want != "" {
						wantCode = exit.Unknown // done in part
					}
					assert.Equal(t, wantCode, code, "%s: %s", command, stderr)
					assert.Equal(t, want, stdout, command)
					assert.Regexp(t, advice, stderr, command)
				}
				require.Regexp(t, advice, w.Fails(exit.Unavailable, "read", "a"))
				require.Equal(t, "1\n2\n", w.OK("read", "a", "--to", "3"))
				require.Equal(t, "1\n2\n", w.OK("read", "a", "--limit", "2"))
				require.Equal(t, "1\n2\n", w.OK("topic", "read", "t", "--to", "2"))
				w.RequireNumbers("b", 3)
				for _, command := range []string{"log show a", "log list", "topic show t"} {
					code, stdout, stderr := w.Run(strings.Fields(command)...)
					require.Equal(t, exit.Unavailable, code, stderr)
					require.NotEmpty(t, stdout, command)
					require.Contains(t, stderr, "may have acknowledged entries beyond the tail shown")
				}

				for _, client := range []*wpd.Client{w.Client(), w.Node.Client()} {
					log, err := client.Log(t.Context(), "a")
					require.NoError(t, err)
					_, err = log.Tail(t.Context())
					require.ErrorIs(t, err, wpd.ErrUnavailable)
					require.Regexp(t, advice, err.Error())
					for _, level := range []wpd.ReadOption{wpd.MaxLag(math.MaxInt64), wpd.AtLeast(2)} {
						tail, err := log.Tail(t.Context(), level)
						require.NoError(t, err)
						require.EqualValues(t, 3, tail)
					}
					require.NoError(t, log.WaitUploaded(t.Context(), 2))
				}
				requireKafkaShowsNoEnd(t, w)

				began := time.Now()
				followers := []*clitest.Process{
					w.Go("read", "a", "--follow"), w.Go("topic", "read", "t", "--follow"),
					w.Go("read", "a", "--follow", "--from", "tail"), w.Go("topic", "read", "t", "--follow", "--from", "latest"),
				}
				for _, p := range followers[:2] {
					require.Equal(t, "1", strings.TrimSpace(p.Line()))
					require.Equal(t, "2", strings.TrimSpace(p.Line()))
				}
				time.Sleep(clitest.ServeWait*3/4 - time.Since(began))
				chain := advice.FindStringSubmatch(w.OK("status"))
				require.NotNil(t, chain)
				waiting := w.Go("read", "a")
				time.Sleep(time.Second)
				w.OK("cluster", "accept-loss", chain[1], "--yes")
				code, _ := waiting.End()
				require.Equal(t, exit.DataLoss, code, "a seal in time lets the read go on: %s", waiting.Said())
				time.Sleep(5 * time.Second)
				for _, p := range followers {
					p.Interrupt()
					p.End()
					assert.Contains(t, p.Said(), "lost", "it has waited for the seal")
				}
			})
		})
	}
}

// requireKafkaShowsNoEnd requires that a fetch at the bucket's tail of topic t fails in a way that clients retry.
func requireKafkaShowsNoEnd(t *testing.T, w *clitest.World) {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return w.DialContext(ctx, addr) }
	client, err := kgo.NewClient(kgo.SeedBrokers(w.Node.KafkaAddr().String()), kgo.Dialer(dial))
	require.NoError(t, err)
	defer client.Close()
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client)
	require.NoError(t, err)
	fetch := kmsg.NewPtrFetchRequest()
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.FetchOffset = 2
	partition.PartitionMaxBytes = 1 << 20
	for _, topic := range metadata.Topics {
		if *topic.Topic == "t" {
			fetch.Topics = append(fetch.Topics, kmsg.FetchRequestTopic{Topic: "t", TopicID: topic.TopicID, Partitions: []kmsg.FetchRequestTopicPartition{partition}})
		}
	}
	response, err := fetch.RequestWith(t.Context(), client.SeedBrokers()[0])
	require.NoError(t, err)
	got := response.Topics[0].Partitions[0]
	require.True(t, kerr.IsRetriable(kerr.ErrorForCode(got.ErrorCode)), "error %d, high watermark %d", got.ErrorCode, got.HighWatermark)
}

// The HTTP listener needs real time.
func TestHTTPReadDoesNotEndBeforeLostJournals(t *testing.T) {
	testenv.FullOnly(t, "the node retries for 20 s")
	t.Parallel()
	w := serveWithoutJournals(t, clitest.OnRealTime(t), false, true)
	response, err := http.Get("http://" + w.Node.HTTPAddr().String() + "/v1/entries/a")
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusServiceUnavailable, response.StatusCode, "%s", body)
	require.Contains(t, string(body), "journals")
}
