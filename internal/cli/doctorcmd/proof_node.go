package doctorcmd

import (
	"context"
	"encoding/json"
	"io"
	"sync"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/node"
)

// A node's process reads its nodeConfig from stdin, and writes events to stdout. The parent answers each request
// that it admits with a moment. The process ends when its stdin does.

const nodeCommand = "doctor-node"

// nodeConfig is not passed in arguments, which other users see: a URL may hold secrets.
type nodeConfig struct {
	Bucket string
	Model  bool
	Listen string

	JournalBuckets []string

	// These are empty for a stateless node.
	Name, DataDir string
	Raft, Gossip  string
	Join          []string
}

// event has one of its fields set.
type event struct {
	Ready bool     `json:",omitempty"`
	Begin *request `json:",omitempty"`
	End   *answer  `json:",omitempty"`
}

// modelHedgePercent is the default of a cloud's bucket. The model's is a directory, which by default is not hedged.
const modelHedgePercent = 15

func (c nodeConfig) node() node.Config {
	config := node.Config{
		Bucket: c.Bucket, Listen: c.Listen, Name: c.Name, DataDir: c.DataDir, Stateless: c.DataDir == "", JournalBuckets: c.JournalBuckets,
		Cluster: node.Cluster{RaftListen: c.Raft, GossipListen: c.Gossip, Join: c.Join, Expect: len(c.Join)},
	}
	if c.Model {
		config.HedgePercent = modelHedgePercent
	}
	return config
}

// NewProofNodeCommand returns the hidden command that the nodes of a run execute.
func NewProofNodeCommand() *cobra.Command {
	return &cobra.Command{
		Use:    nodeCommand,
		Short:  "A node of wpd doctor --prove",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			// A Ctrl-C is for the parent, which must know that its nodes have ended before it removes their objects.
			return serve(context.WithoutCancel(cmd.Context()), cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
}

// serve runs a node until it fails or the parent is gone. It does not close the node, because the process then exits.
func serve(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	in := json.NewDecoder(stdin)
	var config nodeConfig
	if err := in.Decode(&config); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	p := &parent{ctx: ctx, cancel: cancel, out: json.NewEncoder(stdout), admitted: make(chan moment, 1)}
	go p.receive(in)
	n, err := node.Open(recording(ctx, p, config.Model), config.node())
	if err != nil {
		return err
	}
	p.send(event{Ready: true})
	select {
	case <-n.Done():
		return n.Err()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// parent is the recorder of a node's process.
type parent struct {
	ctx    context.Context // ends when a pipe breaks
	cancel context.CancelCauseFunc

	asking   sync.Mutex // held from a request's event until its moment has arrived
	admitted chan moment

	sending sync.Mutex
	out     *json.Encoder
}

func (p *parent) receive(in *json.Decoder) {
	for {
		var m moment
		if err := in.Decode(&m); err != nil {
			p.cancel(err)
			return
		}
		p.admitted <- m
	}
}

func (p *parent) send(e event) {
	p.sending.Lock()
	defer p.sending.Unlock()
	if err := p.out.Encode(e); err != nil {
		p.cancel(err)
	}
}

// begin waits for good if the ledger refuses the request. The parent then kills the process.
func (p *parent) begin(q request) (moment, error) {
	p.asking.Lock()
	defer p.asking.Unlock()
	p.send(event{Begin: &q})
	select {
	case m := <-p.admitted:
		return m, nil
	case <-p.ctx.Done():
		return 0, context.Cause(p.ctx)
	}
}

func (p *parent) end(a answer) { p.send(event{End: &a}) }
