package appendcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/entryformat"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// appendCommand is what the flags and arguments of wpd append say.
type appendCommand struct {
	log, file string // file is "-" for stdin
	format    string
	headers   []string
	keys      entryKeyFlags
	multi     multiFlags
	create    bool
	ifTail    uint64
	producer  string
	resume    bool
	exclusive bool
	term      uint64
	atomic    bool
	compress  string
	linger    time.Duration
	patience  time.Duration
}

// valueFormat is for logs only: the consumers of a topic could not read a large value.
const valueFormat = "value"

var logFormats = append(slices.Clip(entryformat.ForAppend), valueFormat)

const appendLong = `Append entries to a log from FILE or stdin, by default one entry per line. The command
sends entries as it reads them, many at a time. The log keeps the order of the input,
and an entry counts as appended once it is durable. If the server goes away, the
command waits up to --patience for it, and stores nothing twice.

Formats:
  lines   each line, without its newline. If the last line has none, its entry gets
          the header "` + entryformat.NewlineHeader + `: none", so that read returns the same bytes.
          Nothing is converted: a carriage return or byte order mark is data
  length  each entry preceded by its length as 4 big-endian bytes, as read writes it
  json    one object a line, as read gives it: headers and data (or data_b64) are
          used, lsn and time are ignored. If data is not a string, the JSON value is
          stored as it is written. headers may also be an object: {"key":"value"}
  whole   the whole input is one entry
  value   the whole input is one value of up to 2 GiB, stored whole or not at all. If it
          is larger than an entry, it is stored in chunks. wpd read and Go programs get it
          as one entry, and so do HTTP and gRPC reads with large_values; Kafka gets an error

` + appendKeysLong + `The command prints a summary on stderr at the end. With -o json it prints each
acknowledged batch on stdout immediately, as {"first_lsn":…,"count":…}. first_lsn is 0
for a retried batch whose position the log no longer knows.

An error after part of the input was stored always gives exit code 6, and says how much.
Codes 2 to 5 and 8 mean that nothing was stored. An interrupt gives 130, and a closed
stdout 141, whatever was stored. With --atomic the input is one batch, which is stored
whole or not at all. It holds up to 1,000 entries and 4 MiB.

With --producer the log remembers the producer's progress. If the command dies, run it
again with --resume. It compares the last stored entry with the same position in the
input, skips what is stored, and continues. A rerun without --resume appends the whole
input again.

After --exclusive the log refuses ordinary writers, until wpd log release LOG --exclusive.
--term is --exclusive for a writer with a term of its own: it is refused if the log has
seen a higher term. --exclusive alone counts as term 0.`

// NewCommand returns wpd append.
func NewCommand() *cobra.Command {
	var c appendCommand
	cmd := &cobra.Command{
		Use:   "append LOG [FILE]",
		Short: "Append entries to a log",
		Long:  appendLong + appendMultiLong,
		Example: `  echo hello | wpd append greetings --create
  wpd append orders orders.ndjson --producer import --resume
  wpd append photos --format whole -H name=cat.jpg < cat.jpg
  wpd append videos talk.mp4 --format value
  echo apple=3 | wpd append prices --key-separator =
  wpd append prices --key apple --tombstone
  wpd append state --if-tail 17 -o json < change
  wpd append --multi --id transfer-17 < transfer.ndjson
  wpd read old --format json | wpd append new --format json --create`,
		Args:              c.multi.args,
		ValidArgsFunction: lookup.CompleteLogThenFile,
		RunE: func(cmd *cobra.Command, args []string) error {
			if c.multi.on {
				return c.runMulti(cmd)
			}
			c.takeArgs(args)
			return c.run(cmd)
		},
	}
	f := cmd.Flags()
	f.StringVar(&c.format, "format", "lines", "input format: "+output.OneOf(logFormats))
	f.StringArrayVarP(&c.headers, "header", "H", nil, "add the header KEY=VALUE to every entry; may be repeated")
	f.BoolVar(&c.create, "create", false, "create the log if it does not exist")
	f.Uint64Var(&c.ifTail, "if-tail", 0, "append only if the first entry gets this LSN and the others follow it directly; 1 requires an empty log")
	f.StringVar(&c.producer, "producer", "", "name under which the log counts the stored entries, for --resume; a rerun without --resume appends the input again")
	f.BoolVar(&c.resume, "resume", false, "skip the part of the input that the producer has already stored")
	f.BoolVar(&c.exclusive, "exclusive", false, "take over the log: fence all earlier writers, and refuse ordinary ones until wpd log release LOG --exclusive")
	f.Uint64Var(&c.term, "term", 0, "like --exclusive, but refused if the log has seen a higher term")
	f.BoolVar(&c.atomic, "atomic", false, "store the whole input as one batch, or nothing (at most 1,000 entries and 4 MiB)")
	f.StringVar(&c.compress, "compress", "none", "compress batches: none, s2 (fast) or zstd (small)")
	f.DurationVar(&c.linger, "linger", 0, "how long an entry may wait to join a batch while others are in flight (default: a fraction of the acknowledgement time, 1ms to 100ms)")
	f.DurationVar(&c.patience, "patience", time.Minute, "give up after this long without an acknowledgement (0: never)")
	c.keys.add(cmd)
	c.multi.add(cmd)
	connect.AddFlags(cmd)
	cmdline.CompleteValues(cmd, "format", logFormats...)
	cmdline.CompleteValues(cmd, "compress", "none", "s2", "zstd")
	return cmd
}

// takeArgs takes the name of the log or topic, and the optional file.
func (c *appendCommand) takeArgs(args []string) {
	c.log = args[0]
	c.file = "-"
	if len(args) > 1 {
		c.file = args[1]
	}
}

func (c *appendCommand) check(cmd *cobra.Command, formats []string) error {
	f := cmd.Flags()
	switch {
	case !slices.Contains(formats, c.format):
		return exit.Usagef(cmd, "--format is %q; want %s", c.format, output.OneOf(formats))
	case c.format == valueFormat && c.resume:
		return exit.Usagef(cmd, "--resume does not work with --format value: a value is stored whole or not at all; wpd log show tells how many a producer has stored")
	case f.Changed("if-tail") && c.ifTail == 0:
		return exit.Usagef(cmd, "--if-tail is 0; the tail of an empty log is 1")
	case f.Changed("producer") && c.producer == "":
		return exit.Usagef(cmd, "--producer is empty; want a name")
	case c.resume && c.producer == "":
		return exit.Usagef(cmd, "--resume needs --producer: it goes on where that producer got to")
	case c.resume && c.ifTail > 0:
		return exit.Usagef(cmd, "--resume and --if-tail exclude each other: what is stored already is not at the tail any more")
	case f.Changed("linger") && c.linger < 0, c.patience < 0:
		return exit.Usagef(cmd, "--linger and --patience must not be negative")
	}
	return nil
}

// options turns the flags into the options of the run.
func (c *appendCommand) options(cmd *cobra.Command, headers []wpd.Header) (runOptions, error) {
	codec, err := wpd.ParseCodec(c.compress)
	if err != nil {
		return runOptions{}, exit.Usagef(cmd, "--compress is %q; want none, s2 or zstd", c.compress)
	}
	opts := []wpd.WriterOption{wpd.ProducerID(c.producer), wpd.Compress(codec), wpd.StopOnError()}
	if c.exclusive || cmd.Flags().Changed("term") {
		opts = append(opts, wpd.ExclusiveAt64(c.term))
	}
	if cmd.Flags().Changed("linger") {
		opts = append(opts, wpd.Linger(c.linger))
	}
	return runOptions{
		Name:          c.log,
		File:          c.file,
		Typed:         c.file == "-" && output.IsTerminalInput(cmd.InOrStdin()),
		Format:        c.format,
		Headers:       headers,
		Keys:          c.keys.keySource,
		WriterOptions: opts,
		Patience:      c.patience,
		Streams:       output.StreamsOf(cmd),
		Producer:      c.producer,
		Resume:        c.resume,
		Atomic:        c.atomic,
		IfTail:        c.ifTail,
	}, nil
}

func (c *appendCommand) run(cmd *cobra.Command) error {
	if err := c.check(cmd, logFormats); err != nil {
		return err
	}
	headers, err := cmdline.ParseHeaders(c.headers)
	if err == nil {
		err = c.keys.check(cmd, c.format)
	}
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	o, err := c.options(cmd, headers)
	if err != nil {
		return err
	}
	in, err := c.open(cmd)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // it was read only
	ctx, client, done, err := connect.Client(cmd)
	if err != nil {
		return err
	}
	log, err := c.openLog(ctx, cmd, client, c.log)
	if err != nil {
		_ = done() // its error would say the same once more
		return err
	}
	o.GCStatus = client.GCStatus
	if c.format == valueFormat {
		return appendValueToLog(ctx, log, in, done, o)
	}
	return appendToLog(ctx, log, in, done, o)
}

// open opens the input. At a terminal, it first tells the user that it waits for input.
func (c *appendCommand) open(cmd *cobra.Command) (io.ReadCloser, error) {
	if c.keys.NeedsNoInput() {
		return io.NopCloser(strings.NewReader("\n")), nil
	}
	if c.file != "-" {
		f, err := os.Open(c.file)
		if err != nil {
			return nil, err
		}
		if info, err := f.Stat(); err == nil && info.IsDir() {
			return nil, exit.Usagef(cmd, "%s is a directory; want a file", c.file)
		}
		return f, nil
	}
	in := cmd.InOrStdin()
	if output.IsTerminalInput(in) && output.IsTerminal(cmd.ErrOrStderr()) {
		fmt.Fprintln(cmd.ErrOrStderr(), output.InkFor(cmd, cmd.ErrOrStderr()).Dim("reading "+c.format+" from the terminal; Ctrl-D ends"))
	}
	return io.NopCloser(in), nil
}

// openLog finds the log, or makes it.
func (c *appendCommand) openLog(ctx context.Context, cmd *cobra.Command, client *wpd.Client, name string) (*wpd.Log, error) {
	log, err := lookup.Partition(ctx, cmd, client, name)
	if !errors.Is(err, wpd.ErrNotFound) {
		return log, err
	}
	if topic, _ := fsm.SplitPartition(name); topic != name && !c.create {
		return nil, lookup.AdviseMissing(ctx, client, err, name, "wpd topic show "+topic+" lists its partitions, and wpd topic create or set makes them")
	}
	isTopic := lookup.IsTopic(err)
	if isTopic && !c.create {
		return nil, err
	}
	if invalid := fsm.CheckName(name); invalid != nil && !c.create {
		return nil, exit.Advise(err, "no log can have that name: "+invalid.Error())
	}
	if !c.create {
		return nil, lookup.AdviseMissing(ctx, client, err, name, "--create makes the log")
	}
	log, err = client.Create(ctx, name, wpd.LogConfig{})
	if errors.Is(err, wpd.ErrExists) { // another client has made it meanwhile
		return client.Log(ctx, name)
	}
	if isTopic && errors.Is(err, wpd.ErrInvalid) {
		return nil, exit.Advise(err, exit.TryPartition)
	}
	if err == nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "created log %s\n", name)
	}
	return log, err
}
