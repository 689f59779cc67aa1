package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// bank is five accounts on the model of S3.
type bank struct {
	*testing.T
	client   *wpd.Client
	accounts []*wpd.Log
}

func openBank(t *testing.T, client *wpd.Client, config wpd.LogConfig) *bank {
	b := &bank{T: t, client: client}
	for i := range 5 {
		b.accounts = append(b.accounts, must(client.Create(t.Context(), fmt.Sprint("account-", i), config)))
	}
	return b
}

// inBanks runs a test embedded, and on three nodes that share the accounts.
func inBanks(t *testing.T, test func(b *bank)) {
	onS3 := func(raw blobstore.Raw) blobstore.Raw { return blobtest.LikeS3(raw, 1) }
	t.Run("embedded", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			bucket := blobstore.New(onS3(blobtest.NewMem()), blobstore.Options{})
			defer bucket.Close()
			n := must(node.Open(t.Context(), node.Config{Store: bucket, Jobs: jobs.Held()}))
			defer func() { require.NoError(t, n.Close()) }()
			test(openBank(t, n.Client(), wpd.LogConfig{}))
		})
	})
	for name, config := range map[string]wpd.LogConfig{"three nodes": {}, "journals": {Durability: wpd.DurabilityJournal}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, holdJobs, func(w *world) {
				b := openBank(w.T, w.Client(), config)
				for i, account := range b.accounts {
					w.move(i%3, account.Name())
				}
				test(b)
			}, testcluster.WithStoreWrapper(onS3))
		})
	}
}

// readAccount reads an account to its end. It returns the number of entries, and the condition for the next append.
func readAccount(ctx context.Context, account *wpd.Log) (entries int, tail wpd.LSN, _ error) {
	r, err := account.Reader(ctx, wpd.Earliest, wpd.Linearizable())
	if err != nil {
		return 0, 0, err
	}
	defer r.Close() //nolint:errcheck // it only frees
	for ; ; entries++ {
		if _, err := r.Next(ctx); errors.Is(err, io.EOF) {
			return entries, r.Position(), nil
		} else if err != nil {
			return 0, 0, err
		}
	}
}

// prepare reads accounts, and returns an append that depends on them.
func (b *bank) prepare(accounts ...int) (a wpd.Atomic, _ error) {
	for _, i := range accounts {
		_, tail, err := readAccount(b.Context(), b.accounts[i])
		if err != nil {
			return a, err
		}
		a.Parts = append(a.Parts, wpd.Part{Log: b.accounts[i], Entries: []wpd.Entry{{Data: []byte("x")}}, IfTail: tail})
	}
	return a, nil
}

// count returns the committed entries of all accounts, and the LSNs that the accounts have used.
func (b *bank) count() (entries, lsns int) {
	for _, account := range b.accounts {
		n, tail, err := readAccount(b.Context(), account)
		require.NoError(b, err)
		entries += n
		lsns += int(tail - 1)
	}
	return entries, lsns
}

func TestConcurrentTransfersWasteNoLSNs(t *testing.T) {
	const transfers = 24
	inBanks(t, func(b *bank) {
		var attempts atomic.Int64
		var g errgroup.Group
		began := time.Now()
		for i := range transfers {
			from := i % 5
			to := (from + 1 + i/5%4) % 5
			g.Go(func() error {
				for range 200 {
					a, err := b.prepare(from, to)
					if err != nil {
						return err
					}
					attempts.Add(1)
					if _, err := b.client.AppendAtomic(b.Context(), a); !errs.Has[*wpd.TailError](err) {
						return err
					}
				}
				return fmt.Errorf("transfer %d is refused again and again", i)
			})
		}
		require.NoError(b, g.Wait())
		took := time.Since(began)
		entries, lsns := b.count()
		wasted := lsns - 2*entries // each entry has a marker
		b.Logf("%d transfers took %d attempts and %v, and wasted %d LSNs", transfers, attempts.Load(), took, wasted)
		require.Equal(b, 2*transfers, entries)
		require.Greater(b, attempts.Load(), int64(transfers), "the transfers contend")
		require.Zero(b, wasted)
	})
}

// Each append has one condition, on the same account, and writes to another account too.
func TestOneOfSimultaneousAtomicAppendsWrites(t *testing.T) {
	inBanks(t, func(b *bank) {
		var all []wpd.Atomic
		for i := range 12 {
			a := must(b.prepare(0, 1+i%4))
			a.Parts[1].IfTail = 0
			all = append(all, a)
		}
		var g errgroup.Group
		for _, a := range all {
			g.Go(func() error {
				if _, err := b.client.AppendAtomic(b.Context(), a); !errs.Has[*wpd.TailError](err) {
					return err
				}
				return nil
			})
		}
		require.NoError(b, g.Wait())
		entries, lsns := b.count()
		require.Equal(b, 2, entries)
		require.Equal(b, 4, lsns)
	})
}

func TestAtomicAppendAfterAPlainOneWritesNothing(t *testing.T) {
	inBanks(t, func(b *bank) {
		ctx := b.Context()
		a := must(b.prepare(0, 1))
		a.ID = "x"
		must(b.client.AppendIf(ctx, "account-1", wpd.Conditional{ID: "plain", IfTail: 1, Entries: []wpd.Entry{{}}}))
		_, err := b.client.AppendAtomic(ctx, a)
		require.ErrorContains(b, err, "log account-1: tail is 2, not 1")
		require.NotErrorIs(b, err, wpd.ErrUncertain)
		_, lsns := b.count()
		require.Equal(b, 1, lsns)

		// The condition on the other account still holds. Repeats fail both conditions, during the append and after it.
		a.Parts[1].IfTail = 2
		repeats := make([][]wpd.Ack, 3)
		var g errgroup.Group
		for i := range repeats {
			g.Go(func() (err error) {
				repeats[i], err = b.client.AppendAtomic(ctx, a)
				return err
			})
		}
		require.NoError(b, g.Wait())
		acks := must(b.client.AppendAtomic(ctx, a))
		require.Equal(b, []wpd.LSN{1, 2}, []wpd.LSN{acks[0].From, acks[1].From})
		require.Equal(b, slices.Repeat([][]wpd.Ack{acks}, 3), repeats)
	})
}

// The marker of an open transaction is still to come, so the tail is right for now.
func TestConditionHoldsBehindAnOpenTransaction(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p := w.producer("kafka", 2)
		w.ok(p.send(0, "open"))
		a := w.transfer(w.Client(), "later")
		a.Parts[0].IfTail = 2
		a.Parts[1].IfTail = 1
		must(w.Client().AppendAtomic(w.Context(), a))
		w.ok(p.end(true))
		require.Equal(w, []string{"open later", "later"}, w.both())
	})
}
