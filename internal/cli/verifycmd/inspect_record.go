package verifycmd

import (
	"bytes"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fsm"
)

// recordJSON is a record of a stateless node's metadata.
type recordJSON struct {
	Fence       bool          `json:"fence"`
	Cluster     string        `json:"cluster"`
	Incarnation uint64        `json:"incarnation"`
	Nonce       string        `json:"nonce"`
	Commands    []commandJSON `json:"commands"`
}

type commandJSON struct {
	Index   uint64          `json:"index"`
	Command json.RawMessage `json:"command"`
}

// decodeStateless decodes a record or a stop request, and reports whether the key is that of either.
func (in *inspection) decodeStateless() bool {
	if metalog.IsStopKey(in.key) {
		in.own = map[string]any{"kind": "stop request", "text": string(bytes.TrimSpace(in.bytes))}
		return true
	}
	if _, ok := metalog.ParseKey(in.key); !ok {
		return false
	}
	r, err := metalog.Decode(in.key, in.bytes)
	if err != nil {
		in.err = err
		if head, err := metalog.DecodeHead(in.key, in.bytes); err == nil {
			in.record = recordOf(head)
		}
		return true
	}
	in.record = recordOf(r.Head)
	for i, b := range r.Commands {
		index := r.ID.Index + uint64(i)
		text, err := commandText(b)
		if err != nil {
			in.err = fmt.Errorf("command %d: %w", index, err)
			break
		}
		in.record.Commands = append(in.record.Commands, commandJSON{Index: index, Command: text})
	}
	return true
}

func recordOf(h metalog.Head) *recordJSON {
	return &recordJSON{Fence: h.Fence, Cluster: h.Cluster.String(), Incarnation: h.ID.Incarnation, Nonce: h.Nonce.String(), Commands: []commandJSON{}}
}

// commandText returns a command as one line of JSON, without what is stored of a token's secret or password.
func commandText(b []byte) ([]byte, error) {
	c, err := fsm.Decode(b)
	if err != nil {
		return nil, err
	}
	if token := c.GetCreateToken().GetToken(); token != nil {
		token.Hash = nil
		token.Verifier = nil
		token.DecoyKey = nil
	}
	if set := c.GetSetToken(); set != nil {
		set.Verifier = nil
	}
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(c)
	if err != nil {
		return nil, err
	}
	var line bytes.Buffer
	err = json.Compact(&line, text)
	return line.Bytes(), err
}

func (p *inspectPrinter) record(r *recordJSON) {
	kind := "metadata record"
	if r.Fence {
		kind += ", a fence"
	}
	p.field("kind", "%s", kind)
	p.field("cluster", "%s, incarnation %d", r.Cluster, r.Incarnation)
	p.field("nonce", "%s", r.Nonce)
	var rows [][]string
	for _, c := range r.Commands {
		rows = append(rows, []string{num(c.Index), string(c.Command)})
	}
	p.table("Commands", []string{"index", "<command"}, rows)
}
