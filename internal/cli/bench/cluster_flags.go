package bench

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// clusterBench is what the benchmarks of a cluster have in common.
type clusterBench struct {
	nodes   int
	rounds  int
	rate    float64 // appends per second, of all logs
	dir     string
	compare string

	stateless bool // one such node in place of a cluster

	command []string // that the nodes run in place of serve, if any
	flags   []string // more for each node
	binary  string   // that the nodes run; empty: this one
}

// clusterResult is what one of them has found, or another benchmark that says
// whether all is as it was acknowledged.
type clusterResult interface {
	print(w io.Writer, ink output.Ink) error
	// problem says what is not as it was acknowledged; "" if all is.
	problem() string
}

// verification is the part of a clusterResult that says whether everything was
// read back and is as acknowledged.
type verification struct {
	Verified      bool   `json:"verified"`
	VerifyProblem string `json:"verify_problem,omitempty"`
}

func verified(err error) verification {
	if err != nil {
		return verification{VerifyProblem: err.Error()}
	}
	return verification{Verified: true}
}

func (v verification) problem() string { return v.VerifyProblem }

func (v verification) text(ink output.Ink) string {
	if !v.Verified {
		return ink.Red("NO: " + v.VerifyProblem)
	}
	return ink.Green("yes")
}

func (b *clusterBench) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.IntVar(&b.nodes, "nodes", 3, "number of nodes, 3 to 9")
	f.StringVar(&b.dir, "dir", "", "parent of the temporary directory, which is removed at the end (default: the system's)")
	addCompareFlag(f, &b.compare)
}

// clusterRun is a benchmark on a cluster that has been started for it.
type clusterRun func(context.Context, *devcluster.Cluster, *output.Progress) (clusterResult, error)

// runAndPrint starts a cluster, runs a benchmark on it and prints the result, beside
// an earlier one of the same key with as many nodes.
func (b *clusterBench) runAndPrint(cmd *cobra.Command, k benchKey, run clusterRun) error {
	switch {
	case b.stateless && cmd.Flags().Changed("nodes"):
		return exit.Usagef(cmd, "--stateless and --nodes exclude each other, because a stateless node runs alone")
	case b.nodes < 3 || b.nodes > devcluster.NodesMax:
		return exit.Usagef(cmd, "--nodes is %d; want 3 to %d", b.nodes, devcluster.NodesMax)
	case b.rounds < 1 || b.rounds > 1000:
		return exit.Usagef(cmd, "--rounds is %d; want 1 to 1,000", b.rounds)
	case b.rate < 0 || b.rate > 10_000:
		return exit.Usagef(cmd, "--rate is %v; want up to 10,000", b.rate)
	}
	if b.stateless {
		b.nodes = 1
	}
	k.Nodes = b.nodes
	old, err := findBaseline(b.compare, k)
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	p := output.NewProgress(cmd)
	p.Say("starting %s", output.Plural(b.nodes, "node"))
	c, err := b.start(cmd.Context())
	var r clusterResult
	if err == nil {
		if r, err = run(cmd.Context(), c, p); err != nil && cmd.Context().Err() == nil {
			err = c.Blame(err)
		}
		err = errors.Join(err, c.Close())
	}
	if p.Clear(); err != nil {
		return err
	}
	return printVerified(cmd, r, old)
}

func (b *clusterBench) start(ctx context.Context) (*devcluster.Cluster, error) {
	change := func(x *devcluster.Node) {
		x.Args = slices.Concat(b.command, x.Args[min(len(b.command), 1):], b.flags)
		x.Exe = b.binary
	}
	if b.stateless {
		return devcluster.StartStateless(ctx, b.dir, change)
	}
	return devcluster.Start(ctx, b.dir, b.nodes, change)
}

// printVerified prints a result beside an earlier one, which may be nil, and fails
// if not all is as it was acknowledged.
func printVerified(cmd *cobra.Command, r clusterResult, old json.RawMessage) error {
	if err := printBench(cmd, r, old, r.print); err != nil {
		return err
	}
	if why := r.problem(); why != "" {
		return exit.WithCode(exit.DataLoss, errors.New(why))
	}
	return nil
}

// openWriters opens a writer of each of n new logs.
func openWriters(ctx context.Context, c *devcluster.Cluster, n int) (*load, []*wpd.Log, error) {
	b := &bench{cfg: &benchConfig{kind: "cluster", size: 100, logs: n, producers: 1, inFlight: 64 << 20}, id: newRunID(), p: &output.Progress{}, at: &remote{conn: c.Client}}
	if err := b.createLogs(ctx); err != nil {
		return nil, nil, err
	}
	l, err := b.newLoad(ctx)
	return l, b.logs, err
}
