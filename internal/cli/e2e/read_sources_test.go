package e2e

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

var updateReads = flag.Bool("update", false, "write the files in testdata/read anew")

// rangeRows select entries, so they run against every state of the data. $MIDDLE is a time between two appends.
var rangeRows = []string{
	"",
	"--strict=false",
	"--linearizable=false",
	"--from 2",
	"--from 2 --strict=false",
	"--from 2 --to 2",
	"--from -2",
	"--from tail",
	"--from $MIDDLE",
	"--to 3",
	"--to 3 --strict=false",
	"--until $MIDDLE",
	"--limit 2",
	"--where size>7",
	"--count",
	"--backward",
	"--backward --from 4 --to 2 --strict=false",
	"--follow --timeout 5s",
	"--cursor stops",
	"--cursor stops --strict=false",
	"--cursor skips --skip-lost",
	"--cursor skips",
}

// otherRows run against intact data only. $NONE is a path that does not exist.
var otherRows = []string{
	"--from 4",
	"--from 0=3,1=1",
	"--from tail --count",
	"--from -3 --until $MIDDLE",
	"--from $MIDDLE --limit 1",
	"--partition 1",
	"--partition 2",
	"--where json.n>2 --limit 1",
	"--where json.n>2 --count --output json",
	"--where json.m==1",
	"--where json.n=='1'",
	"--count --limit 3",
	"--format json --limit 2",
	"--format length",
	"--format raw",
	"--output yaml --limit 1",
	"--key-separator =",
	"--color never --limit 1",
	"--follow --limit 3",
	"--follow --where json.m==1 --count --timeout 5s",
	"--linearizable",
	"--max-lag 1s",
	"--cursor limited --limit 1",
	"--cursor limited --where json.m==1",
	"--cursor fails --exec false --batch 2",
	"--cursor fails --exec cat --batch 3",
	"--cursor follows --follow --timeout 5s",
	"--subscription s --order log --lease 5s --concurrency 1 --max-attempts 2 --dead-letters dead",
	"--at now",
	"--prefix t",
	"--addr $ADDR --limit 1",
	"--bucket $BUCKET --limit 1",
	"--data-dir=",
	"--journal-dir $NONE --limit 1",
	"--context none",
	"--key-store $NONE",
	"--master-key-file $NONE",
	"--master-key-url none",
	"--tls=false --limit 1",
	"--tls-ca $NONE",
	"--tls-cert $NONE --tls-key $NONE",
	"--token-file $NONE",
	"--unsafe-bucket-i-accept-data-loss=false --limit 1",
}

func TestEveryReadFlagHasARow(t *testing.T) {
	words := strings.FieldsFunc(strings.Join(slices.Concat(rangeRows, otherRows), " "), func(r rune) bool { return r == ' ' || r == '=' })
	for _, path := range [][]string{{"read"}, {"topic", "read"}} {
		cmd, _, err := cli.New(nil, io.Discard, io.Discard).Find(path)
		require.NoError(t, err)
		require.Equal(t, "read", cmd.Name())
		check := func(f *pflag.Flag) {
			if !slices.Contains(words, "--"+f.Name) {
				t.Errorf("%s --%s has no row in rangeRows or otherRows", cmd.CommandPath(), f.Name)
			}
		}
		cmd.LocalFlags().VisitAll(check)
		cmd.InheritedFlags().VisitAll(check)
	}
}

// historyInAdvice matches an LSN with its mark, which is random, and which a read of a bucket does not print.
var historyInAdvice = regexp.MustCompile(`(--from \d+(t\d+)?)h\w+`)

// TestReadFlagsWithEverySource compares the output and exit code of each row with a file in testdata/read. The sources
// are the topic t and the log that is its partition 0, each at a node and in the bucket.
func TestReadFlagsWithEverySource(t *testing.T) {
	t.Parallel()
	for state, prepare := range map[string]func(*readWorld){
		"intact":  func(w *readWorld) { w.serve() },
		"lost":    (*readWorld).loseAnEntry,
		"trimmed": (*readWorld).trim,
		"cleaned": (*readWorld).expireATombstone,
		"held":    (*readWorld).openATransaction,
	} {
		rows := rangeRows
		if state == "intact" {
			rows = slices.Concat(rangeRows, otherRows)
		}
		t.Run(state, func(t *testing.T) {
			clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
				w := newReadWorld(base)
				prepare(w)
				var got strings.Builder
				for _, row := range rows {
					got.WriteString(w.describe(row))
				}
				path := filepath.Join("testdata", "read", state+".txt")
				if *updateReads {
					require.NoError(t, os.WriteFile(path, []byte(got.String()), 0o600))
				}
				want, err := os.ReadFile(path)
				require.NoError(t, err)
				require.Equal(t, string(want), got.String(), "if the change is intended, run this test with -update")
			})
		})
	}
}

// readWorld has the topic t with two partitions. Its node is embedded until serve is called.
type readWorld struct {
	*clitest.World
	dir    string
	middle time.Time
}

func newReadWorld(base *clitest.World) *readWorld {
	w := &readWorld{dir: base.T.TempDir()}
	w.World = base.NewEmbedded(w.dir)
	w.OK("topic", "create", "t", "--partitions", "2")
	w.append("0", `a={"n":1}`)
	w.append("1", `x={"n":2}`)
	w.append("0", `b={"n":30}`)
	w.middle = time.Now()
	w.append("1", "y=not JSON\n"+`z={"n":5}`)
	w.append("0", `c={"n":6}`+"\n"+`a={"n":70}`)
	return w
}

func (w *readWorld) append(partition, lines string) {
	w.OK("topic", "append", "t", "-p", partition, "--key-separator", "=", clitest.InputFile(w.T, lines+"\n"))
}

func (w *readWorld) serve() {
	config := node.Config{Bucket: w.Bucket, DataDir: filepath.Join(w.dir, "node")}
	config.Kafka.Listener = w.Listen("127.0.0.1:0")
	w.World = w.Serve(config)
	w.HoldJobs()
}

func (w *readWorld) loseAnEntry() {
	objects, err := filepath.Glob(filepath.Join(w.dir, "objects", "chains", "*", "*"))
	require.NoError(w.T, err)
	for _, path := range objects {
		data, err := os.ReadFile(path)
		require.NoError(w.T, err)
		if bytes.Contains(data, []byte(`{"n":30}`)) {
			require.NoError(w.T, os.Remove(path))
		}
	}
	w.serve()
}

func (w *readWorld) trim() {
	w.OK("log", "trim", "t~0", "--before", "3", "--yes")
	w.OK("gc", "run", "--keep-trash=false", "--wait") // its checkpoint tells the bucket
	w.serve()
}

func (w *readWorld) expireATombstone() {
	w.OK("topic", "set", "t", "--compact", "--compact-dirty-ratio", "0", "--tombstone-age", "0")
	w.OK("topic", "append", "t", "-p", "0", "--format", "json", clitest.InputFile(w.T, `{"key":"c","tombstone":true}`))
	w.append("0", `d={"n":8}`)
	for range 2 {
		w.OK("gc", "run", "--keep-trash=false", "--wait")
	}
	w.serve()
}

func (w *readWorld) openATransaction() {
	w.serve()
	producer := clitest.TopicWorld{World: w.World}.Kafka(
		kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) { return w.DialContext(ctx, addr) }),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.TransactionalID("x"),
		kgo.TransactionTimeout(10*time.Minute),
	)
	require.NoError(w.T, producer.BeginTransaction())
	require.NoError(w.T, producer.ProduceSync(w.T.Context(), kgo.StringRecord("open")).FirstErr())
}

// varying matches what differs from run to run: times, and the object and path in the reason for a loss.
var varying = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d{13}\b|(read )?chains/.*`)

// describe runs a row against the four sources. A node and the bucket share a result if they agree.
func (w *readWorld) describe(row string) string {
	names := []string{
		"$MIDDLE", w.middle.Format(time.RFC3339Nano),
		"$ADDR", w.Node.Addr().String(),
		"$BUCKET", w.Bucket,
		"$NONE", filepath.Join(w.dir, "none"),
	}
	flags := strings.Fields(row)
	for i := range flags {
		flags[i] = strings.NewReplacer(names...).Replace(flags[i])
	}
	slices.Reverse(names)
	run := func(from *clitest.World, command string) string {
		code, stdout, stderr := from.Run(append(strings.Fields(command), flags...)...)
		result := fmt.Sprintf("exit %d, %q\n", code, stdout)
		for line := range strings.Lines(stderr) {
			if code != exit.Usage || strings.HasPrefix(line, "  why: ") { // the other lines of a refusal never differ
				result += "    " + line
			}
		}
		result = historyInAdvice.ReplaceAllString(result, "$1")
		return varying.ReplaceAllString(strings.NewReplacer(names...).Replace(result), "*")
	}
	var text strings.Builder
	for _, command := range []string{"read t~0", "topic read t"} {
		fmt.Fprintln(&text, strings.TrimSpace(command+" "+row))
		atNode := run(w.World, command)
		inBucket := run(w.Offline(), command)
		if atNode == inBucket {
			text.WriteString("  both: " + atNode)
		} else {
			text.WriteString("  node: " + atNode + "  bucket: " + inBucket)
		}
	}
	return text.String() + "\n"
}
