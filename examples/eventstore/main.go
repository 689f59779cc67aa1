// Command eventstore is an example: a small bank with a log for each account, and a read model of all balances.
// docs/use/event-sourcing.md explains it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"

	"github.com/wpd-io/wpd"
)

const usage = `usage: eventstore [-addr HOST:PORT] [-model FILE] COMMAND

  open ACCOUNT
  deposit ACCOUNT AMOUNT
  transfer FROM TO AMOUNT
  close ACCOUNT
  follow    keep the read model current, and print the balances
  purge     delete the logs of the accounts that the read model knows to be closed`

func main() {
	addr := flag.String("addr", "127.0.0.1:7070", "the `address` of a node")
	modelFile := flag.String("model", "balances.json", "the `file` of the read model")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	client, err := wpd.Dial(ctx, *addr)
	if err == nil {
		err = errors.Join(run(ctx, client, *modelFile, flag.Args()), client.Close())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, client *wpd.Client, modelFile string, args []string) error {
	b := bank{client}
	is := func(command string, arguments int) bool { return len(args) == 1+arguments && args[0] == command }
	switch {
	case is("open", 1):
		return b.open(ctx, args[1])
	case is("deposit", 2):
		amount, err := parseAmount(args[2])
		if err != nil {
			return err
		}
		return b.deposit(ctx, args[1], amount)
	case is("transfer", 3):
		amount, err := parseAmount(args[3])
		if err != nil {
			return err
		}
		return b.transfer(ctx, args[1], args[2], amount)
	case is("close", 1):
		return b.close(ctx, args[1])
	case is("follow", 0):
		return follow(ctx, client, modelFile, func(m *model) { fmt.Println(m.balances()) })
	case is("purge", 0):
		return purge(ctx, client, modelFile)
	}
	return errors.New(usage)
}

func parseAmount(text string) (int64, error) {
	amount, err := strconv.ParseInt(text, 10, 32)
	if err != nil || amount <= 0 {
		return 0, fmt.Errorf("the amount is %q; want a whole number from 1 to 2147483647", text)
	}
	return amount, nil
}
