//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
)

const (
	rateTurns = 5
	turnTime  = 3 * time.Second
)

// measureRates gives one primary its lines singly and in bulk, in turns, and compares the medians of its rates.
func measureRates(ctx context.Context, command []string) (err error) {
	store := blobstore.New(blobtest.LikeS3(blobtest.NewMem(), 1), blobstore.Options{})
	defer store.Close()
	dir, err := os.MkdirTemp("", "wpd-rate-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	n, err := node.Open(ctx, node.Config{Store: store, DataDir: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	if _, err := n.Client().Create(ctx, logName, wpd.LogConfig{}); err != nil {
		return err
	}
	c, err := startClient(command, n.Addr().String(), "primary", 1)
	if err != nil {
		return err
	}
	defer c.end()
	if err := c.awaitReady(ctx); err != nil {
		return err
	}

	var singles, bulks []float64
	for range rateTurns {
		single, err := measureRate(ctx, c, 1)
		if err != nil {
			return err
		}
		bulk, err := measureRate(ctx, c, 500)
		if err != nil {
			return err
		}
		fmt.Printf("entries a second: %5.1f one at a time, %6.0f pipelined\n", single, bulk)
		singles = append(singles, single)
		bulks = append(bulks, bulk)
	}
	ratio := median(bulks) / median(singles)
	fmt.Printf("medians: %.1f and %.0f, ratio %.1f\n", median(singles), median(bulks), ratio)
	return nil
}

// measureRate keeps so many lines unacknowledged for one turn, and returns the entries a second until all are acknowledged.
func measureRate(ctx context.Context, c *client, unacked int) (float64, error) {
	began := time.Now()
	before := c.now().acked
	for time.Since(began) < turnTime {
		s := c.now()
		c.give(randomWords(unacked - (s.given - s.acked)))
		if err := c.awaitAcked(ctx, s.acked+1); err != nil {
			return 0, err
		}
	}
	given := c.now().given
	if err := c.awaitAcked(ctx, given); err != nil {
		return 0, err
	}
	return float64(given-before) / time.Since(began).Seconds(), nil
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
