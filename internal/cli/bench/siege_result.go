package bench

import (
	"fmt"
	"io"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/siege"
)

// siegeResult is what it found. Times are those that 99 of 100 took at most,
// from when they were due; times and ratios are medians of the rounds.
type siegeResult struct {
	Case         string        `json:"case"`
	Rate         float64       `json:"rate"`
	Rounds       int           `json:"rounds"`
	Seconds      float64       `json:"seconds"`       // of each attack
	AppendP99    float64       `json:"append_p99_us"` // in all calms
	ReadP99      float64       `json:"read_p99_us"`
	RSSBefore    int64         `json:"rss_before_bytes"` // of the server
	RSSGrowth    int64         `json:"rss_growth_bytes"` // the most, under any attack
	AppendRatio  float64       `json:"append_ratio"`     // the worst, of an attack to the calms
	ReadRatio    float64       `json:"read_ratio"`
	AppendChance float64       `json:"append_chance"` // the same of the calm before each attack: what chance makes of nothing
	ReadChance   float64       `json:"read_chance"`
	verification               // every client was served, and all that was acknowledged is there
	Attacks      []siegeAttack `json:"attacks"`

	Addr string `json:"addr"`
}

// siegeAttack is what was found under one attack.
type siegeAttack struct {
	Name         string  `json:"name"`
	AppendP99    float64 `json:"append_p99_us"`
	ReadP99      float64 `json:"read_p99_us"`
	AppendRatio  float64 `json:"append_ratio"` // to the calms of the same round
	ReadRatio    float64 `json:"read_ratio"`
	RSSGrowth    int64   `json:"rss_growth_bytes"`
	siege.Report         // of the last round
}

// siegeRound is what was seen while each attack took place once.
type siegeRound struct {
	calms []watch // before each of them
	under []watch
}

// calm is what was seen in all calms together.
func (x siegeRound) calm() watch {
	all := newWatch()
	for _, w := range x.calms {
		all.add(w)
	}
	return all
}

// finish compares what was seen under each attack with what was in the calms of
// the same round: a disk has moods that take longer than an attack.
func (r *siegeResult) finish(rounds []siegeRound) {
	over := func(of func(x siegeRound, calm watch) float64) float64 {
		var all []float64
		for _, x := range rounds {
			all = append(all, of(x, x.calm()))
		}
		return output.Round(median(all))
	}
	appends := func(w, calm watch) float64 { return w.appendP99() / max(calm.appendP99(), 1) }
	reads := func(w, calm watch) float64 { return w.readP99() / max(calm.readP99(), 1) }
	r.AppendP99 = over(func(_ siegeRound, calm watch) float64 { return calm.appendP99() })
	r.ReadP99 = over(func(_ siegeRound, calm watch) float64 { return calm.readP99() })
	for i := range r.Attacks {
		a := &r.Attacks[i]
		a.AppendP99 = over(func(x siegeRound, _ watch) float64 { return x.under[i].appendP99() })
		a.ReadP99 = over(func(x siegeRound, _ watch) float64 { return x.under[i].readP99() })
		a.AppendRatio = over(func(x siegeRound, calm watch) float64 { return appends(x.under[i], calm) })
		a.ReadRatio = over(func(x siegeRound, calm watch) float64 { return reads(x.under[i], calm) })
		r.AppendRatio, r.ReadRatio = max(r.AppendRatio, a.AppendRatio), max(r.ReadRatio, a.ReadRatio)
		r.AppendChance = max(r.AppendChance, over(func(x siegeRound, calm watch) float64 { return appends(x.calms[i], calm) }))
		r.ReadChance = max(r.ReadChance, over(func(x siegeRound, calm watch) float64 { return reads(x.calms[i], calm) }))
	}
}

func (r *siegeResult) print(w io.Writer, ink output.Ink) error {
	verified := ink.Green("yes") + " every client was served, and what was acknowledged is there"
	if !r.Verified {
		verified = ink.Red("NO") + " " + r.VerifyProblem
	}
	rows := [][]string{{
		"(calm)", output.Micros(r.AppendP99), "≤ " + output.Digits(r.AppendChance), output.Micros(r.ReadP99), "≤ " + output.Digits(r.ReadChance), output.Size(r.RSSBefore),
		"× by chance, of the calm before each attack",
	}}
	for _, a := range r.Attacks {
		rows = append(rows, []string{
			a.Name, output.Micros(a.AppendP99), output.Digits(a.AppendRatio), output.Micros(a.ReadP99), output.Digits(a.ReadRatio), "+" + output.Size(a.RSSGrowth),
			fmt.Sprintf("%s, %s, %s sent", output.Plural(int(a.Connections), "connection"), output.Plural(int(a.Streams), "stream"), output.Size(a.Bytes)),
		})
	}
	if _, err := fmt.Fprintf(w, "%s  %s appends and reads a second, each attack for %s; medians of %s\n",
		ink.Bold(r.Case), output.Digits(r.Rate), output.Duration(output.Seconds(r.Seconds)), output.Plural(r.Rounds, "round")); err != nil {
		return err
	}
	err := output.Table(w, ink, []output.Column{
		{Title: "attack", Left: true}, {Title: "append p99"}, {Title: "×"}, {Title: "read p99"}, {Title: "×"}, {Title: "memory"}, {Title: "", Left: true},
	}, rows)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "verified  %s\n", verified)
	return err
}
