package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
)

func subscriptionOf(w *clitest.World, args ...string) jsonlines.Subscription {
	return clitest.ObjectOf[jsonlines.Subscription](w, append([]string{"subscription", "show"}, args...)...)
}

// failBadEntries works off subscription s, and puts off the entries "bad" for an hour.
func failBadEntries(w *clitest.World, source wpd.Source) {
	err := w.Client().Subscription("s", source).Work(w.T.Context(), wpd.WorkOptions{UntilIdle: true}, func(_ context.Context, job wpd.Job) error {
		if string(job.Data) == "bad" {
			return wpd.RetryAfter(time.Hour, errors.New("no \x1b[2Jway\nat all"))
		}
		return nil
	})
	require.NoError(w.T, err)
}

func TestSubscriptionShowAndSkip(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		for _, log := range []string{"job/1", "job/2", "job/3"} {
			appendTo(w, log, "good\nbad\nlater\n")
		}
		failBadEntries(w, wpd.OfPrefix("job/"))
		time.Sleep(time.Minute)

		shown := w.OK("subscription", "show", "--prefix", "job/", "s")
		require.Regexp(t, `(?s)backlog +6.*oldest +1m\ds old.*stuck +3\n`, shown)
		require.Regexp(t, `job/2 +2 +1m\ds +1 +in 5\dm\d+s +"no \\x1b\[2Jway\\nat all"\n`, shown)
		require.NotContains(t, shown, "\x1b")
		require.Regexp(t, `job/\* +s +log +6\+? +1m\ds +0 +3 +-`, w.OK("subscription", "list"))
		require.Len(t, subscriptionOf(w, "--prefix", "job/", "s").StuckEntries, 3)
		require.Contains(t, w.Fails(exit.Unexpected, "read", "--prefix", "job/", "--subscription", "s"), "has 3 entries stuck")

		_, command, found := strings.Cut(shown, "to skip the first  wpd ")
		require.True(t, found, shown)
		require.Contains(t, w.Said(strings.Fields(command)...), "skipped 1 entry")
		w.Fails(exit.NotFound, strings.Fields(command)...)
		require.Contains(t, w.Fails(exit.Usage, "subscription", "skip", "--prefix", "job/", "s", "--all"), "gives up 2 entries")
		require.JSONEq(t, `{"skipped":2}`, w.OK("subscription", "skip", "--prefix", "job/", "s", "--all", "--yes", "-o", "json"))
		require.Equal(t, "laterlaterlater", w.OK("read", "--prefix", "job/", "--subscription", "s", "--format", "raw"))
		require.EqualValues(t, 3, subscriptionOf(w, "--prefix", "job/", "s").Skipped)

		failBadEntries(w, wpd.OfLog("job/1"))
		w.OK("subscription", "skip", "job/1", "s", "2")
		require.Zero(t, subscriptionOf(w, "job/1", "s").Backlog)
	})
}

func TestSubscriptionResetListAndDelete(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		appendTo(w, "orders", "a\nbad\n")
		time.Sleep(time.Hour)
		appendTo(w, "orders", "c\n")
		w.OK("log", "create", "orders-dead")
		reset := func(args ...string) []string {
			return append([]string{"subscription", "reset", "orders", "s"}, args...)
		}
		work := func() string { return w.OK("read", "orders", "--subscription", "s") }

		require.Contains(t, w.Fails(exit.NotFound, reset()...), "with a position")
		w.Fails(exit.NotFound, reset("--order", "log")...)
		require.Equal(t, "[]\n", w.OK("subscription", "list", "-o", "json"))

		failBadEntries(w, wpd.OfLog("orders"))
		require.Contains(t, w.Said(reset()...), "tries its failed entries again")
		require.Equal(t, "bad\n", work())

		halfAnHourAgo := time.Now().Add(-30 * time.Minute).Format(time.RFC3339)
		for position, want := range map[string]string{"earliest": "a\nbad\nc\n", "2": "bad\nc\n", "tail": "", halfAnHourAgo: "c\n"} {
			w.OK(reset(position)...)
			require.ElementsMatch(t, strings.Fields(want), strings.Fields(work()), position)
		}
		require.Contains(t, w.Fails(exit.NotFound, reset("9")...), "between the positions earliest and tail")

		w.Fails(exit.Usage, reset("--order", "none")...)
		require.Equal(t, "none", clitest.ObjectOf[jsonlines.Subscription](w, reset("tail", "--order", "none")...).Order)
		require.Contains(t, w.Said(reset("--max-attempts", "3", "--dead-letters", "orders-dead")...), "at most 3, then to log orders-dead")
		require.Contains(t, w.Said(reset("--no-dead-letters")...), "attempts: no limit")

		w.OK("subscription", "reset", "--prefix", "orders", "wide", "tail")
		w.OK("subscription", "reset", "orders-dead", "audit", "earliest")
		for args, want := range map[string]int{"": 3, "orders": 1, "--prefix orders": 3, "--prefix orders-": 1, "--prefix x": 0} {
			require.Len(t, clitest.ObjectOf[[]jsonlines.Subscription](w, strings.Fields("subscription list "+args)...), want, args)
		}

		require.Equal(t, "deleted subscription \"s\" of log \"orders\"\n", w.Said("subscription", "delete", "orders", "s"))
		require.Contains(t, w.Fails(exit.NotFound, "subscription", "show", "orders", "s"), "wpd subscription list")
	})
}

func TestSubscriptionUsage(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "a")
		for args, want := range map[string]string{
			"subscription show a":                                       "want show LOG NAME",
			"subscription show --prefix p a s":                          "want show LOG NAME",
			"subscription show --prefix= s":                             "--prefix is empty",
			"read --prefix= --subscription s":                           "--prefix is empty",
			"subscription list a --prefix p":                            "exclude each other",
			"subscription reset a s soon":                               `the position is "soon"`,
			"subscription reset --prefix p s 5":                         "works only for one log",
			"subscription reset a s --max-attempts 3":                   "go together",
			"subscription reset a s --order random":                     "want log, key or none",
			"subscription reset a .s tail":                              "name",
			"subscription skip a s":                                     "or --all",
			"subscription skip a s 0":                                   "a decimal number from 1",
			"subscription skip a s 1 --all":                             "neither",
			"subscription skip a s 1 --log a":                           "--log needs --prefix",
			"subscription skip --prefix p s 1":                          "--log is missing",
			"read a --concurrency 2":                                    "--concurrency needs --subscription",
			"read a --subscription=":                                    "--subscription is empty",
			"read a --subscription s --cursor c":                        "--cursor does not work with --subscription",
			"read a --subscription s --limit 1":                         "--limit does not work with --subscription",
			"read a --subscription s --where true":                      "--where does not work with --subscription",
			"read a --subscription s --backward":                        "--backward does not work with --subscription",
			"read a --subscription s --concurrency 2":                   "--concurrency needs --exec",
			"read a --subscription s --concurrency 0":                   "want a number from 1",
			"read a --subscription s --lease 1ms":                       "--lease is 1ms",
			"read a --subscription s --dead-letters d":                  "go together",
			"read a --subscription s --exec=":                           "--exec is empty",
			"read --prefix p --subscription s --from 5":                 "works only for one log",
			"read a --subscription s --max-attempts 0 --dead-letters d": "go together",
		} {
			require.Contains(t, w.Fails(exit.Usage, strings.Fields(args)...), want, args)
		}
		require.Contains(t, w.Offline().Fails(exit.Usage, "read", "a", "--subscription", "s"), "needs a server")
		require.Equal(t, "[]\n", w.OK("subscription", "list", "-o", "json"))
	})
}

func TestTrimAndDeleteNameSubscriptionsThatAreBehind(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		appendTo(w, "a", "good\nbad\ngood\ngood\n")
		failBadEntries(w, wpd.OfLog("a"))
		w.OK("subscription", "reset", "a", "late", "4")
		w.OK("subscription", "reset", "a", "done", "tail")

		require.NotContains(t, w.OK("log", "trim", "a", "--before", "2", "--dry-run"), "Subscription")
		trim := w.OK("log", "trim", "a", "--before", "3", "--dry-run")
		require.Contains(t, trim, `Subscription "s" has not done up to 1 entry that would go`)
		require.NotContains(t, trim, `"late"`)
		require.Contains(t, w.OK("log", "delete", "a", "--dry-run", "-o", "json"), `"unread":[{"kind":"subscription","name":"late","entries":1,`)
		w.OK("subscription", "reset", "--prefix", "a", "all", "earliest")
		require.Contains(t, w.OK("log", "delete", "a", "--dry-run"), `Subscription "all" of a prefix is behind`)
		require.NotContains(t, w.Said("log", "delete", "a", "--yes"), `"done"`)
	})
}
