package e2e

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

func TestTopicReadSelects(t *testing.T) {
	clitest.OnTopic(t, "3", func(t *testing.T, w clitest.TopicWorld) {
		require.Empty(t, w.OK(clitest.TopicReadArgs("")...))
		w.AppendLines("1", "a\nb")
		w.AppendLines("0", "c")
		middle := time.Now().Format(time.RFC3339Nano)
		w.AppendLines("1", `{"n":1}`)
		w.AppendLines("0", "{}")
		for flags, want := range map[string]string{
			"": `a b c {"n":1} {}`, "--from 0 --limit 3": "a b c", "--to 0": "", "--to 1 -p 0,1 -f": "a c", "-p 0,0,2 --linearizable": "c {}",
			"-p 1 --from 1 --to 2": "b", "--from 1=3": "c {}", "--from -1": `{"n":1} {}`, "--from latest": "",
			"--from " + middle: `{"n":1} {}`, "--until " + middle: "a b c", "-f --until " + middle: "a b c",
			"--where offset==1": "b {}", "--count": "5", "--count --limit 4": "4", "--count --where size>1": "2",
		} {
			require.Equal(t, want, strings.Join(strings.Fields(w.OK(clitest.TopicReadArgs(flags)...)), " "), flags)
		}
		require.Equal(t, "matched 1 of 5 records; skipped 1 without a needed field, 3 not JSON\n", w.Said(clitest.TopicReadArgs("--where json.n==1")...))
		require.Contains(t, w.Said(clitest.TopicReadArgs("--where json.m==1")...), "has json.m")
		require.Contains(t, w.Said(clitest.TopicReadArgs("--where json.n=='1'")...), "at offset 2 of partition 1 it is a number")
		w.OK("log", "trim", "t~1", "--before", "2", "--yes")
		for flags, want := range map[string]string{
			"--where partition==1": "with --partition",
			"-p 3":                 "no partition 3", "--partition=": "want numbers", "--from 3=0": "no partition 3", "--from 1=0,1=1": "at most once", "--from x": "an offset",
			"--from 2 --to 1": "--to 1 lies before --from 2", "--from 1": "partition 2: offset 1 lies beyond the end offset 0",
			"--from 0": "partition 1: offset 0 is trimmed; the first offset left is 1",
		} {
			code, stdout, stderr := w.Run(clitest.TopicReadArgs(flags)...)
			require.NotZero(t, code, flags)
			require.Empty(t, stdout)
			require.Contains(t, stderr, want)
			require.NotContains(t, stderr, "LSN")
		}
	})
}

func TestTopicTail(t *testing.T) {
	w := clitest.NewTopicWorld(t, "1")
	w.AppendLines("0", "a\nb")
	producer := w.Kafka(kgo.TransactionalID("x"), kgo.TransactionTimeout(time.Hour))
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), kgo.StringRecord("aborted")).FirstErr())
	w.AppendLines("0", "c")
	require.Equal(t, "a\nb\n", w.OK(clitest.TopicReadArgs("--linearizable=false")...))
	require.Contains(t, w.Said(clitest.TopicReadArgs("--linearizable=false")...), "open transaction holds back the read of partition 0 at offset 2 of 4")

	waiting := w.Go(clitest.TopicReadArgs("--linearizable")...)
	require.Eventually(t, func() bool { return strings.Contains(waiting.Said(), "open transaction") }, time.Minute, 10*time.Millisecond)
	tail := w.Go("topic", "tail", "t", "-n", "1")
	require.Equal(t, "b", strings.TrimSpace(tail.Line()))
	w.OK("topic", "set", "t", "--partitions", "2")
	w.AppendLines("1", "added")
	require.Equal(t, "added", strings.TrimSpace(tail.Line()))
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	require.Equal(t, "c", strings.TrimSpace(tail.Line()))
	_, all := waiting.End()
	require.Equal(t, "a\nb\nc\n", all)
	tail.Interrupt()
	tail.End()

	w.AppendLines("1", "later")
	tail = w.Go("topic", "tail", "t", "--from", regexp.MustCompile(`0=\d,1=1`).FindString(tail.Said()))
	require.Equal(t, "later", strings.TrimSpace(tail.Line()))
	w.OK("topic", "delete", "t", "--yes")
	w.OK("topic", "create", "t", "--partitions", "3")
	w.AppendLines("2", "of another topic")
	code, rest := tail.End()
	require.Equal(t, exit.NotFound, code)
	require.Empty(t, rest)
	require.Contains(t, tail.Said(), "the topic was deleted")
}

func TestTopicReadGoesOnAfterALoss(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		home := t.TempDir()
		w := clitest.TopicWorld{World: base.NewEmbedded(home)}
		w.OK("topic", "create", "t", "--partitions", "2")
		w.AppendLines("1", "the missing one")
		w.AppendLines("1", "left")
		objects, err := filepath.Glob(filepath.Join(home, "objects", "chains", "*", "*"))
		require.NoError(t, err)
		for _, path := range objects {
			if data, _ := os.ReadFile(path); bytes.Contains(data, []byte("the missing one")) {
				require.NoError(t, os.Remove(path))
			}
		}
		code, stdout, stderr := w.Run(clitest.TopicReadArgs("")...)
		require.Equal(t, exit.DataLoss, code, stderr)
		require.Equal(t, "left\n", stdout)
		require.Contains(t, stderr, "partition 1: offsets 0 to 0 are lost")
	})
}

// sortableOutput prints records so that their order is that of the lines.
type sortableOutput struct {
	lines   []string
	encoded atomic.Int64
	heldMax int // records that were encoded and not yet written
}

func sortableLine(partition int, appended time.Time, lsn wpd.LSN) string {
	return fmt.Sprintf("%d/%d/%05d\n", appended.UnixMicro(), partition, lsn)
}

func (o *sortableOutput) Encode(dst *bytes.Buffer, partition int, e wpd.Entry) error {
	o.encoded.Add(1)
	_, err := dst.WriteString(sortableLine(partition, e.Time, e.LSN))
	return err
}

func (o *sortableOutput) Records(b []byte, _ int) error {
	o.lines = slices.AppendSeq(o.lines, strings.Lines(string(b)))
	o.heldMax = max(o.heldMax, int(o.encoded.Load())-len(o.lines))
	return nil
}

func (*sortableOutput) Lost(err error) error { return err }
func (*sortableOutput) Unavailable(error)    {}

func TestTopicOrderIsTheSameForAnyBuffer(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		const partitions = 4
		w.OK("topic", "create", "t", "--partitions", fmt.Sprint(partitions))
		ctx, random := t.Context(), rand.New(rand.NewPCG(1, 2))
		topic, err := topicio.Open(ctx, w.Node.Client(), "t")
		require.NoError(t, err)
		followed := &sortableOutput{}
		follower, err := topicio.NewReader(ctx, topic, topicio.Query{Follow: true, BufferBytes: 2000, Limit: 500, Where: "true"}, followed)
		require.NoError(t, err)
		want := map[string][]string{}
		for left := 500; left > 0; {
			p, n := random.IntN(partitions), min(left, 1+random.IntN(1<<random.IntN(8)))
			writer, err := topic.Partitions[p].Writer(ctx)
			require.NoError(t, err)
			ack, err := writer.AppendBatch(ctx, make([]wpd.Entry, n))
			require.NoError(t, cmp.Or(err, writer.Close()))
			for lsn := ack.From; lsn < ack.To; lsn, left = lsn+1, left-1 {
				for _, where := range []string{"", fmt.Sprint("lsn % 2 == ", uint64(lsn%2))} {
					want[where] = append(want[where], sortableLine(p, ack.Time, lsn))
				}
			}
		}
		for where, lines := range want {
			slices.Sort(lines)
			for _, buffer := range []int{1, 2000, 9000, 1 << 20, 1 << 30} {
				for _, limit := range []int{0, 1 + random.IntN(len(lines))} {
					out := &sortableOutput{}
					r, err := topicio.NewReader(ctx, topic, topicio.Query{Where: where, BufferBytes: buffer, Limit: uint64(limit)}, out)
					require.NoError(t, err)
					require.NoError(t, r.Merge(ctx))
					require.Equal(t, lines[:cmp.Or(limit, len(lines))], out.lines, "%q, buffer %d, limit %d", where, buffer, limit)
					if limit == 0 {
						require.LessOrEqual(t, out.heldMax, buffer/len(lines[0])+2*partitions)
					}
					if limit == 0 && where != "" {
						require.Equal(t, wpd.FilterCounts{Scanned: 500, Matched: uint64(len(lines))}, r.Counts())
					}
				}
			}
		}
		require.NoError(t, cmp.Or(follower.Merge(ctx), follower.Follow(ctx, func() error { return nil })))
		require.Equal(t, want[""], slices.Sorted(slices.Values(followed.lines)))
		require.EqualValues(t, 500, follower.Counts().Scanned)
	})
}

func TestTopicReadNoticesARestore(t *testing.T) {
	t.Parallel()
	server, restored, ctx := clitest.NewDevServer(t), t.TempDir(), t.Context()
	before, after := clitest.TopicWorld{World: server.World}, clitest.TopicWorld{World: clitest.EmbeddedWorld(t, restored)}
	before.OK("topic", "create", "t", "--partitions", "2")
	before.AppendLines("0", "kept")
	before.OK("backup", "--to", after.Bucket)
	before.AppendLines("0", "gone\ngone")
	tail := before.Go("topic", "tail", "t", "-n", "1")
	tail.Line()
	// This reader has no stream open during the restore.
	client, err := wpd.Dial(ctx, server.Addr)
	require.NoError(t, err)
	defer client.Close()
	topic, err := topicio.Open(ctx, client, "t")
	require.NoError(t, err)
	reader, err := topicio.NewReader(ctx, topic, topicio.Query{From: wpd.Last(1)}, &sortableOutput{})
	require.NoError(t, err)

	server.Kill()
	after.OK("cluster", "recover", "--yes")
	after.AppendLines("0", "1\n2\n3\n4")
	server.Dir = restored
	server.Launch()
	code, rest := tail.End()
	require.Equal(t, exit.DataLoss, code, tail.Said())
	require.Empty(t, rest)
	require.NotContains(t, tail.Said(), "--from 0=")
	require.ErrorContains(t, reader.Merge(ctx), "restored from a copy that ends at offset 1")
}

func TestTopicTailNamesItsTimeout(t *testing.T) {
	clitest.OnTopic(t, "2", func(t *testing.T, w clitest.TopicWorld) {
		for timeout := 200 * time.Millisecond; ; timeout *= 2 { // until one lasts into the read
			if said := w.Fails(exit.Unavailable, "topic", "tail", "t", "--timeout", timeout.String()); strings.Contains(said, "read 0 records") || timeout > 20*time.Second {
				require.Contains(t, said, fmt.Sprintf("--timeout %v has passed", timeout))
				return
			}
		}
	})
}
