package export

import (
	"context"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The tally of a file is stored before the file, in the names of objects, so that a listing
// yields the totals without a read for each file:
//
//	_wpd/counts/FIRST-LAST_p5_i2-7_m0-3_n-1
//
// p is the set of columns whose field some entry has, as a bitmap in hexadecimal. i2-7 says that 7
// values of column 2 are inexact, m0-3 that 3 of column 0 are mismatched, and n-1 that one entry
// is not a JSON object. A long tally takes several objects. Files of older versions have none.
const (
	talliesPrefix = "_wpd/counts/"
	// tallyKeyBytes leaves room below the 255 bytes that file systems allow for a name.
	tallyKeyBytes = 180

	notJSONItem = "n"
)

func misfitItem(column int) string  { return "m" + strconv.Itoa(column) }
func inexactItem(column int) string { return "i" + strconv.Itoa(column) }

// tally says what became of the typed values of some files.
type tally struct {
	files   int
	present big.Int           // bit i: an entry has the field of column i
	counts  map[string]uint64 // by item
}

func newTally(files int) *tally { return &tally{files: files, counts: map[string]uint64{}} }

func (t *tally) add(o *tally) {
	t.files += o.files
	t.present.Or(&t.present, &o.present)
	for item, n := range o.counts {
		t.counts[item] += n
	}
}

// byColumn returns the counts of one kind by column name, or nil if there are none.
func (t *tally) byColumn(columns []Column, item func(int) string) (counts map[string]uint64) {
	for i, c := range columns {
		if n := t.counts[item(i)]; n > 0 {
			if counts == nil {
				counts = map[string]uint64{}
			}
			counts[c.Name] = n
		}
	}
	return counts
}

func (t *tally) values(columns []Column) Values {
	return Values{t.counts[notJSONItem], t.byColumn(columns, misfitItem), t.byColumn(columns, inexactItem)}
}

// keys returns the names that store the tally of the file with these LSNs.
func (t *tally) keys(r Range) []string {
	base := fmt.Sprintf("%s%020d-%020d", talliesPrefix, r.From, r.To-1)
	keys := []string{base + "_p" + t.present.Text(16)}
	for _, item := range slices.Sorted(maps.Keys(t.counts)) {
		text := fmt.Sprintf("_%s-%d", item, t.counts[item])
		if len(keys[len(keys)-1])+len(text) > tallyKeyBytes {
			keys = append(keys, base)
		}
		keys[len(keys)-1] += text
	}
	return keys
}

var tallyKey = regexp.MustCompile(`^(\d{20})-(\d{20})(?:_p([0-9a-f]+))?((?:_[a-z]\d*-\d{1,18})*)$`)

// merge takes in a match of tallyKey. A file that was written twice may have two tallies, which
// describe the same entries and so must not be added.
func (t *tally) merge(match []string) {
	if present, ok := new(big.Int).SetString(match[3], 16); ok {
		t.present.Or(&t.present, present)
	}
	for _, text := range strings.Split(match[4], "_")[1:] {
		item, count, _ := strings.Cut(text, "-")
		n, _ := strconv.ParseUint(count, 10, 64) // tallyKey admits only numbers that fit
		t.counts[item] = max(t.counts[item], n)
	}
}

// sumTallies adds up the tallies of the given files. The keys of one file are listed in a row.
func (d *destination) sumTallies(ctx context.Context, files map[Range]bool) (*tally, error) {
	sum, one := newTally(0), newTally(0)
	var current Range
	for key, err := range d.store.List(ctx, d.ownKey(talliesPrefix), "") {
		if err != nil {
			return nil, err
		}
		match := tallyKey.FindStringSubmatch(strings.TrimPrefix(key, d.ownKey(talliesPrefix)))
		if match == nil {
			continue // a file without a readable tally is reported as uncounted
		}
		if r, ok := parseRange(match[1], match[2], 0); ok && files[r] {
			if r != current {
				sum.add(one)
				current, one = r, newTally(1)
			}
			one.merge(match)
		}
	}
	sum.add(one)
	return sum, nil
}

// warnOfValues tells, once in a run, of each column that lacks values or has changed them.
func (w *warner) warnOfValues(t *tally, files int, l *layout, columns []Column) {
	if t == nil || t.files == 0 {
		return
	}
	warn := func(subject, format string, args ...any) { w.once(subject, fmt.Errorf(format, args...)) }
	where := "the export"
	if t.files < files {
		where = "the files that have counts"
	}
	if n := t.counts[notJSONItem]; n > 0 {
		warn(notJSONItem, "entries that are not JSON objects are null in all typed columns: %d in %s", n, where)
	}
	for i, c := range columns {
		if t.present.Bit(i) == 0 {
			warn("p"+c.Name, "column %s is always null: no entry in %s has the field %q; to correct its spelling, export to a new destination", c.Name, where, c.Field)
		}
		if n := t.counts[misfitItem(i)]; n > 0 {
			warn(misfitItem(i), "column %s is null for values that do not fit the type %s: %d in %s; the column %s has them", c.Name, c.Type, n, where, l.dataName)
		}
		if n := t.counts[inexactItem(i)]; n > 0 {
			warn(inexactItem(i), "column %s has inexact values, the nearest of the type %s: %d in %s; the column %s has the exact ones", c.Name, c.Type, n, where, l.dataName)
		}
	}
}
