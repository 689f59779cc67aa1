package appendcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/txn"
)

const appendMultiLong = `

With --multi there is no LOG. Each line is an entry in JSON that also names its "log",
and the whole input is one transaction: readers get all of it or nothing. It holds up to
256 logs and 10 MiB. The first line for a log may have "if_tail". With --id the command is
safe to run again: the same --id and --sequence are stored once.`

// multiFlags are the flags of an append to several logs.
type multiFlags struct {
	on       bool
	id       string
	sequence uint64
}

func (m *multiFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVar(&m.on, "multi", false, `append JSON lines that each name their "log", all or nothing`)
	f.StringVar(&m.id, "id", "", "with --multi, a transactional id under which a rerun is stored only once")
	f.Uint64Var(&m.sequence, "sequence", 0, "with --id, the number of this append; each new one needs a higher number")
}

// args implements cobra.PositionalArgs.
func (m *multiFlags) args(cmd *cobra.Command, args []string) (err error) {
	switch f := cmd.Flags(); {
	case !m.on && (f.Changed("id") || f.Changed("sequence")):
		return exit.Usagef(cmd, "--id and --sequence need --multi; for one log, see --producer")
	case !m.on:
		return cobra.RangeArgs(1, 2)(cmd, args)
	case m.id == "" && (f.Changed("id") || f.Changed("sequence")):
		return exit.Usagef(cmd, "--id is missing or empty; want a name")
	case len(args) > 1:
		return exit.Usagef(cmd, `--multi takes no LOG, only a FILE: each line names its "log"`)
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		forOneLog := slices.Contains(strings.Fields("if-tail producer resume exclusive term compress linger key key-separator tombstone"), f.Name)
		otherFormat := f.Name == "format" && f.Value.String() != "json"
		if forOneLog || otherFormat {
			err = exit.Usagef(cmd, "--multi and --%s exclude each other", f.Name)
		}
	})
	return err
}

func (c *appendCommand) runMulti(cmd *cobra.Command) error {
	c.file = cmp.Or(cmd.Flags().Arg(0), "-")
	c.format = "json"
	headers, err := cmdline.ParseHeaders(c.headers)
	if err = cmp.Or(err, c.check(cmd, logFormats)); err != nil {
		return exit.UsageError(cmd, err)
	}
	in, err := c.open(cmd)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // it was read only
	parts, err := awaitMulti(cmd.Context(), in, headers)
	if err != nil {
		return err
	}
	if len(parts) == 0 {
		_, err := fmt.Fprintln(cmd.ErrOrStderr(), "the input is empty: nothing was appended")
		return err
	}
	ctx, logs, done, err := connect.Client(cmd)
	if err != nil {
		return err
	}
	return connect.JoinDone(c.commitMulti(ctx, cmd, logs, parts), done)
}

// opensAtOnce is how many logs are looked up or created together. They then share round trips and commits.
const opensAtOnce = 64

// openParts sets the parts' logs. It returns the error of the first one that fails, and begins no further one after a failure.
func (c *appendCommand) openParts(ctx context.Context, cmd *cobra.Command, logs *wpd.Client, parts []multiPart) error {
	cmd.SetErr(output.Shared(cmd.ErrOrStderr()))
	failures := make([]error, len(parts))
	g, unfailed := errgroup.WithContext(context.WithoutCancel(ctx))
	g.SetLimit(opensAtOnce)
	for i := 0; i < len(parts) && unfailed.Err() == nil; i++ {
		g.Go(func() error {
			parts[i].Log, failures[i] = c.openLog(ctx, cmd, logs, parts[i].Name)
			return failures[i]
		})
	}
	_ = g.Wait() // failures has the errors in the order of the input
	return cmp.Or(failures...)
}

func (c *appendCommand) commitMulti(ctx context.Context, cmd *cobra.Command, logs *wpd.Client, parts []multiPart) error {
	if err := c.openParts(ctx, cmd, logs, parts); err != nil {
		return err
	}
	a := wpd.Atomic{ID: c.multi.id, Sequence: c.multi.sequence}
	for _, p := range parts {
		a.Parts = append(a.Parts, p.Part)
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.patience, math.MaxInt64))
	defer cancel()
	acks, err := logs.AppendAtomic(ctx, a)
	switch {
	case errors.Is(err, wpd.ErrUncertain) && a.ID != "":
		return exit.Advise(err, "run the same command again: it is stored once")
	case errors.Is(err, wpd.ErrUncertain):
		return exit.Advise(err, "all entries are stored or none; read one of the logs, and use --id to make a rerun safe")
	case errs.Has[*wpd.SequenceError](err):
		return exit.Advise(err, "nothing was appended now; only if this is another append, give it a higher --sequence or another --id")
	case err != nil:
		return err
	}
	for i, ack := range acks {
		name := a.Parts[i].Log.Name()
		count := uint64(ack.To - ack.From)
		fmt.Fprintf(cmd.ErrOrStderr(), "committed %s to %s from LSN %d on, at %s\n", output.Entries(count), name, ack.From, ack.Time.Format(time.RFC3339))
		if output.WantsObjects(cmd) {
			err = errors.Join(err, output.Object(cmd, map[string]any{"log": name, "first_lsn": ack.From, "count": count}))
		}
	}
	if err != nil && !exit.IsBrokenPipe(err) { // the error's own exit code would say that nothing is stored
		err = fmt.Errorf("all entries are stored, but their LSNs could not be printed: %w", err)
		return exit.Advise(exit.WithCode(exit.Unknown, err), "do not append them again")
	}
	return err
}

// multiPart is the input for one log.
type multiPart struct {
	wpd.Part
	Name string
}

// awaitMulti reads the whole input of an atomic append to several logs. It adds the headers to each entry.
// A read that waits for input cannot be stopped, so it goes on in the background if ctx ends first.
func awaitMulti(ctx context.Context, in io.Reader, headers []wpd.Header) ([]multiPart, error) {
	var parts []multiPart
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		parts, err = readMulti(in, headers)
	}()
	select {
	case <-done:
		return parts, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func readMulti(in io.Reader, headers []wpd.Header) (parts []multiPart, _ error) {
	lines := lineDecoder{r: bufio.NewReader(in), most: 7 * txn.AtomicBytesMax}
	var size txn.Size
	for {
		line, _, err := lines.line()
		line = jsonlines.Trim(line)
		switch {
		case errors.Is(err, io.EOF):
			return parts, nil
		case err != nil && len(lines.buf) > txn.AtomicBytesMax:
			err = txn.Within("bytes of an atomic append", len(lines.buf), txn.AtomicBytesMax)
		case err == nil && len(line) > 0:
			parts, err = addMultiLine(parts, line, headers, &size)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w; nothing was appended", lines.number, err)
		}
	}
}

func addMultiLine(parts []multiPart, line []byte, headers []wpd.Header, size *txn.Size) ([]multiPart, error) {
	e, to, err := jsonlines.ParseAddressed(line)
	i := slices.IndexFunc(parts, func(p multiPart) bool { return p.Name == to.Log })
	switch {
	case err != nil:
		return nil, malformed("it is no entry: %w", err)
	case to.Log == "":
		return nil, malformed(`it names no log; want for example {"log":"orders","data":"…"}`)
	case to.IfTail != nil && (i >= 0 || *to.IfTail == 0):
		return nil, malformed(`"if_tail" must be 1 or more, and on the first line for its log`)
	case i < 0:
		i = len(parts)
		parts = append(parts, multiPart{wpd.Part{IfTail: *cmp.Or(to.IfTail, new(wpd.LSN))}, to.Log})
	}
	e.Headers = slices.Concat(headers, e.Headers)
	parts[i].Entries = append(parts[i].Entries, e)
	size.Add(fragment.Entry{Headers: e.Headers, Data: e.Data})
	return parts, cmp.Or(size.Check(), txn.Within("logs of an atomic append", len(parts), txn.AtomicLogsMax))
}
