package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// caseReport is one case in the output.
type caseReport struct {
	Name    string          `json:"name"`
	Command string          `json:"command"`
	Goal    string          `json:"goal"`
	Found   string          `json:"found"`
	Met     bool            `json:"met"`
	Result  json.RawMessage `json:"result"`
}

// benchAll runs cases one after the other.
type benchAll struct {
	cases []benchCase
	dir   string    // for temporary directories; "": where the system has them
	place casePlace // nil: a node is embedded, on files
	old   *baseline
}

func newBenchAllCommand() *cobra.Command {
	var a benchAll
	var scale float64
	var more []string
	var daemon bool
	var bucket, compare string
	var store storeProfile
	cmd := &cobra.Command{
		Use:   "all",
		Short: "Run all cases that have goals, and report which are met",
		Long: `Run the cases of docs/reference/benchmarks.md and compare the results with their goals. Each
case has its own process and temporary directory. A missed goal is not an error.

--daemon runs the client-server cases. Each starts its own server in another process,
on the loopback. --addr runs the same cases against a running server, whose memory
figure then covers its whole lifetime.

--bucket runs the object store cases, some with an embedded node and some with their
own server. They write only below scratch/ in the bucket, and remove their objects.
Credentials are found as for wpd serve. One case delays the store: with a proxy if the
bucket is s3:// with an http:// endpoint, and otherwise by waiting before each create.

--store-profile runs only the cases that delay the store, on a model of a cloud's store
instead. Their goals stay those of the constant delay.`,
		Example: `  wpd bench all
  wpd bench all --daemon
  wpd bench all --bucket 's3://wpd?endpoint=http://127.0.0.1:9000&region=us-east-1&use_path_style=true'
  wpd bench all --scale 0.1 -o json >old.json
  wpd bench all --scale 0.1 --compare old.json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if scale <= 0 || scale > 100 {
				return exit.Usagef(cmd, "--scale is %v; want more than 0, at most 100", scale)
			}
			if a.old, err = loadBaseline(compare); err != nil {
				return exit.UsageError(cmd, err)
			}
			remote, onStore := connect.Named(cmd), bucket != ""
			if daemon && remote || daemon && onStore || remote && onStore {
				return exit.Usagef(cmd, "--daemon, --bucket and --addr exclude each other")
			}
			if store.given() && (daemon || remote) {
				return exit.Usagef(cmd, "--store-profile is for an embedded node; it excludes --daemon and --addr")
			}
			a.cases = benchCases(scale)
			switch {
			case daemon:
				a.cases, a.place = serverCases(scale), ownServers(a.dir)
			case onStore:
				a.cases, a.place = storeCases(scale), onBucket(bucket, a.dir)
			case remote:
				t, err := connect.TargetOf(cmd)
				if err != nil {
					return err
				}
				a.cases, a.place = serverCases(scale), runningServer(t.Flags())
			}
			if store.given() {
				a.cases = store.replaceDelays(a.cases)
			}
			for i, c := range a.cases {
				if c.name != caseFollowers && c.name != caseSiege { // they have no rounds, nor entries
					a.cases[i].args = append(c.args, more...)
				}
			}
			return a.run(cmd)
		},
	}
	f := cmd.Flags()
	f.Float64Var(&scale, "scale", 1, "multiply sizes and durations by this factor")
	f.StringSliceVar(&more, "with", nil, "add a flag to every case that has entries, for example --with=--rounds=9")
	f.StringVar(&a.dir, "dir", "", "parent of the temporary directories (default: the system's)")
	f.BoolVar(&daemon, "daemon", false, "run the client-server cases, with a new server for each")
	f.StringVar(&bucket, "bucket", "", "run the object store cases on this bucket URL")
	store.addFlag(f)
	f.StringSlice("addr", nil, "run the client-server cases against the server at HOST:PORT")
	connect.AddCredentialFlags(cmd)
	addCompareFlag(f, &compare)
	return cmd
}

func (a *benchAll) run(cmd *cobra.Command) error {
	if err := a.checkBaseline(); err != nil {
		return exit.UsageError(cmd, err)
	}
	ctx, p := cmd.Context(), output.NewProgress(cmd)
	defer p.Clear()
	results := map[string]caseResult{}
	var rows [][]string
	for i, c := range a.cases {
		p.Say("case %d of %d: %s", i+1, len(a.cases), c.name)
		r, args, err := a.runCase(ctx, c)
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		results[c.name] = r
		found, met := c.found(r, results)
		if !output.WantsObjects(cmd) {
			verdict := "met"
			if !met {
				verdict = "MISSED"
			}
			rows = append(rows, []string{c.name, c.goal, found, verdict})
			continue
		}
		object, err := json.Marshal(caseReport{c.name, "wpd bench " + strings.Join(args, " "), c.goal, found, met, r.raw})
		if err != nil {
			return err
		}
		compared, err := a.compare(c.name, r)
		if err != nil {
			return err
		}
		if compared != nil {
			object = withComparison(object, compared)
		}
		if err := output.Object(cmd, json.RawMessage(object)); err != nil {
			return err
		}
	}
	if output.WantsObjects(cmd) {
		return nil
	}
	p.Clear()
	return a.print(cmd, results, rows)
}

func (a *benchAll) print(cmd *cobra.Command, results map[string]caseResult, rows [][]string) error {
	out := cmd.OutOrStdout()
	ink := output.InkFor(cmd, out)
	if err := output.Table(out, ink, []output.Column{{Title: "case", Left: true}, {Title: "goal", Left: true}, {Title: "found", Left: true}, {Title: "", Left: true}}, rows); err != nil {
		return err
	}
	for _, c := range a.cases {
		compared, err := a.compare(c.name, results[c.name])
		if err != nil {
			return err
		}
		if compared == nil {
			continue
		}
		if err := printComparison(out, ink, c.name, compared); err != nil {
			return err
		}
	}
	return nil
}

// checkBaseline says whether there is anything to compare with.
func (a *benchAll) checkBaseline() error {
	if a.old == nil {
		return nil
	}
	for _, c := range a.cases {
		if a.old.named(c.name) != nil {
			return nil
		}
	}
	return fmt.Errorf("--compare %s: it has none of these cases; want the output of wpd bench all -o json", a.old.file)
}

// compare compares a case with an earlier run of it; nil if there is none.
func (a *benchAll) compare(name string, r caseResult) ([]comparison, error) {
	old := a.old.named(name)
	if old == nil {
		return nil, nil
	}
	return compareResults(old, r.raw)
}

// runCase runs a case in a process of its own, so that memory is that of the
// case alone, and returns its arguments too.
func (a *benchAll) runCase(ctx context.Context, c benchCase) (r caseResult, args []string, err error) {
	args = c.args
	if a.place != nil {
		flags, done, placeErr := a.place(ctx, c)
		if placeErr != nil {
			return r, nil, placeErr
		}
		defer func() { err = errors.Join(err, done()) }()
		args = slices.Concat(args, flags)
	}
	out, err := a.output(ctx, args)
	if err != nil {
		return r, args, err
	}
	r.raw = bytes.TrimSpace(out)
	switch c.args[0] {
	case "open":
		var o openResult
		err = json.Unmarshal(out, &o)
		r.OpenSeconds = o.Seconds
	case "followers":
		err = json.Unmarshal(out, &r.followers)
	case "siege":
		err = json.Unmarshal(out, &r.siege)
	default:
		err = json.Unmarshal(out, &r.benchResult)
	}
	return r, args, err
}

// output runs a bench in a process of its own and returns what it printed.
func (a *benchAll) output(ctx context.Context, args []string) ([]byte, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, self, append(append([]string{"bench"}, args...), "-o", "json")...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // it has a directory to remove
	cmd.WaitDelay = 10 * time.Second
	if a.dir != "" {
		cmd.Env = append(os.Environ(), "TMPDIR="+a.dir)
	}
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil {
		code := exit.Unexpected
		if e, ok := errors.AsType[*exec.ExitError](err); ok && e.ExitCode() > 0 {
			code = e.ExitCode()
		}
		return nil, exit.WithCode(code, fmt.Errorf("%w: %s", err, strings.TrimSpace(complaints.String())))
	}
	return out, nil
}
