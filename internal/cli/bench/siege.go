package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/siege"
)

// siegeBenchmark measures how a server serves while it is attacked.
type siegeBenchmark struct {
	rate     float64       // of appends, and of reads, per second
	duration time.Duration // of each attack, and of the calm before it
	rounds   int           // of all attacks
	names    []string      // of the attacks; none: all
	compare  string

	addr  string
	dial  func(ctx context.Context) (*wpd.Client, error)
	admin benchAdmin
	p     *output.Progress
}

func newBenchSiegeCommand() *cobra.Command {
	b := &siegeBenchmark{}
	var about strings.Builder
	for _, a := range siege.Attacks() {
		fmt.Fprintf(&about, "  %-19s %s\n", a.Name, a.About)
	}
	cmd := &cobra.Command{
		Use:   "siege",
		Short: "Attack a server, and measure the effect on other clients",
		Long: `Append and read at a fixed rate while attacking the same server. The attacks run one
after another, --rounds times. Each lasts --duration and follows a calm period of the
same length:

` + about.String() + `
The benchmark reports the p99 latency of appends and reads, counted from their scheduled
time, under each attack and for all calm periods together, as medians of the rounds. It
also reports the peak growth of the server's memory. The calm period before each attack
is compared in the same way, to show the noise.

The attackers are separate processes with the lowest priority, because real attackers
would have their own processors. They attack only loopback addresses.`,
		Example: `  wpd bench siege --addr 127.0.0.1:7070
  wpd bench siege --rate 20 --duration 20s -o json
  wpd bench siege --attack "rapid resets,header flood"`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return b.runAndPrint(cmd) },
	}
	f := cmd.Flags()
	f.StringSlice("addr", nil, "use the server at HOST:PORT (default $"+connect.AddrEnv+", or else "+connect.AddrDefault+")")
	connect.AddCredentialFlags(cmd)
	f.Float64Var(&b.rate, "rate", 100, "appends per second, and as many reads")
	f.DurationVar(&b.duration, "duration", 5*time.Second, "duration of each attack")
	f.IntVar(&b.rounds, "rounds", 3, "number of times each attack runs; latencies are medians")
	f.StringSliceVar(&b.names, "attack", nil, "run only these attacks (default: all)")
	addCompareFlag(f, &b.compare)
	return cmd
}

// attacks are those that were asked for.
func (b *siegeBenchmark) attacks() ([]siege.Attack, error) {
	all := siege.Attacks()
	if len(b.names) == 0 {
		return all, nil
	}
	var some []siege.Attack
	for _, name := range b.names {
		i := slices.IndexFunc(all, func(a siege.Attack) bool { return a.Name == strings.TrimSpace(name) })
		if i < 0 {
			return nil, fmt.Errorf("--attack %q: there is none; see wpd bench siege --help", name)
		}
		some = append(some, all[i])
	}
	return some, nil
}

func (b *siegeBenchmark) runAndPrint(cmd *cobra.Command) error {
	if b.rate < 1 || b.rate > 10_000 {
		return exit.Usagef(cmd, "--rate is %v; want 1 to 10,000", b.rate)
	}
	if b.duration < time.Millisecond || b.duration > siege.TimeMax {
		return exit.Usagef(cmd, "--duration is %v; want 1ms to %v", b.duration, siege.TimeMax)
	}
	if b.rounds < 1 || b.rounds > 100 {
		return exit.Usagef(cmd, "--rounds is %d; want 1 to 100", b.rounds)
	}
	attacks, err := b.attacks()
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	t, err := connect.TargetOf(cmd)
	if err != nil {
		return err
	}
	b.addr = t.List()[0]
	if _, _, err := net.SplitHostPort(b.addr); err == nil { // or else dialling says so
		if err := siege.CheckAddr(cmd.Context(), b.addr); err != nil {
			return exit.UsageError(cmd, err)
		}
	}
	old, err := findBaseline(b.compare, benchKey{Case: "siege", Rate: b.rate})
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	t.Addrs = b.addr
	admin, err := t.DialAdmin(cmd.Context())
	if err != nil {
		return err
	}
	defer admin.Close() //nolint:errcheck // nothing is under way
	b.admin, b.dial, b.p = dialledAdmin{admin, t}, t.Dial, output.NewProgress(cmd)
	r, err := b.run(cmd.Context(), attacks)
	if err != nil {
		return err
	}
	return printVerified(cmd, r, old)
}

func (b *siegeBenchmark) run(ctx context.Context, attacks []siege.Attack) (_ *siegeResult, err error) {
	defer b.p.Clear()
	log, remove, err := temporaryLog(ctx, b.dial, "siege")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, remove()) }()
	v, err := beginVictims(ctx, log, b.rate)
	if err != nil {
		return nil, err
	}
	r := &siegeResult{Case: "siege", Rate: b.rate, Rounds: b.rounds, Seconds: output.Round(b.duration.Seconds()), Addr: b.addr}
	err = b.attackAll(ctx, attacks, v, log, r)
	ended := v.end(ctx)
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	r.verification = verified(ended)
	return r, nil
}

// settleTime is how long a server may need to forget an attack.
const settleTime = time.Second

// attackAll has each attack take place once in each round.
func (b *siegeBenchmark) attackAll(ctx context.Context, attacks []siege.Attack, v *victims, log *wpd.Log, r *siegeResult) error {
	r.Attacks = make([]siegeAttack, len(attacks))
	rounds := make([]siegeRound, b.rounds)
	for n := range rounds {
		for i, a := range attacks {
			at := fmt.Sprintf("round %d of %d, attack %d of %d", n+1, b.rounds, i+1, len(attacks))
			b.p.Say("%s: calm before it", at)
			calm, before, err := b.beCalm(ctx, v)
			if err != nil {
				return err
			}
			rounds[n].calms = append(rounds[n].calms, calm)
			if r.RSSBefore == 0 {
				r.RSSBefore = before
			}
			b.p.Say("%s: %s", at, a.Name)
			x := &r.Attacks[i]
			if err := b.attack(ctx, a, log, before, x); err != nil {
				return err
			}
			r.RSSGrowth = max(r.RSSGrowth, x.RSSGrowth)
			under, err := v.watched()
			if err != nil {
				return fmt.Errorf("under the attack with %s: %w", a.Name, err)
			}
			rounds[n].under = append(rounds[n].under, under)
		}
	}
	r.finish(rounds)
	return nil
}

// beCalm returns what is seen, and how much memory the server has, without
// an attack.
func (b *siegeBenchmark) beCalm(ctx context.Context, v *victims) (_ watch, rss int64, err error) {
	if err := retry.Sleep(ctx, min(settleTime, b.duration)); err != nil {
		return watch{}, 0, err
	}
	if _, err := v.watched(); err != nil { // whatever came of the last attack
		return watch{}, 0, err
	}
	if rss, _, err = b.rss(ctx, b.duration); err != nil {
		return watch{}, 0, err
	}
	w, err := v.watched()
	return w, rss, err
}

// attack attacks once, and notes it in x. before is the server's memory without it.
func (b *siegeBenchmark) attack(ctx context.Context, a siege.Attack, log *wpd.Log, before int64, x *siegeAttack) (err error) {
	attacker, err := startAttack(ctx, siege.Config{Addr: b.addr, Attack: a.Name, Time: min(b.duration+settleTime, siege.TimeMax), Log: log.ID()})
	if err != nil {
		return err
	}
	defer func() {
		report, endErr := attacker.end()
		x.Report, err = report, errors.Join(err, endErr)
	}()
	_, most, err := b.rss(ctx, b.duration)
	x.Name, x.RSSGrowth = a.Name, max(x.RSSGrowth, most-before)
	return err
}

// rss watches the server's memory for a while: how much it was in the end, and
// at most.
func (b *siegeBenchmark) rss(ctx context.Context, d time.Duration) (last, most int64, err error) {
	for start := time.Now(); ; {
		status, err := b.admin.Status(ctx)
		if err != nil {
			return 0, 0, fmt.Errorf("status of the server: %w", err)
		}
		last = int64(status.GetStats().GetRssBytes())
		most = max(most, last)
		left := d - time.Since(start)
		if left <= 0 {
			return last, most, nil
		}
		if err := retry.Sleep(ctx, min(left, 100*time.Millisecond)); err != nil {
			return 0, 0, err
		}
	}
}
