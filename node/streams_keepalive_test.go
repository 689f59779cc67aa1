package node_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestEveryReadKeepsAStreamAlive(t *testing.T) {
	const ttl = 30 * time.Second
	// Each reader runs until ctx ends, and returns why it has ended.
	readers := map[string]func(ctx context.Context, c *wpd.Client) error{
		"follower": func(ctx context.Context, c *wpd.Client) error {
			log, err := c.Log(ctx, "follower")
			if err != nil {
				return err
			}
			for _, err = range log.Read(ctx, wpd.Earliest, wpd.Follow()) {
			}
			return err
		},
		"poller": func(ctx context.Context, c *wpd.Client) error {
			log, err := c.Log(ctx, "poller")
			for err == nil {
				for _, err = range log.Read(ctx, wpd.Earliest) {
				}
				time.Sleep(ttl * 2 / 3)
			}
			return err
		},
		"prefix/early": func(ctx context.Context, c *wpd.Client) error {
			r, err := c.ReadPrefix(ctx, "prefix/", wpd.PrefixOptions{Follow: true})
			if err != nil {
				return err
			}
			defer r.Close()
			for err == nil {
				_, err = r.Next(ctx)
			}
			return err
		},
	}
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3)
		create := func(name string) { c.want(201, 0, "PUT", name, "1", "Stream-TTL", "30") }
		create("unread")
		reading, stop := context.WithCancel(t.Context())
		defer stop()
		names := []string{"prefix/late"}
		ended := make(chan error, len(readers))
		for name, read := range readers {
			create(name)
			names = append(names, name)
			go func() { ended <- read(reading, c.Client()) }()
		}
		time.Sleep(time.Second)
		create("prefix/late")

		time.Sleep(3 * ttl)
		c.want(404, 0, "HEAD", "unread", "")
		for _, name := range names {
			c.want(200, 0, "HEAD", name, "")
		}

		stop()
		for range readers {
			require.ErrorIs(t, <-ended, context.Canceled)
		}
		time.Sleep(2 * ttl)
		for _, name := range names {
			c.want(404, 0, "HEAD", name, "")
		}
	})
}
