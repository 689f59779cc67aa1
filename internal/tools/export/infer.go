package export

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/wpd-io/wpd"
)

const (
	// Inference reads this much at each end of the log.
	sampleEntries = 5000
	sampleBytes   = 32 << 20
	// sampleFieldsMax bounds memory where entries use ids as keys.
	sampleFieldsMax = 10_000
)

// votes counts the values of a field by the narrowest type that holds them exactly.
type votes map[Type]int

// These count the numbers that a float would change. No column has such a type.
const (
	largeInt    Type = "large int"    // an int holds it
	largeNumber Type = "large number" // only its text holds it
)

func (n votes) add(v jsontext.Value) {
	switch kind := v.Kind(); {
	case isNull(v):
	case kind == '0':
		_, asFloat := toFloat(v)
		switch _, err := strconv.ParseInt(string(v), 10, 64); {
		case err == nil && asFloat == exact:
			n[Int]++
		case err == nil:
			n[largeInt]++
		case asFloat == exact && !isInteger(v): // the neighbors of such an integer would not fit
			n[Float]++
		default:
			n[largeNumber]++
		}
	case kind == '"':
		if _, how := convert(v, Time); how == exact {
			n[Time]++
		} else {
			n[String]++
		}
	case kind == 't' || kind == 'f':
		n[Bool]++
	default:
		n[JSON]++
	}
}

func (n votes) total() (sum int) {
	for _, count := range n {
		sum += count
	}
	return sum
}

// winner returns the most common kind of value, as the narrowest type that holds all of that kind.
func (n votes) winner() Type {
	numbers, texts := n[Int]+n[largeInt]+n[Float]+n[largeNumber], n[String]+n[Time]
	switch max(numbers, texts, n[Bool], n[JSON]) {
	case n[JSON]: // also if there was no value
		return JSON
	case texts:
		if n[String] == 0 {
			return Time
		}
		return String
	case numbers:
		switch numbers {
		case n[Int] + n[largeInt]:
			return Int
		case n[Int] + n[Float]:
			return Float
		}
		return JSON
	}
	return Bool
}

// inferColumns chooses a column for each top-level field in a sample, in the order of first
// appearance. If there are too many, the most common ones win.
func inferColumns(ctx context.Context, logs []span, reserved []string) ([]Column, error) {
	var order []string
	seen := map[string]votes{}
	err := sample(ctx, logs, func(data []byte) {
		if !eachMember(data, func([]byte, jsontext.Value) {}) {
			return
		}
		eachMember(data, func(key []byte, value jsontext.Value) {
			field := string(key)
			if seen[field] == nil && len(order) < sampleFieldsMax && field != "" && len(field) <= nameBytesMax {
				order, seen[field] = append(order, field), votes{}
			}
			if n := seen[field]; n != nil {
				n.add(value)
			}
		})
	})
	if err != nil {
		return nil, err
	}
	if len(order) == 0 {
		return nil, fmt.Errorf("%w: no columns to infer: none of the oldest and newest entries is a JSON object with fields; "+
			"name the columns and their types, or export without them", wpd.ErrInvalid)
	}
	common := slices.SortedStableFunc(slices.Values(order), func(a, b string) int { return cmp.Compare(seen[b].total(), seen[a].total()) })
	common = common[:min(len(common), columnsMax)]
	var columns []Column
	taken := newNames(reserved)
	for _, field := range order {
		if slices.Contains(common, field) {
			columns = append(columns, Column{Name: taken.derive(field, reserved), Field: field, Type: seen[field].winner()})
		}
	}
	return columns, nil
}

// inferTypes gives a type to each column that lacks one.
func inferTypes(ctx context.Context, logs []span, columns []Column) ([]Column, error) {
	f, seen := newFields(columns), make([]votes, len(columns))
	for i := range seen {
		seen[i] = votes{}
	}
	err := sample(ctx, logs, func(data []byte) {
		f.extract(data)
		for i, v := range f.values {
			seen[i].add(v)
		}
	})
	if err != nil {
		return nil, err
	}
	columns = slices.Clone(columns)
	for i, c := range columns {
		if c.Type == "" && seen[i].total() == 0 {
			return nil, fmt.Errorf("%w: no type to infer: none of the oldest and newest entries has a value in the field %q; "+
				"check its spelling, or give its type, as in %q", wpd.ErrInvalid, c.Field, c.Field+":string")
		}
		columns[i].Type = cmp.Or(c.Type, seen[i].winner())
	}
	return columns, nil
}

// span is a range of a log.
type span struct {
	log Source
	Range
	filtered bool // log yields only the matches of a filter
}

// sample visits the oldest and the newest entries of spans that are not empty. They share the limits.
func sample(ctx context.Context, logs []span, visit func(data []byte)) error {
	for _, s := range logs {
		if err := s.sample(ctx, max(sampleEntries/len(logs), 1), sampleBytes/len(logs), visit); err != nil {
			return err
		}
	}
	return nil
}

func (s span) sample(ctx context.Context, most, mostBytes int, visit func(data []byte)) error {
	// The oldest are counted, because compaction by key may have left few in the first LSNs.
	newest := max(s.To, s.From+wpd.LSN(most)) - wpd.LSN(most)
	parts := []Range{{s.From, newest}, {newest, s.To}}
	if s.filtered { // there may be none at either end
		parts = []Range{s.Range}
		most *= 2
	}
	for _, part := range parts {
		if part.empty() {
			continue
		}
		count, bytes := 0, 0
		for e, err := range s.log.Read(ctx, part) {
			if _, lost := errors.AsType[*wpd.DataLossError](err); lost {
				continue // the export reports it
			}
			if err != nil {
				return err
			}
			visit(e.Data)
			count++
			bytes += len(e.Data)
			if count == most || bytes >= mostBytes {
				break
			}
		}
	}
	return nil
}
