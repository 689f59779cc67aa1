package demo

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/cli/bench"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/node"
)

const (
	demoLog      = "demo/lines"
	demoQuietLog = "demo/quiet"
	demoProducer = "demo"
	// demoLines is how long a file the demo makes for itself: about a second's
	// work on a local disk.
	demoLines = 1_000_000
	// demoLinesMin leaves room for the kills.
	demoLinesMin = 10

	quietRate = 500
	quietTime = time.Second
)

// demoKills says at which share of the file, acknowledged, the ingest is
// killed, and how far it may go by then: however fast it is, it never ends
// before it is killed.
var demoKills = []struct{ at, until float64 }{{0.3, 0.5}, {0.65, 0.85}}

// demo is one under way.
type demo struct {
	cmd    *cobra.Command
	ink    output.Ink
	p      *output.Progress
	quiet  bool // results are printed as JSON, at the end
	result demoResult

	dir, bucket, dataDir string
	source               *source
	acks                 acks
	appends, tails       *hdrhistogram.Histogram
}

// demoResult is what a demo found, for programs.
type demoResult struct {
	OK         bool       `json:"ok"`
	Problem    string     `json:"problem,omitempty"`
	Dir        string     `json:"dir"`
	Kept       bool       `json:"kept"`
	File       string     `json:"file"`
	Lines      int64      `json:"lines"`
	Bytes      int64      `json:"bytes"`
	SHA256     string     `json:"sha256"`
	Lives      []demoLife `json:"lives"`
	Followed   int64      `json:"followed"`
	IngestS    float64    `json:"ingest_seconds"`
	MBPerS     float64    `json:"mb_per_s"`
	EntriesPS  float64    `json:"entries_per_s"`
	AppendP50  float64    `json:"append_p50_us"`
	AppendP99  float64    `json:"append_p99_us"`
	TailP50    float64    `json:"tail_p50_us"`
	TailP99    float64    `json:"tail_p99_us"`
	ReadS      float64    `json:"read_seconds"`
	ReadMBPerS float64    `json:"read_mb_per_s"`
	ReadSHA256 string     `json:"read_sha256"`
	Objects    int        `json:"objects"`
	Stored     int64      `json:"stored_bytes"`
	Extents    int        `json:"extents"`
	Verified   string     `json:"verified,omitempty"`
	Quiet      *demoQuiet `json:"quiet,omitempty"`
	Seconds    float64    `json:"seconds"`
}

type demoLife struct {
	OpenS   float64 `json:"open_seconds"`
	Resumed uint64  `json:"resumed_behind_line"`
	Acked   int64   `json:"acknowledged"` // in all lives so far
	Killed  bool    `json:"killed"`
	Seconds float64 `json:"seconds"`
}

// demoQuiet is what a log is like that is not in a hurry.
type demoQuiet struct {
	Rate      float64 `json:"rate"`
	AppendP50 float64 `json:"append_p50_us"`
	AppendP99 float64 `json:"append_p99_us"`
	TailP50   float64 `json:"tail_p50_us"`
	TailP99   float64 `json:"tail_p99_us"`
}

// NewCommand returns wpd demo.
func NewCommand() *cobra.Command {
	var dir string
	var keep bool
	cmd := &cobra.Command{
		Use:   "demo [FILE]",
		Short: "Run a demo: ingest a file, kill -9, resume, read back, compare, verify",
		Long: `Demonstrate wpd's guarantees with a real file, in a temporary directory.

A child process appends the file to a log, one entry per line, while following the
log. The demo kills it with SIGKILL twice, well before it finishes. After each restart
it resumes exactly where it stopped. The demo then reads everything back: every
acknowledged entry must be at its LSN, none may appear twice, and the log must equal
the file line by line. Finally it verifies the bucket without a node.

Without FILE, the demo generates an access log of 1,000,000 lines.
The exit code is 0 only if every check passes.`,
		Example: `  wpd demo
  wpd demo /var/log/syslog --keep
  wpd demo -o json`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			d := &demo{cmd: cmd, ink: output.InkFor(cmd, cmd.OutOrStdout()), p: output.NewProgress(cmd), quiet: output.WantsObjects(cmd),
				appends: bench.NewLatencies(), tails: bench.NewLatencies()}
			return d.runIn(cmd.Context(), dir, keep, args)
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "parent of the temporary directory (default: the system's)")
	cmd.Flags().BoolVar(&keep, "keep", false, "keep the temporary directory for inspection")
	return cmd
}

// runIn runs the demo in a directory of its own, and says how it went.
func (d *demo) runIn(ctx context.Context, dir string, keep bool, args []string) (err error) {
	if dir != "" {
		if err := localdisk.MkdirAll(dir, 0o750); err != nil {
			return err
		}
	}
	if d.dir, err = os.MkdirTemp(dir, "wpd-demo-"); err != nil {
		return err
	}
	if d.dir, err = filepath.Abs(d.dir); err != nil {
		return err
	}
	d.result.Dir, d.result.Kept = d.dir, keep
	if !keep {
		defer func() { err = errors.Join(err, os.RemoveAll(d.dir)) }()
	}
	d.bucket, d.dataDir = connect.FileURL(filepath.Join(d.dir, "objects")), filepath.Join(d.dir, "node")
	start := time.Now()
	err = d.run(ctx, args)
	d.p.Clear()
	d.result.Seconds = output.Round(time.Since(start).Seconds())
	d.result.OK = err == nil
	if d.quiet {
		if err != nil {
			d.result.Problem = err.Error()
		}
		return errors.Join(err, output.Object(d.cmd, d.result))
	}
	if err == nil {
		d.summary(keep)
	}
	return err
}

// run goes through the steps.
func (d *demo) run(ctx context.Context, args []string) error {
	for _, step := range []func(context.Context) error{
		func(ctx context.Context) error { return d.prepare(ctx, args) },
		d.ingest, d.readBack, d.verify,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// step says that something was done and found right.
func (d *demo) step(name, format string, args ...any) {
	d.line(d.ink.Green("✓"), name, format, args...)
}

func (d *demo) line(mark, name, format string, args ...any) {
	if d.quiet {
		return
	}
	d.p.Clear()
	fmt.Fprintf(d.cmd.OutOrStdout(), "%s %s %s\n", mark, d.ink.Bold(fmt.Sprintf("%-9s", name)), fmt.Sprintf(format, args...))
}

// prepare finds or makes the file.
func (d *demo) prepare(ctx context.Context, args []string) (err error) {
	var path, from string
	if len(args) > 0 {
		if path, err = filepath.Abs(args[0]); err != nil {
			return err
		}
		from = args[0]
	} else {
		d.p.Say("generating a file")
		path, from = filepath.Join(d.dir, "file"), "a generated access log"
		if err = makeSource(ctx, path, demoLines); err != nil {
			return err
		}
	}
	if d.source, err = scanSource(path, from); err != nil {
		return err
	}
	s := d.source
	if s.lines < demoLinesMin {
		return exit.Usagef(d.cmd, "%s has %s; the demo needs at least %d", path, output.Plural(int(s.lines), "line"), demoLinesMin)
	}
	d.acks.lsn = make([]uint64, s.lines)
	r := &d.result
	r.File, r.Lines, r.Bytes, r.SHA256 = s.from, s.lines, s.bytes, hex.EncodeToString(s.sum)
	d.step("file", "%s lines, %s: %s", output.Count(s.lines), output.Size(s.bytes), s.from)
	return nil
}

// ingest takes the file in, in several lives.
func (d *demo) ingest(ctx context.Context) error {
	var working time.Duration
	for i := range len(demoKills) + 1 {
		var killAt, until int64 = 0, d.source.lines
		if i < len(demoKills) {
			killAt = max(1, int64(demoKills[i].at*float64(until)))
			until = max(1, int64(demoKills[i].until*float64(until)))
		}
		before := d.acks.count
		l, err := d.live(ctx, killAt, until)
		if err != nil {
			return err
		}
		if l.opened == nil || int64(l.opened.Stored) < before {
			return exit.WithCode(exit.DataLoss, fmt.Errorf("the producer resumed after line %d, but %d lines were acknowledged", l.opened.Stored, before))
		}
		working += l.took
		d.appends.Merge(l.appends)
		d.tails.Merge(l.tails)
		d.result.Followed += l.follows
		d.result.Lives = append(d.result.Lives, demoLife{output.Round(l.openIn.Seconds()), l.opened.Stored, l.acked, l.killed, output.Round(l.took.Seconds())})
		d.showLife(i, before, l)
	}
	r := &d.result
	r.IngestS = output.Round(working.Seconds())
	r.MBPerS, r.EntriesPS = output.Round(output.PerSecond(float64(r.Bytes)/1e6, working)), output.Round(output.PerSecond(float64(r.Lines), working))
	r.AppendP50, r.AppendP99 = percentiles(d.appends)
	r.TailP50, r.TailP99 = percentiles(d.tails)
	return nil
}

func percentiles(h *hdrhistogram.Histogram) (p50, p99 float64) {
	return output.Round(float64(h.ValueAtPercentile(50)) / 1e3), output.Round(float64(h.ValueAtPercentile(99)) / 1e3)
}

func (d *demo) showLife(i int, before int64, l *life) {
	share := func(n int64) string {
		return fmt.Sprintf("%s lines (%.0f %%)", output.Count(n), 100*float64(n)/float64(d.source.lines))
	}
	if i == 0 {
		d.step("start", "a child process appends one entry per line and follows the log; ready in %s", output.Duration(l.openIn))
	} else {
		more := int64(l.opened.Stored) - before
		d.step("restart", "ready in %s, resumes after line %s: all acknowledged lines are stored, plus %s unacknowledged",
			output.Duration(l.openIn), output.Count(l.opened.Stored), output.Count(more))
	}
	if l.killed {
		d.line(d.ink.Red("✗"), "kill -9", "after %s, with %s acknowledged", output.Duration(l.took), share(l.acked))
		return
	}
	d.step("end", "after %s, all lines are stored and the process exits normally", output.Duration(l.took))
}

// readBack reads the log with a new node, and compares it with the file and
// with what was acknowledged.
func (d *demo) readBack(ctx context.Context) (err error) {
	d.p.Say("reading back")
	cfg := node.Config{Bucket: d.bucket, DataDir: d.dataDir}
	memory.Prepare(&cfg.Log)
	n, err := node.Open(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	log, err := n.Client().Log(ctx, demoLog)
	if err != nil {
		return err
	}
	start := time.Now()
	sum, err := d.compare(ctx, log)
	if err != nil {
		return err
	}
	took := time.Since(start)
	info, err := log.Info(ctx)
	if err != nil {
		return err
	}
	r := &d.result
	r.ReadS, r.ReadMBPerS = output.Round(took.Seconds()), output.Round(output.PerSecond(float64(r.Bytes)/1e6, took))
	r.ReadSHA256, r.Extents = hex.EncodeToString(sum), len(info.Extents)
	d.step("read back", "in %s (%s MB/s): all %s acknowledged entries are at their LSNs, with no duplicates",
		output.Duration(took), output.Digits(r.ReadMBPerS), output.Count(d.acks.count))
	d.step("compare", "the log matches the file line by line: sha256 %s…", r.ReadSHA256[:16])
	return d.quietTail(ctx, n)
}

// compare reads a log, which must be the file.
func (d *demo) compare(ctx context.Context, log *wpd.Log) ([]byte, error) {
	lines, err := openLines(d.source.path)
	if err != nil {
		return nil, err
	}
	defer lines.Close() //nolint:errcheck // nothing was written
	reader, err := log.Reader(ctx, wpd.Earliest)
	if err != nil {
		return nil, err
	}
	defer reader.Close() //nolint:errcheck // nothing was written
	sum := sha256.New()
	lost := func(format string, args ...any) error {
		return exit.WithCode(exit.DataLoss, fmt.Errorf("read back: "+format, args...))
	}
	next := uint64(1)
	for {
		entries, err := reader.NextBatch(ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("read back: %w", err)
		}
		for _, e := range entries {
			line, err := lines.next()
			switch {
			case errors.Is(err, io.EOF):
				return nil, lost("LSN %d holds an extra entry after the last line", e.LSN)
			case err != nil:
				return nil, err
			case uint64(e.LSN) != next:
				return nil, lost("LSN %d comes after %d", e.LSN, next-1)
			case d.acks.lsn[next-1] != 0 && d.acks.lsn[next-1] != next:
				return nil, lost("line %d was acknowledged at LSN %d, but is at LSN %d", next, d.acks.lsn[next-1], next)
			case !bytes.Equal(line, e.Data):
				return nil, lost("LSN %d does not hold line %d", e.LSN, next)
			}
			hashLine(sum, e.Data)
			next++
		}
	}
	if int64(next-1) != d.source.lines {
		return nil, lost("the log has %d entries, but the file has %d lines", next-1, d.source.lines)
	}
	if got := sum.Sum(nil); !bytes.Equal(got, d.source.sum) {
		return nil, lost("the log has sha256 %x, but the file has %x", got, d.source.sum)
	}
	return sum.Sum(nil), nil
}

// quietTail measures a log that is not in a hurry: at full speed, times are
// those of the queue.
func (d *demo) quietTail(ctx context.Context, n *node.Node) error {
	d.p.Say("appending at %d/s", quietRate)
	log, err := n.Client().Create(ctx, demoQuietLog, wpd.LogConfig{})
	if err != nil {
		return err
	}
	appends, tails, err := bench.MeasureTail(ctx, log, quietRate, quietTime)
	if err != nil {
		return err
	}
	q := &demoQuiet{Rate: quietRate}
	q.AppendP50, q.AppendP99 = percentiles(appends)
	q.TailP50, q.TailP99 = percentiles(tails)
	d.result.Quiet = q
	return nil
}

// verify reads the bucket alone.
func (d *demo) verify(ctx context.Context) error {
	d.p.Say("verifying the bucket")
	objects, bytes, err := measureDir(filepath.Join(d.dir, "objects"))
	if err != nil {
		return err
	}
	r := &d.result
	r.Objects, r.Stored = objects, bytes
	if r.Verified, err = verifyOffline(ctx, d.bucket); err != nil {
		return err
	}
	d.step("verify", "%s", r.Verified)
	return nil
}

// measureDir counts the files below a directory, and their bytes.
func measureDir(dir string) (files int, bytes int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		files++
		bytes += info.Size()
		return nil
	})
	return files, bytes, err
}

// summary says what it was like.
func (d *demo) summary(keep bool) {
	r, w := &d.result, d.cmd.OutOrStdout()
	pair := func(p50, p99 float64) string {
		return fmt.Sprintf("p50 %s, p99 %s", output.Micros(p50), output.Micros(p99))
	}
	rows := [][2]string{
		{"ingest", fmt.Sprintf("%s MB/s, %s entries/s, each durable before it is acknowledged", output.Digits(r.MBPerS), output.Count(int64(r.EntriesPS)))},
		{"", fmt.Sprintf("append latency %s; follower latency %s", pair(r.AppendP50, r.AppendP99), pair(r.TailP50, r.TailP99))},
		{"low rate", fmt.Sprintf("a second log at %d entries/s: append latency %s; follower latency %s", quietRate, pair(r.Quiet.AppendP50, r.Quiet.AppendP99), pair(r.Quiet.TailP50, r.Quiet.TailP99))},
		{"stored", fmt.Sprintf("%s in %s, for a file of %s", output.Size(r.Stored), output.Plural(r.Objects, "object"), output.Size(r.Bytes))},
	}
	fmt.Fprintln(w)
	for _, row := range rows {
		fmt.Fprintf(w, "  %s %s\n", d.ink.Dim(fmt.Sprintf("%-9s", row[0])), row[1])
	}
	fmt.Fprintf(w, "\n%s in %s, with %s\n", d.ink.Bold(d.ink.Green("All checks passed")), output.Duration(time.Duration(r.Seconds*float64(time.Second))), output.Plural(len(demoKills), "kill"))
	if keep {
		fmt.Fprintf(w, "\nThe data is kept in %s. To inspect it:\n  wpd read --bucket %s %s\n  wpd verify --bucket %s\n",
			strings.TrimSuffix(d.dir, "/"), output.ShellWords(d.bucket), demoLog, output.ShellWords(d.bucket))
	}
}
