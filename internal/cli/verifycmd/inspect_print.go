package verifycmd

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// inspectPrinter prints an inspection for people. The first error sticks.
type inspectPrinter struct {
	w   io.Writer
	ink output.Ink
	err error
}

func (p *inspectPrinter) line(format string, args ...any) {
	if p.err == nil {
		_, p.err = fmt.Fprintf(p.w, format+"\n", args...)
	}
}

// field prints a name and what it is.
func (p *inspectPrinter) field(name, format string, args ...any) {
	p.line("%s  %s", p.ink.Dim(fmt.Sprintf("%-10s", name)), fmt.Sprintf(format, args...))
}

// table prints a titled table; columns that start with "<" stand left.
func (p *inspectPrinter) table(title string, columns []string, rows [][]string) {
	if len(rows) == 0 || p.err != nil {
		return
	}
	p.line("\n%s", p.ink.Bold(title))
	var cols []output.Column
	for _, c := range columns {
		name, left := strings.CutPrefix(c, "<")
		cols = append(cols, output.Column{Title: name, Left: left})
	}
	if p.err == nil {
		p.err = output.Table(p.w, p.ink, cols, rows)
	}
}

func (p *inspectPrinter) print(in *inspection) {
	p.field("object", "%s", p.ink.Bold(in.Object))
	if in.Size < 1000 {
		p.field("size", "%d bytes", in.Size)
	} else {
		p.field("size", "%s bytes (%s)", output.Count(in.Size), output.Size(in.Size))
	}
	if in.err == nil {
		p.field("state", "%s", p.ink.Green("whole"))
	} else {
		p.field("state", "%s", p.ink.Red("damaged: ")+why(in.err))
	}
	if id := in.checkpoint; id != nil {
		p.field("kind", "checkpoint of incarnation %d at raft index %d", id.Incarnation, id.Index)
	}
	for _, key := range slices.Sorted(maps.Keys(in.own)) {
		if parts, ok := in.own[key].([]any); ok && in.checkpoint != nil {
			p.field(key, "%d", len(parts))
			continue
		}
		if n, ok := in.own[key].(float64); ok {
			p.field(key, "%s", strconv.FormatFloat(n, 'f', -1, 64))
			continue
		}
		p.field(key, "%v", in.own[key])
	}
	if in.metadata != nil {
		p.metadata(in.metadata)
	}
	if in.record != nil {
		p.record(in.record)
	}
	if h := in.x.Head; h != nil {
		p.head(h)
	} else if f := in.x.Footer; f != nil {
		p.field("kind", "%s, by its footer; the header can't be decoded", what(f.Kind, f.Epoch, f.N))
	}
	p.checks(in.x.Checks)
	if d := in.x.Directory; d != nil {
		p.directory(d)
	}
	if in.root != nil {
		p.root(in.root)
	}
	if in.isPart {
		p.field("kind", "index part")
		p.blocks(in.blocks)
	}
	for _, s := range in.batches {
		p.batches(s)
	}
}

// why is an error without the object's name, which stands above it.
func why(err error) string {
	if e, ok := errors.AsType[*fragment.CorruptError](err); ok {
		return fmt.Sprintf("at byte %d: %s", e.Offset, e.Reason)
	}
	return err.Error()
}

// what names an object.
func what(k fragment.Kind, e fragment.Epoch, n uint64) string {
	switch k {
	case fragment.KindOpening:
		return fmt.Sprintf("opening of chain %d", uint64(e))
	case fragment.KindIndex, fragment.KindRoot:
		return fmt.Sprintf("%s of chain %d, up to object %d", k, uint64(e), n)
	}
	return fmt.Sprintf("%s %d of chain %d", k, n, uint64(e))
}

func (p *inspectPrinter) head(h *fragment.Head) {
	p.field("kind", "%s", what(h.Kind, h.Epoch, h.N))
	if h.Kind == fragment.KindIndex || h.Kind == fragment.KindRoot {
		p.field("cluster", "%s", h.Cluster)
		return // the other fields do not say which node wrote an index, or when
	}
	p.field("cluster", "%s, incarnation %d, raft index %d", h.Cluster, h.Incarnation, h.Applied)
	switch h.Kind {
	case fragment.KindPack: // it has neither nonce nor time
	case fragment.KindFragment:
		p.field("nonce", "%s", h.Nonce)
		p.field("frozen", "%s, when objects up to %d were durable", timestamp(h.Time), h.Durable)
	default:
		p.field("nonce", "%s", h.Nonce)
		p.field("frozen", "%s", timestamp(h.Time))
	}
	offset, _ := h.Directory()
	p.field("layout", "header %d, slices up to byte %s, directory and footer up to %s", fragment.HeadLen, output.Count(offset), output.Count(h.Len()))
}

func timestamp(t fragment.Micros) string {
	if t == 0 {
		return "-"
	}
	return time.UnixMicro(int64(t)).UTC().Format("2006-01-02T15:04:05.000000Z")
}

func (p *inspectPrinter) checks(checks []fragment.Check) {
	var rows [][]string
	for _, c := range checks {
		rows = append(rows, []string{c.What, output.Count(c.Offset), fmt.Sprintf("%08x", c.Have), p.verdict(c)})
	}
	p.table("Checksums", []string{"<of", "at byte", "stored", "<"}, rows)
}

func (p *inspectPrinter) verdict(c fragment.Check) string {
	if c.OK() {
		return "ok"
	}
	return p.ink.Red(fmt.Sprintf("BAD: the bytes have %08x", c.Want))
}

func num[N ~uint64 | ~uint32](n N) string { return strconv.FormatUint(uint64(n), 10) }

func (p *inspectPrinter) directory(d *fragment.Directory) {
	if o := d.Opening; o != nil {
		p.table("Opening", []string{"<node", "boot", "window", "type"}, [][]string{{o.Node, num(o.Boot), num(o.Window), num(o.Type)}})
	}
	if d.Level > 0 {
		p.table("Cluster", []string{"feature level"}, [][]string{{num(d.Level)}})
	}
	if d.Journals > 0 {
		p.table("Journals", []string{"copies"}, [][]string{{num(uint64(d.Journals))}})
	}
	var buckets [][]string
	for _, b := range d.JournalBuckets {
		buckets = append(buckets, []string{b.ID, b.URL})
	}
	p.table("Journal buckets", []string{"<id", "<url"}, buckets)
	if s := d.Seal; s != nil {
		p.table("Sealer", []string{"<node", "boot"}, [][]string{{s.Node, num(s.Boot)}})
	}
	if r := d.Recovered; r != nil {
		p.table("Recovered from journals", []string{"<node", "boot", "final"}, [][]string{{r.Node, num(r.Boot), strconv.FormatBool(r.Final)}})
	}
	var rows [][]string
	for _, s := range d.Slices {
		rows = append(rows, []string{num(s.Log), num(s.Attachment), num(s.First), num(s.End()), num(s.Count), num(s.Offset), num(s.Length),
			num(uint32(len(s.Points))), timestamp(s.TimeMin), after(s.TimeMin, s.TimeMax)})
	}
	p.table("Slices", []string{"log", "attachment", "from", "to", "entries", "at byte", "bytes", "points", "<first appended", "last"}, rows)
	rows = nil
	for _, a := range d.Attached {
		rows = append(rows, []string{num(a.Log), a.Name, num(a.Attachment), num(a.First), num(a.Trim), generation(a.Generation, a.Term64), num(a.EntryBytesMax)})
	}
	p.table("Attached logs", []string{"log", "<name", "attachment", "first", "first left", "generation", "entry limit"}, rows)
	rows = nil
	for _, e := range d.PrevEnds {
		rows = append(rows, []string{num(e.Log), num(e.Attachment), num(e.LSN)})
	}
	p.table("Ends of the object before", []string{"log", "attachment", "end"}, rows)
	p.states("", d.States)
	if d.Index != nil {
		p.index(d.Index)
	}
}

// generation adds a term that the generation cannot hold.
func generation(g fragment.Generation, term64 uint64) string {
	if term64 == 0 {
		return num(g)
	}
	return fmt.Sprintf("%d (term %d)", g, term64)
}

func after(from, to fragment.Micros) string {
	if to == from {
		return "same"
	}
	return "+" + output.Duration(time.Duration(to-from)*time.Microsecond)
}

func (p *inspectPrinter) states(of string, states []fragment.LogState) {
	var logs, producers, deleted [][]string
	for _, s := range states {
		for _, id := range s.Deleted {
			deleted = append(deleted, []string{num(s.Log), dash(id)})
		}
		logs = append(logs, []string{num(s.Log), num(s.Attachment), num(s.End), timestamp(s.Time), dash(s.Dropped), num(uint32(len(s.Producers)))})
		for _, x := range s.Producers {
			remembered := "-"
			if n := len(x.Batches); n > 0 {
				remembered = fmt.Sprintf("%d, sequences [%d, %d)", n, x.Batches[0].First, x.Batches[n-1].End())
			}
			producers = append(producers, []string{num(s.Log), dash(x.ID), x.Name, num(x.Epoch), num(x.Last), num(x.Lowest), timestamp(x.Time), remembered})
		}
	}
	p.table("States"+of, []string{"log", "attachment", "end", "<last appended", "<producers forgotten up to", "producers"}, logs)
	p.table("Producers"+of, []string{"log", "<id", "<name", "epoch", "last", "waits for", "<last used", "<batches remembered"}, producers)
	p.table("Deleted producers"+of, []string{"log", "<id"}, deleted)
}

// dash is a producer id, in its two halves.
func dash(id fragment.ProducerID) string {
	if id == 0 {
		return "-"
	}
	return fmt.Sprintf("%d/%d", uint64(id)>>32, uint64(id)&(1<<32-1))
}

// objectName is the number of a fragment, or the job and number of a pack.
func objectName(id fragment.ObjectID) string {
	if id.Job.IsZero() {
		return num(id.N)
	}
	return fmt.Sprintf("pack %d-%d-%d", id.Job.Incarnation, id.Job.Index, id.N)
}

func (p *inspectPrinter) index(x *fragment.Index) {
	var rows [][]string
	for _, o := range x.Objects {
		rows = append(rows, []string{objectName(o.ID), num(o.Bytes)})
	}
	p.table("Objects that this compacted index keeps", []string{"<object", "bytes of slices"}, rows)
	rows = nil
	for _, l := range x.Logs {
		for _, r := range l.Rows {
			lost := ""
			if r.Lost {
				lost = p.ink.Red("lost")
			}
			rows = append(rows, []string{num(l.Log), num(l.Attachment), objectName(r.Object()), num(r.First), num(r.End()), num(r.Offset), num(r.Length),
				timestamp(r.TimeMin), after(r.TimeMin, r.TimeMax), lost})
		}
	}
	of := fmt.Sprintf(" of objects [%d, %d)", x.From, x.To)
	p.table("Slices"+of, []string{"log", "attachment", "object", "from", "to", "at byte", "bytes", "<first appended", "last", "<"}, rows)
	if len(rows) == 0 {
		p.line("\n%s\nnone", p.ink.Bold("Slices"+of))
	}
	p.states(fmt.Sprintf(" at object %d", x.To), x.States)
}

func (p *inspectPrinter) batches(s inspectedSlice) {
	title := fmt.Sprintf("Batches of log %d", s.log)
	if s.log == 0 {
		title = "Batches, of which log is not known"
	}
	var rows [][]string
	for _, x := range s.batches {
		rows = append(rows, p.batch(x))
	}
	p.table(title, []string{"at byte", "bytes", "from", "to", "<appended", "<producer", "epoch", "sequences", "<codec", "<payload", "<stamp", "<"}, rows)
	if !s.entries {
		return
	}
	rows = nil
	for _, x := range s.batches {
		if x.Batch.Len() == 0 {
			continue
		}
		b, err := s.readable(x)
		if err != nil {
			rows = append(rows, []string{fmt.Sprintf("[%d, %d)", x.Batch.From(), x.Batch.To()), "", "", "(" + err.Error() + ")"})
			continue
		}
		for lsn, e := range entriesOf(b) {
			var headers []string
			for _, h := range e.Headers {
				headers = append(headers, h.Key+"="+preview(h.Value, 24))
			}
			rows = append(rows, []string{num(lsn), output.Count(len(e.Data)), strings.Join(headers, " "), preview(e.Data, 72)})
		}
	}
	p.table("Entries"+strings.TrimPrefix(title, "Batches"), []string{"lsn", "bytes", "<headers", "<data"}, rows)
}

func (p *inspectPrinter) batch(x fragment.ExaminedBatch) []string {
	row := []string{output.Count(x.Offset), output.Count(x.Length), "", "", "", "", "", "", "", "", "", ""}
	if b := x.Batch; b.Len() > 0 {
		copy(row[2:], []string{num(b.From()), num(b.To()), timestamp(b.Time()), dash(b.Producer()), num(b.ProducerEpoch()),
			fmt.Sprintf("[%d, %d)", b.FirstSeq(), b.LastSeq()+1), b.Codec().String()})
		if b.Sparse() {
			row[7] = fmt.Sprintf("sparse: %d", b.Count())
		}
		if b.Encrypted() {
			row[11] = "key " + b.KeyID().String()
		}
	}
	for i, c := range x.Checks {
		row[9+i] = "ok"
		if !c.OK() {
			row[9+i] = "BAD"
		}
	}
	if x.Err != nil {
		row[11] = p.ink.Red(why(x.Err))
	}
	return row
}

// entriesOf walks the entries of a batch as far as they can be decoded.
func entriesOf(b fragment.Batch) iter.Seq2[fragment.LSN, fragment.Entry] {
	return func(yield func(fragment.LSN, fragment.Entry) bool) {
		entries, err := b.Entries()
		if err != nil {
			return
		}
		for {
			e, ok := entries.Next()
			if !ok || !yield(entries.LSN(), e) {
				return
			}
		}
	}
}

// preview is the beginning of some bytes, quoted.
func preview(b []byte, most int) string {
	if len(b) <= most {
		return strconv.Quote(string(b))
	}
	return strconv.Quote(string(b[:most])) + "…"
}
