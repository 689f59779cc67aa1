package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

const logName = "kv"

// server is one process of the database: the primary, or a replica that can become it.
type server struct {
	config
	store   *store
	writer  atomic.Pointer[wpd.Writer] // nil until the server is the primary and has applied all earlier writes
	promote context.CancelFunc         // ends the server's time as a replica
}

// serve runs a server until ctx ends, a newer primary has started, or it fails.
func serve(ctx context.Context, c config, listener net.Listener) error {
	// Whatever can fail without the bucket comes first, because a primary's start ends its predecessor.
	store, err := openStore(c.dir)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	tasks, running := errgroup.WithContext(ctx)
	following, promote := context.WithCancel(running)
	defer promote()
	s := &server{config: c, store: store, promote: promote}
	api := &http.Server{
		Handler:     s.handler(),
		BaseContext: func(net.Listener) context.Context { return running },
		ReadTimeout: requestTimeout,
	}
	tasks.Go(func() error { return unlessEnded(running, api.Serve(listener)) })
	tasks.Go(func() error {
		<-running.Done()
		return api.Shutdown(context.Background()) // waits for the handlers, which use the store
	})
	tasks.Go(func() error {
		if c.replica {
			err := unlessEnded(following, s.runReplica(following))
			if err != nil || running.Err() != nil {
				return err
			}
		}
		return s.runPrimary(running)
	})
	return errors.Join(tasks.Wait(), store.close())
}

// unlessEnded drops the error of a task that was told to stop.
func unlessEnded(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// runReplica follows the log through the bucket alone. It goes on when the primary is replaced.
// The journal buckets only tell it whether it has caught up.
func (s *server) runReplica(ctx context.Context) error {
	n, err := node.Open(ctx, node.Config{Bucket: s.bucket, JournalBuckets: s.journalBuckets, ReadOnly: true, Logger: slog.Default()})
	if err != nil {
		return err
	}
	defer n.Close() //nolint:errcheck // it has nothing to store
	log, err := n.Client().Log(ctx, logName)
	if err != nil {
		return err
	}
	for {
		err := s.store.follow(ctx, log, func(next wpd.LSN) { slog.Info("serving as a replica", "next", next) })
		if !errors.Is(err, wpd.ErrUnavailable) || ctx.Err() != nil {
			return err
		}
		// For example, a dead primary's last writes are only in the journal buckets until it has a successor.
		slog.Warn("the replica cannot catch up for now", "err", err)
		time.Sleep(time.Second)
	}
}

// runPrimary takes the bucket over from the previous primary, whether that is dead, paused or busy.
func (s *server) runPrimary(ctx context.Context) (err error) {
	n, err := node.Open(ctx, node.Config{Bucket: s.bucket, JournalBuckets: s.journalBuckets, Stateless: true, Logger: slog.Default()})
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = cmp.Or(n.Err(), err) // a call may fail because of a successor without saying so
		}
		err = errors.Join(err, n.Close())
	}()
	log, err := s.openLog(ctx, n.Client())
	if err != nil {
		return err
	}
	// The Writer is opened before the log is read, so that no other writer can append after that. The node closes it.
	w, err := log.Writer(ctx, wpd.Exclusive())
	if err != nil {
		return err
	}
	tasks, leading := errgroup.WithContext(ctx)
	tasks.Go(func() error {
		return s.store.follow(leading, log, func(next wpd.LSN) {
			s.writer.Store(w)
			slog.Info("serving as the primary", "next", next)
		})
	})
	tasks.Go(func() error { return s.saveSnapshots(leading, log, w) })
	tasks.Go(func() error {
		select {
		case <-w.Done():
			return w.Err()
		case <-leading.Done():
			return nil
		}
	})
	return unlessEnded(ctx, tasks.Wait())
}

// openLog creates the log if need be, and gives it the durability that the flags ask for.
func (s *server) openLog(ctx context.Context, client *wpd.Client) (*wpd.Log, error) {
	durability := wpd.DurabilityBucket
	if len(s.journalBuckets) > 0 {
		durability = wpd.DurabilityJournal
	}
	log, err := client.CreateOrOpen(ctx, logName, wpd.LogConfig{Durability: durability})
	if err != nil {
		return nil, err
	}
	info, err := log.Info(ctx)
	if err != nil || info.Config.Durability == durability {
		return log, err
	}
	return log, log.Configure(ctx, func(c *wpd.LogConfig) { c.Durability = durability })
}

// saveSnapshots keeps the log short. Writes go on meanwhile. wpd commits a snapshot and its trim only once the
// entries that it covers are in the main bucket, so neither depends on the journal buckets.
func (s *server) saveSnapshots(ctx context.Context, log *wpd.Log, w *wpd.Writer) error {
	saved, err := log.Snapshots(ctx)
	if err != nil {
		return err
	}
	newest := wpd.LSN(1)
	if len(saved) > 0 {
		newest = saved[len(saved)-1].Next
	}
	for {
		v, err := s.store.view(ctx, newest+wpd.LSN(s.snapshotEvery)-1)
		if err != nil {
			return err
		}
		// The log is trimmed only up to the older of two snapshots. That leaves time for slow replicas, and
		// the flush lets a restart on this disk go on without a restore.
		err = s.store.db.Flush()
		if err == nil {
			_, err = w.WriteSnapshot(ctx, wpd.Before(v.next), v.writeTo, wpd.SnapshotOptions{Trim: true})
		}
		if err = errors.Join(err, v.Close()); err != nil {
			slog.Warn("no snapshot was saved, so the log grows until the next one", "err", err)
		} else {
			slog.Info("saved a snapshot", "next", v.next)
		}
		newest = v.next
	}
}
