package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/servecmd"
	"github.com/wpd-io/wpd/node"
)

// puts counts this process's creates in the bucket.
var puts atomic.Int64

// distantBucket counts creates, and adds a constant delay to every request.
type distantBucket struct {
	blobstore.Raw
	delay time.Duration
}

// openBucket gives a directory the profile of S3, unless there is a delay.
func openBucket(dir string, delay time.Duration) (*blobstore.Bucket, error) {
	files, err := filebucket.Open(dir)
	if err != nil {
		return nil, err
	}
	var raw blobstore.Raw = files
	if delay == 0 {
		raw = cloudmodel.New(files, cloudmodel.S3(), 1)
	}
	return blobstore.New(distantBucket{raw, delay}, blobstore.Options{}), nil
}

func (b distantBucket) Create(ctx context.Context, key string, parts [][]byte) error {
	puts.Add(1)
	time.Sleep(b.delay)
	return b.Raw.Create(ctx, key, parts)
}

func (b distantBucket) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	time.Sleep(b.delay)
	return b.Raw.ReadRange(ctx, key, offset, length)
}

func (b distantBucket) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	time.Sleep(b.delay)
	return b.Raw.List(ctx, prefix, after)
}

func (b distantBucket) Delete(ctx context.Context, key string) error {
	time.Sleep(b.delay)
	return b.Raw.Delete(ctx, key)
}

// serveWPD is wpd serve, with a distant bucket in place of --bucket.
func serveWPD(ctx context.Context, args []string, ready func()) error {
	s, cmd := config.New(), &cobra.Command{}
	s.AddFlags(cmd)
	dir, delay := cmd.Flags().String("bucket-dir", "", ""), cmd.Flags().Duration("bucket-delay", 0, "")
	err := cmd.ParseFlags(args)
	if err == nil {
		err = s.Load(cmd, nil)
	}
	if err == nil {
		s.Node.Store, err = openBucket(*dir, *delay)
	}
	if err != nil {
		return err
	}
	return (&servecmd.Daemon{Settings: s, Out: os.Stderr, Opened: func(*node.Node) { ready() }}).Run(ctx)
}

// startWPD starts n daemons with their default settings, and returns a client.
func (t *trial) startWPD(ctx context.Context, n int) (*wpd.Client, error) {
	addrs, err := freeAddrs(3 * n)
	if err != nil {
		return nil, err
	}
	for i := range n {
		name := fmt.Sprint("n", i+1)
		args := []string{
			"--node-id", name, "--data-dir", filepath.Join(t.dir, name), "--bucket-dir", t.bucketDir(), "--bucket-delay", t.delay.String(),
			"--listen", addrs[i], "--http-listen", config.None, "--log-level", "warn",
		}
		if n == 1 {
			args = append(args, "--journal-copies", "1")
		} else {
			args = append(args, "--raft-listen", addrs[n+i], "--gossip-listen", addrs[2*n+i],
				"--join", strings.Join(addrs[2*n:], ","), "--bootstrap-expect", fmt.Sprint(n))
		}
		p, err := t.start(ctx, "wpd", name, addrs[i], args...)
		if err != nil {
			return nil, err
		}
		t.daemons = append(t.daemons, p)
	}
	if err := awaitReady(t.daemons); err != nil {
		return nil, err
	}
	return t.dialWPD(ctx)
}

func (t *trial) dialWPD(ctx context.Context) (*wpd.Client, error) {
	var addrs []string
	for _, d := range t.daemons {
		addrs = append(addrs, d.addr)
	}
	c, err := wpd.Dial(ctx, strings.Join(addrs, ","))
	if err != nil {
		return nil, err
	}
	t.atEnd(c.Close)
	return c, nil
}

func (t *trial) embedWPD(ctx context.Context) (*wpd.Client, error) {
	bucket, err := openBucket(t.bucketDir(), t.delay)
	if err != nil {
		return nil, err
	}
	t.atEnd(bucket.Close)
	n, err := node.Open(ctx, node.Config{Store: bucket, DataDir: filepath.Join(t.dir, "embedded"), JournalCopies: 1})
	if err != nil {
		return nil, err
	}
	t.atEnd(n.Close)
	return n.Client(), nil
}

// errFallback stops a round that would measure the wrong thing.
var errFallback = errors.New("an entry was acknowledged from the bucket, not from journals")

// writer is a wpd.Writer that insists on journals. The client closes it.
type writer struct {
	*wpd.Writer
	log *wpd.Log
}

// newLog creates a log and returns a writer of it, once it is acknowledged from journals.
func newLog(ctx context.Context, c *wpd.Client, name string) (writer, error) {
	log, err := c.Create(ctx, name, wpd.LogConfig{Durability: wpd.DurabilityJournal})
	if err != nil {
		return writer{}, err
	}
	return newWriter(ctx, log)
}

func newWriter(ctx context.Context, log *wpd.Log) (w writer, err error) {
	w.log = log
	if w.Writer, err = log.Writer(ctx); err != nil {
		return w, err
	}
	for { // a new cluster may need a moment until it has journals
		if err := w.append(ctx); !errors.Is(err, errFallback) || retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return w, err
		}
	}
}

var entries = []wpd.Entry{{Data: payload}}

func (w writer) append(ctx context.Context) error {
	ack, err := w.AppendBatch(ctx, entries)
	if err == nil && ack.Durability != wpd.DurabilityJournal {
		return errFallback
	}
	return err
}

func (w writer) start(ctx context.Context) appender {
	p := w.AppendAsync(ctx, entries[0])
	return func(ctx context.Context) error {
		_, err := p.Wait(ctx)
		if err == nil && p.Durability() != wpd.DurabilityJournal {
			return errFallback
		}
		return err
	}
}
