package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
)

// model is the read model. A file stands in for its database: replacing the file is the transaction that stores the
// accounts together with the position.
type model struct {
	Position string `json:"position"`
	// Accounts is by the log's id, because a name can be used again. A closed account stays for purge to find.
	Accounts map[wpd.LogID]account `json:"accounts"`
}

var errInexact = errors.New("events may be missing or come twice; remove the model's file to build it anew")

// follow keeps the model in a file current, until it fails or ctx ends. It may be killed at any moment.
// Once the model has caught up, follow calls show after each page that has entries.
func follow(ctx context.Context, client *wpd.Client, file string, show func(*model)) error {
	m, err := loadModel(file)
	if err != nil {
		return err
	}
	reader, err := client.ReadPrefix(ctx, prefix, wpd.PrefixOptions{From: m.Position, Follow: true})
	if err != nil {
		return err
	}
	defer reader.Close()
	current := false
	for {
		page, err := reader.Next(ctx)
		if errors.Is(err, wpd.ErrUnavailable) {
			time.Sleep(time.Second) // the reader stays usable
			continue
		}
		if err != nil {
			return err // also after lost or trimmed entries: a balance would be wrong without them
		}
		if err := m.apply(page); err != nil {
			return err
		}
		if err := m.save(file); err != nil {
			return err
		}
		current = current || page.CaughtUp
		if page.CaughtUp || current && len(page.Entries) > 0 {
			show(m)
		}
	}
}

func (m *model) apply(page wpd.PrefixPage) error {
	if page.MayHaveMissed || len(page.MayRepeat) > 0 || len(page.Trimmed) > 0 {
		return errInexact
	}
	for _, entry := range page.Entries {
		a := m.Accounts[entry.LogID]
		a.Name = strings.TrimPrefix(entry.Log, prefix)
		if err := a.apply(entry.Entry); err != nil {
			return err
		}
		m.Accounts[entry.LogID] = a
	}
	for _, log := range page.DeletedLogs {
		delete(m.Accounts, log.Log) // its last events never come
	}
	m.Position = page.Position
	return nil
}

// balances returns those of the open accounts. Their sum is off while only one half of a transfer has arrived.
func (m *model) balances() map[string]int64 {
	balances := make(map[string]int64)
	// The newest log of a name counts. One that was restored from the trash has a new id, and all events again.
	for _, id := range slices.Sorted(maps.Keys(m.Accounts)) {
		a := m.Accounts[id]
		balances[a.Name] = a.Balance
		if a.Closed {
			delete(balances, a.Name)
		}
	}
	return balances
}

func loadModel(file string) (*model, error) {
	m := &model{Position: wpd.PrefixEarliest, Accounts: make(map[wpd.LogID]account)}
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, m); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return m, nil
}

func (m *model) save(file string) error {
	f, err := os.Create(file + ".new")
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(f).Encode(m), f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), file); err != nil {
		return err
	}
	// purge relies on the file, so the rename must survive a power failure.
	dir, err := os.Open(filepath.Dir(file))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// purge deletes the logs whose closing event the model has stored. Their names are then free for new accounts.
// Run only one purge at a time: a second one could delete such a new account.
func purge(ctx context.Context, client *wpd.Client, file string) error {
	m, err := loadModel(file)
	if err != nil {
		return err
	}
	for id, a := range m.Accounts {
		if !a.Closed {
			continue
		}
		log, err := client.Log(ctx, prefix+a.Name)
		if err == nil && log.ID() == id {
			_, err = log.Tail(ctx, wpd.Linearizable()) // a node that lags may still find a deleted log by its name
			if err == nil {
				err = client.Delete(ctx, log.Name())
			}
		}
		if err != nil && !errors.Is(err, wpd.ErrNotFound) {
			return err
		}
	}
	return nil
}
