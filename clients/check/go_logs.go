//go:build unix

package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"strings"

	"github.com/wpd-io/wpd"
)

// This file has the Go driver's operations on clients, logs, cursors and snapshots.

func (c *goCall) connect() (fields, error) {
	list := make([]string, 1)
	if json.Unmarshal(c.Addresses, &list[0]) != nil {
		if err := json.Unmarshal(c.Addresses, &list); err != nil {
			return nil, err
		}
	}
	options := []wpd.Option{wpd.WithToken(c.Token), wpd.WithTokenFile(c.TokenFile), wpd.WithDialer(c.dial)}
	if c.TokenFunction != "" {
		options = append(options, wpd.WithTokenFunc(c.readToken))
	}
	if c.TLS != nil {
		config, err := tlsConfigOf(c.TLS)
		if err != nil {
			return nil, err
		}
		options = append(options, wpd.WithTLS(config))
	}
	var err error
	if c.client, err = wpd.Dial(c.ctx, strings.Join(list, ","), options...); err != nil {
		return nil, err
	}
	c.jobs = new(goJobs)
	c.keep()
	return nil, nil
}

func (r *goRequest) readToken() string {
	token, _ := os.ReadFile(r.TokenFunction) // the node refuses an empty token
	return string(token)
}

func (r *goRequest) dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", cmp.Or(r.Routes[address], address))
}

func tlsConfigOf(option json.RawMessage) (*tls.Config, error) {
	if string(option) == "true" {
		return &tls.Config{}, nil
	}
	var given struct{ CA, Cert, Key, ServerName string }
	if err := json.Unmarshal(option, &given); err != nil {
		return nil, err
	}
	config := &tls.Config{ServerName: given.ServerName, RootCAs: x509.NewCertPool()}
	if !config.RootCAs.AppendCertsFromPEM([]byte(given.CA)) {
		return nil, errors.New("tls.ca has no certificate")
	}
	if given.Cert == "" {
		return config, nil
	}
	pair, err := tls.X509KeyPair([]byte(given.Cert), []byte(given.Key))
	config.Certificates = []tls.Certificate{pair}
	return config, err
}

func (c *goCall) createLog() (fields, error) {
	config := wpd.LogConfig{EntryBytesMax: c.EntryBytesMax}
	c.Config.apply(&config)
	if c.ExistOk {
		return c.keepLog(c.client.CreateOrOpen(c.ctx, c.Name, config))
	}
	return c.keepLog(c.client.Create(c.ctx, c.Name, config))
}

func (c *goCall) openLog() (fields, error) { return c.keepLog(c.client.Log(c.ctx, c.Name)) }

func (c *goCall) fork() (fields, error) {
	return c.keepLog(c.log.Fork(c.ctx, c.Name, wpd.ForkOptions{At: c.At}))
}

func (c *goCall) keepLog(log *wpd.Log, err error) (fields, error) {
	if err != nil {
		return nil, err
	}
	c.log = log
	c.keep()
	return fields{"name": log.Name(), "id": decimal(log.ID())}, nil
}

func (c *goCall) closeLog() (fields, error) {
	if c.Writer != "" {
		return nil, c.driver.objects[c.Writer].writer.CloseLog(c.ctx)
	}
	return nil, c.client.CloseLog(c.ctx, c.Name)
}

func (c *goCall) link() (fields, error) {
	sign := c.client.Link
	if c.Name == "" {
		sign = c.client.PrefixLink
	}
	link, err := sign(c.ctx, c.BaseURL, cmp.Or(c.Name, c.Prefix), milliseconds(c.LifetimeMs))
	return fields{"url": link}, err
}

func (c *goCall) listLogs() (fields, error) {
	var logs []logInfo
	for info, err := range c.client.Logs(c.ctx, c.Prefix) {
		if err != nil {
			return nil, err
		}
		logs = append(logs, describeLog(info))
	}
	return fields{"logs": logs}, nil
}

func (c *goCall) info() (fields, error) {
	info, err := c.log.Info(c.ctx)
	return fields{"info": describeLog(info)}, err
}

// describeLog converts to the protocol's form. The cases use it too, for what they expect.
func describeLog(info wpd.LogInfo) logInfo {
	config := info.Config
	described := logInfo{Name: info.Name, ID: info.ID, FirstLSN: info.First, TailLSN: info.Tail, Closed: info.Closed}
	described.Config = logConfig{
		MaxEntryBytes:  config.EntryBytesMax,
		RetentionAgeMs: config.RetentionAge.Milliseconds(),
		RetentionBytes: config.RetentionBytes,
		ContentType:    config.ContentType,
		TTLMs:          config.TTL.Milliseconds(),
		Durability:     config.Durability.String(),
		Encrypt:        config.Encrypt,
	}
	if c := config.Compaction; c.Enabled {
		described.Config.Compaction = compaction{
			Enabled:        true,
			TombstoneAgeMs: c.TombstoneAge.Milliseconds(),
			MinLagMs:       c.MinLag.Milliseconds(),
			MaxLagMs:       c.MaxLag.Milliseconds(),
			DirtyRatio:     c.DirtyRatio,
		}
	}
	return described
}

func (c *goCall) tail() (fields, error) {
	tail, err := c.log.Tail(c.ctx)
	return fields{"tail": decimal(tail)}, err
}

func (c *goCall) trim() (fields, error) {
	if c.writer != nil {
		return nil, c.writer.Trim(c.ctx, c.BeforeLSN)
	}
	return nil, c.log.Trim(c.ctx, c.BeforeLSN)
}

func (c *goCall) getCursor() (fields, error) {
	stored, err := c.log.Cursor(c.ctx, c.Name)
	return fields{"nextLsn": decimal(stored.Next)}, err
}

func (c *goCall) listCursors() (fields, error) {
	var cursors []cursor
	for stored, err := range c.log.Cursors(c.ctx) {
		if err != nil {
			return nil, err
		}
		cursors = append(cursors, cursor{Name: stored.Name, NextLSN: stored.Next, Lag: stored.Lag, Hold: stored.Hold})
	}
	return fields{"cursors": cursors}, nil
}

func (c *goCall) setCursor() (fields, error) {
	to, err := c.start()
	if err != nil {
		return nil, err
	}
	if _, err := c.log.SetCursor(c.ctx, c.Name, to); err != nil || c.Hold == nil {
		return nil, err
	}
	_, err = c.log.HoldCursor(c.ctx, c.Name, *c.Hold)
	return nil, err
}

func (c *goCall) commitCursor() (fields, error) {
	return nil, c.driver.objects[c.Reader].reader.cursor.Commit(c.ctx)
}

func (c *goCall) saveSnapshot() (fields, error) {
	save := c.log.SaveSnapshot
	if c.Writer != "" {
		save = c.driver.objects[c.Writer].writer.SaveSnapshot
	}
	_, err := save(c.ctx, wpd.Before(c.NextLSN), c.source(), wpd.SnapshotOptions{Keep: c.Keep, Trim: c.Trim})
	return nil, err
}

func (c *goCall) readSnapshot() (fields, error) {
	origin, err := c.log.CheckOrigin(c.ctx, "", 1)
	if err != nil {
		return nil, err
	}
	after := goPosition{position: position{LogID: c.log.ID(), NextLSN: 1}, Origin: origin}
	snapshot, err := c.log.OpenSnapshot(c.ctx)
	if errors.Is(err, wpd.ErrNotFound) && !errors.Is(err, wpd.ErrDeleted) {
		return fields{"position": after}, nil
	}
	if err != nil {
		return nil, err
	}
	after.NextLSN = snapshot.Info().Next
	data, err := io.ReadAll(snapshot)
	return fields{"position": after, "data": data}, errors.Join(err, snapshot.Close())
}
