package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd"
)

// prefix begins the name of each account's log. Without the slash, a read of it would also get a log "accounting".
const prefix = "account/"

// The types of events.
const (
	opened    = "opened"
	deposited = "deposited"
	sent      = "sent"
	received  = "received"
	closed    = "closed" // the last event of a log
)

type event struct {
	Type   string `json:"type"`
	Change int64  `json:"change,omitempty"` // of the balance
}

func (e event) entries() []wpd.Entry {
	data, _ := json.Marshal(e) // a string and a number cannot fail
	return []wpd.Entry{{Data: data}}
}

// account is the sum of a log's events.
type account struct {
	Name    string `json:"name"`
	Balance int64  `json:"balance"`
	Opened  bool   `json:"opened"`
	Closed  bool   `json:"closed"`
}

func (a *account) apply(entry wpd.Entry) error {
	var e event
	if err := json.Unmarshal(entry.Data, &e); err != nil {
		return fmt.Errorf("entry %d of account %s: %w", entry.LSN, a.Name, err)
	}
	if !a.Opened && e.Type != opened { // the first pass over a prefix begins with what is left of each log
		return fmt.Errorf("account %s: %w", a.Name, &wpd.TrimmedError{LSN: 1, First: entry.LSN})
	}
	a.Balance += e.Change
	a.Opened = true
	a.Closed = e.Type == closed
	return nil
}

// bank carries out commands. Each decides from the accounts' own logs, never from the read model, which lags.
// It appends only if those logs are unchanged, so any number of processes may run commands at once.
// After wpd.ErrUncertain, a command may have taken effect.
type bank struct{ client *wpd.Client }

func (b bank) open(ctx context.Context, name string) error {
	first := wpd.Conditional{Entries: event{Type: opened}.entries(), IfTail: 1, ID: rand.Text(), Create: &wpd.LogConfig{}}
	_, err := b.client.AppendIf(ctx, prefix+name, first)
	if isOvertaken(err) {
		return fmt.Errorf("account %s exists", name)
	}
	return err
}

func (b bank) deposit(ctx context.Context, name string, amount int64) error {
	return repeatIfOvertaken(func() error {
		a, err := b.load(ctx, name)
		if err != nil {
			return err
		}
		return b.record(ctx, a, event{Type: deposited, Change: amount})
	})
}

// transfer changes both accounts or neither.
func (b bank) transfer(ctx context.Context, fromName, toName string, amount int64) error {
	return repeatIfOvertaken(func() error {
		from, err := b.load(ctx, fromName)
		if err != nil {
			return err
		}
		to, err := b.load(ctx, toName)
		if err != nil {
			return err
		}
		if from.Balance < amount {
			return fmt.Errorf("account %s has only %d", fromName, from.Balance)
		}
		_, err = b.client.AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{
			{Log: from.log, IfTail: from.tail, Entries: event{Type: sent, Change: -amount}.entries()},
			{Log: to.log, IfTail: to.tail, Entries: event{Type: received, Change: amount}.entries()},
		}})
		return err
	})
}

// close leaves the log in place, so that a read model that is away still gets all its events. See purge.
func (b bank) close(ctx context.Context, name string) error {
	return repeatIfOvertaken(func() error {
		a, err := b.load(ctx, name)
		if err != nil {
			return err
		}
		if a.Balance != 0 {
			return fmt.Errorf("account %s still has %d", name, a.Balance)
		}
		return b.record(ctx, a, event{Type: closed})
	})
}

// loaded is an open account as its log had it.
type loaded struct {
	account
	log  *wpd.Log
	tail wpd.LSN // not always the last event's LSN+1: the markers of transactions take LSNs too
}

func (b bank) load(ctx context.Context, name string) (loaded, error) {
	log, err := b.client.Log(ctx, prefix+name)
	if err != nil {
		return loaded{}, err
	}
	reader, err := log.Reader(ctx, wpd.From(1), wpd.Linearizable())
	if err != nil {
		return loaded{}, err
	}
	defer reader.Close()
	a := account{Name: name}
	for {
		entry, err := reader.Next(ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return loaded{}, err
		}
		if err := a.apply(entry); err != nil {
			return loaded{}, err
		}
	}
	if !a.Opened || a.Closed {
		return loaded{}, fmt.Errorf("account %s is not open", name)
	}
	return loaded{account: a, log: log, tail: reader.Position()}, nil
}

func (b bank) record(ctx context.Context, a loaded, e event) error {
	_, err := b.client.AppendIf(ctx, a.log.Name(), wpd.Conditional{Entries: e.entries(), IfLog: a.log.ID(), IfTail: a.tail, ID: rand.Text()})
	return err
}

// repeatIfOvertaken lets a command decide again if another one has changed its accounts first.
func repeatIfOvertaken(command func() error) error {
	for {
		if err := command(); !isOvertaken(err) {
			return err
		}
	}
}

func isOvertaken(err error) bool {
	_, ok := errors.AsType[*wpd.TailError](err)
	return ok
}
