// Package transfer is an example: accounts that are logs, and a transfer between two of them.
// Each entry is a change of the balance, as a decimal number.
package transfer

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/wpd-io/wpd"
)

// Teller makes transfers, one after another. Give each worker its own name.
type Teller struct {
	Client *wpd.Client
	Name   string
}

// Transfer changes both accounts or neither. number must rise with each transfer of the teller. After
// an error or a crash, call it again with the same arguments: the amount moves only once.
func (t Teller) Transfer(ctx context.Context, number uint64, from, to *wpd.Log, amount int) error {
	change := func(account *wpd.Log, by int) wpd.Part {
		return wpd.Part{Log: account, Entries: []wpd.Entry{{Data: fmt.Appendf(nil, "%+d", by)}}}
	}
	both := wpd.Atomic{ID: t.Name, Sequence: number, Parts: []wpd.Part{change(from, -amount), change(to, amount)}}
	for {
		if _, err := t.Client.AppendAtomic(ctx, both); !errors.Is(err, wpd.ErrUncertain) || ctx.Err() != nil {
			return err
		}
	}
}

// Balance includes every transfer that has returned. It may be negative. If the log was trimmed, it fails with
// a *wpd.TrimmedError.
func Balance(ctx context.Context, account *wpd.Log) (sum int, _ error) {
	for entry, err := range account.Read(ctx, wpd.From(1), wpd.Linearizable()) {
		if err != nil {
			return 0, err
		}
		change, err := strconv.Atoi(string(entry.Data))
		if err != nil {
			return 0, fmt.Errorf("entry %d of %s: %w", entry.LSN, account.Name(), err)
		}
		sum += change
	}
	return sum, nil
}
