package verifycmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// inspectCommand is what the flags of wpd inspect say.
type inspectCommand struct {
	bucket           string
	batches, entries bool
}

// NewInspectCommand returns wpd inspect.
func NewInspectCommand() *cobra.Command {
	var c inspectCommand
	cmd := &cobra.Command{
		Use:   "inspect FILE | inspect --bucket URL KEY | inspect --addr HOST:PORT KEY",
		Short: "Decode a stored object",
		Long: `Decode an object from a file, a bucket or a server's bucket: a fragment, an opening,
a seal, a gap, a pack, an index, a metadata record, cluster.json or a boot record. The output
shows every checksum and whether it matches. For the manifest or a part of a checkpoint, it
shows the whole checkpoint. For a damaged object, the command reports the place and kind of damage,
shows what it could decode, and exits with code 7. The entries of an encrypted log need
--key-store and a master key.`,
		Example: `  wpd inspect --bucket file:///var/lib/wpd/objects chains/0000000000000001/0000000000000001
  wpd inspect --addr 127.0.0.1:7070 cluster.json
  wpd inspect 0000000000000001 --entries`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd, args[0]) },
	}
	connect.AddServerFlags(cmd)
	connect.AddKeyFlags(cmd)
	f := cmd.Flags()
	f.Lookup("addr").Usage = "address of the server, HOST:PORT, whose bucket the key is in"
	f.StringVar(&c.bucket, "bucket", "", "directory or URL of the bucket that holds KEY (default: the argument is a file)")
	f.BoolVar(&c.batches, "batches", false, "also list the batches")
	f.BoolVar(&c.entries, "entries", false, "also list the batches and their entries")
	return cmd
}

// objectBytesMax is what is read of an object, or a file: none of ours is larger.
const objectBytesMax = fragment.ObjectBytesMax + 1

func (c inspectCommand) run(cmd *cobra.Command, name string) (err error) {
	in := inspection{Object: name}
	switch {
	case c.bucket != "":
		err = in.readBucket(cmd, c.bucket, name)
	case connect.Named(cmd):
		err = in.readServer(cmd, name)
	default:
		err = in.readFile(cmd.Context(), name)
	}
	if err != nil {
		return err
	}
	in.decode(c.batches || c.entries, c.entries)
	var keyErr error
	if c.entries {
		if keyErr, err = in.decrypt(cmd); err != nil {
			return err
		}
	}
	out := cmd.OutOrStdout()
	if output.WantsObjects(cmd) {
		err = output.Object(cmd, in.json())
	} else {
		p := &inspectPrinter{w: out, ink: output.InkFor(cmd, out)}
		p.print(&in)
		err = p.err
	}
	if err != nil {
		return err
	}
	if version, ok := errors.AsType[*fragment.VersionError](in.err); ok {
		return exit.Advise(version, "use a newer wpd")
	}
	if in.err != nil {
		return exit.Advise(exit.WithCode(exit.DataLoss, in.err), "what could be decoded is shown; "+exit.TryVerify)
	}
	return keyErr
}

// readServer reads an object of a server's bucket.
func (in *inspection) readServer(cmd *cobra.Command, key string) error {
	ctx, a, done, err := connect.Admin(cmd)
	if err != nil {
		return err
	}
	defer done() //nolint:errcheck // nothing is under way
	b, err := a.ReadObject(ctx, key)
	in.bytes, in.Size, in.key = b[:min(len(b), objectBytesMax)], int64(len(b)), key
	if err != nil {
		return err
	}
	return in.readCheckpoint(ctx, wholeObjects(a.ReadObject))
}

// readBucket reads an object of a bucket.
func (in *inspection) readBucket(cmd *cobra.Command, url, key string) (err error) {
	ctx, store, done, err := connect.OfflineBucket(cmd, url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	in.key = key
	if in.bytes, in.Size, err = store.ReadRange(ctx, key, 0, objectBytesMax); err != nil {
		return err
	}
	return in.readCheckpoint(ctx, store)
}

// readFile reads a file. Its path may tell the key that it has in a bucket.
func (in *inspection) readFile(ctx context.Context, name string) error {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return exit.Advise(err, "to decode an object of a bucket, add --bucket URL, or --addr HOST:PORT of its server")
	}
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // it was read only
	info, err := f.Stat()
	switch {
	case err != nil:
		return err
	case info.IsDir():
		return exit.Advise(exit.WithCode(exit.Usage, fmt.Errorf("%s is a directory", name)), "name one object; to decode one of a bucket, add --bucket URL")
	}
	in.Size = info.Size()
	if in.bytes, err = io.ReadAll(io.LimitReader(f, objectBytesMax)); err != nil {
		return err
	}
	abs, err := filepath.Abs(name)
	if err != nil {
		return err
	}
	parts := strings.Split(filepath.ToSlash(abs), "/")
	in.key = strings.Join(parts[max(0, len(parts)-2):], "/")
	_, isRecord := metalog.ParseKey(in.key)
	_, isCheckpoint := checkpoint.ParseKey(in.key)
	if !isRecord && !isCheckpoint && !metalog.IsStopKey(in.key) {
		in.key = strings.Join(parts[max(0, len(parts)-3):], "/")
	}
	return in.readCheckpoint(ctx, wholeObjects(func(_ context.Context, key string) ([]byte, error) {
		return os.ReadFile(filepath.Join(abs, "..", "..", key))
	}))
}

// inspection is what was made out of an object.
type inspection struct {
	Object     string
	Size       int64
	bytes      []byte
	key        string // "" if not known
	own        map[string]any
	x          fragment.Examination
	batches    []inspectedSlice
	checkpoint *checkpoint.ID // that the object belongs to; nil if it is no part of one
	metadata   *fsm.State     // of that checkpoint; nil if it is damaged
	record     *recordJSON    // of a stateless node's metadata
	err        error          // what is wrong; nil: it is whole

	root   *indexstore.Root  // of an index that is stored in parts
	isPart bool              // of such an index
	blocks []*fragment.Index // of a part
}

type inspectedSlice struct {
	log     fragment.LogID // 0: not known
	batches []fragment.ExaminedBatch
	entries bool

	decrypted map[int]decrypted // by the offset of the batch
}

// isJSON says whether an object is one of the cluster's own.
func (in *inspection) isJSON() bool {
	return strings.HasSuffix(in.key, "cluster.json") || strings.HasPrefix(in.key, "nodes/") ||
		bytes.HasPrefix(bytes.TrimSpace(in.bytes), []byte("{"))
}

func (in *inspection) decode(batches, entries bool) {
	if in.checkpoint != nil && !strings.HasSuffix(in.key, in.checkpoint.Key()) {
		return // a part has no structure of its own
	}
	if in.decodeStateless() {
		return
	}
	if in.isJSON() || in.checkpoint != nil {
		if err := json.Unmarshal(in.bytes, &in.own); err != nil {
			in.err = &fragment.CorruptError{Object: in.Object, Reason: err.Error()}
		}
		return
	}
	if in.decodePart() {
		return
	}
	in.x = fragment.Examine(in.bytes)
	in.err = fragment.At(in.x.Err, in.Object, 0)
	if in.Size > fragment.ObjectBytesMax {
		in.err = &fragment.CorruptError{Object: in.Object, Offset: fragment.ObjectBytesMax, Reason: fmt.Sprintf("%d bytes, no object has more than %d", in.Size, fragment.ObjectBytesMax)}
	}
	switch {
	case in.err == nil:
		in.err = in.misplaced()
	case in.x.Head == nil && in.x.Footer == nil:
		in.err = fmt.Errorf("neither the beginning nor the end is that of an object of wpd's: %w", in.err)
	}
	if !batches {
		return
	}
	if in.x.Directory == nil {
		if body := in.bytes[in.x.Body[0]:in.x.Body[1]]; len(body) > 0 {
			in.batches = append(in.batches, inspectedSlice{0, fragment.ExamineBatches(0, body, in.x.Body[0]), entries, nil})
		}
		return
	}
	for _, s := range in.x.Directory.Slices {
		if end := uint64(s.Offset) + uint64(s.Length); end <= uint64(len(in.bytes)) {
			in.batches = append(in.batches, inspectedSlice{s.Log, fragment.ExamineBatches(s.Log, in.bytes[s.Offset:end], int(s.Offset)), entries, nil})
		}
	}
}

// misplaced says whether a whole object stands under the key of another.
func (in *inspection) misplaced() error {
	h := in.x.Head
	name := checked.Parse(fragment.ClusterID{}, in.key)
	var from uint64
	var compacted bool
	if h.Kind == fragment.KindIndex || h.Kind == fragment.KindRoot {
		x, err := in.storedIndex()
		if err != nil {
			return err
		}
		in.root = x.Root
		from, _, compacted = x.Range()
	}
	fits := name.CheckHead(*h) == nil
	switch name.Class {
	case checked.ChainObject, checked.Pack:
	case checked.Index:
		fits = fits && from == name.From && fragment.Checksum(in.bytes) == name.Sum
	case checked.CompactedIndex:
		fits = fits && compacted
	default:
		fits = !strings.HasPrefix(in.key, "index/") // any other key may be the name of a local file
	}
	if !fits {
		return &checked.MisplacedError{Object: in.Object, Kind: h.Kind, Epoch: h.Epoch, N: h.N, Cluster: h.Cluster}
	}
	return nil
}
