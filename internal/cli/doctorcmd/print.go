package doctorcmd

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// barColumns is how long the longest bar of a histogram is.
const barColumns = 50

// printDoctor shows a doctor's report to a person.
func printDoctor(w io.Writer, ink output.Ink, r *doctor.Report) error {
	var b strings.Builder
	for _, f := range r.Findings {
		verdict := fmt.Sprintf("%-7s", f.Verdict)
		switch f.Verdict {
		case doctor.Kept:
			verdict = ink.Green(verdict)
		case doctor.Broken:
			verdict = ink.Red(verdict)
		}
		fmt.Fprintf(&b, "%s  %s\n         %s\n", verdict, f.What, ink.Dim(f.Seen))
	}
	b.WriteByte('\n')
	if len(r.Speeds) > 0 {
		if err := printSpeeds(&b, ink, r.Speeds); err != nil {
			return err
		}
		b.WriteByte('\n')
	}
	fields := [][2]string{{"bucket", r.Bucket}, {"verdict", verdictText(ink, r)}, {"clock", clockText(r.Clock)}}
	if r.Signing != nil {
		fields = append(fields, [2]string{"signing", signingText(r.Signing)})
	}
	if r.Left != "" {
		fields = append(fields, [2]string{"left", ink.Red(r.Left)})
	}
	fields = append(fields, [2]string{"took", output.Duration(output.Seconds(r.Seconds))})
	if err := output.Fields(&b, ink, fields); err != nil {
		return err
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func verdictText(ink output.Ink, r *doctor.Report) string {
	broken, unclear := r.Count(doctor.Broken), r.Count(doctor.Unclear)
	switch {
	case broken > 0:
		return ink.Red(fmt.Sprintf("UNSAFE: breaks %s of %d; wpd would lose entries on it", output.Plural(broken, "promise"), len(r.Findings)))
	case unclear > 0:
		return fmt.Sprintf("unclear: %s of %d could not be tested to the end", output.Plural(unclear, "promise"), len(r.Findings))
	}
	return ink.Green(fmt.Sprintf("good: keeps all %d promises", len(r.Findings)))
}

func signingText(s *doctor.Signing) string {
	text := fmt.Sprintf("uploads without TLS are hashed with SHA-256, at up to %s MB/s on this machine", output.Digits(s.MBPerS))
	if !s.Limits {
		return text + "; that does not limit them"
	}
	return text + "; that limits them: use https, or unsigned_payload=true on a trusted network and a store that confirms CRC-32C checksums"
}

// clockText tells how far the store's clock is off: what lies between the bounds
// can't be told from nothing.
func clockText(c *doctor.Clock) string {
	switch {
	case c == nil:
		return "the store does not tell the time"
	case c.Min > 0:
		return output.Duration(c.Min) + " to " + output.Duration(c.Max) + " ahead of this machine's"
	case c.Max < 0:
		return output.Duration(-c.Max) + " to " + output.Duration(-c.Min) + " behind this machine's"
	}
	return "as this machine's, to within " + output.Duration(max(-c.Min, c.Max))
}

// printSpeeds prints a table of all requests, and histograms of those that come
// one at a time, which show the store and not its queue.
func printSpeeds(w io.Writer, ink output.Ink, speeds []doctor.Speed) error {
	var rows [][]string
	for _, s := range speeds {
		rows = append(rows, []string{
			s.Request + " " + output.Size(int64(s.Bytes)), output.Count(s.Concurrency), output.Count(s.Requests), output.Digits(s.MBPerS),
			output.Micros(s.P50), output.Micros(s.P90), output.Micros(s.P99), output.Micros(s.Max),
		})
	}
	err := output.Table(w, ink, []output.Column{
		{Title: "REQUEST", Left: true},
		{Title: "AT ONCE"},
		{Title: "REQUESTS"},
		{Title: "MB/s"},
		{Title: "P50"},
		{Title: "P90"},
		{Title: "P99"},
		{Title: "MAX"},
	}, rows)
	if err != nil {
		return err
	}
	for _, s := range speeds {
		if s.Concurrency == 1 {
			fmt.Fprintf(w, "\n%s\n%s", ink.Bold(s.Request+" "+output.Size(int64(s.Bytes))+", one at a time"), histogramText(s.Histogram))
		}
	}
	return nil
}

// histogramText draws one: a bar for each bucket, after the longest time in it.
func histogramText(buckets []doctor.Bucket) string {
	most := 0
	for _, x := range buckets {
		most = max(most, x.Count)
	}
	var b strings.Builder
	for _, x := range buckets {
		bar := strings.Repeat("█", (x.Count*barColumns+most-1)/max(most, 1))
		fmt.Fprintf(&b, "  up to %6s  %s\n", boundText(x.UpTo), strings.TrimSpace(bar+" "+output.Count(x.Count)))
	}
	return b.String()
}

// boundText is the bound of a bucket: 1, 2 or 5 times a power of ten.
func boundText(d time.Duration) string {
	switch {
	case d >= time.Second:
		return fmt.Sprintf("%d s", d/time.Second)
	case d >= time.Millisecond:
		return fmt.Sprintf("%d ms", d/time.Millisecond)
	}
	return fmt.Sprintf("%d µs", d/time.Microsecond)
}
