package export

import (
	"bytes"
	"encoding/json/jsontext"
	"strconv"
)

// fit says how well a column's type holds a value.
type fit int

const (
	misfit  fit = iota // the column is null
	inexact            // the column has the nearest value of its type
	exact
)

func fitIf(ok bool, otherwise fit) fit {
	if ok {
		return exact
	}
	return otherwise
}

// isInteger reports whether a JSON number has neither a fraction nor an exponent.
func isInteger(v jsontext.Value) bool { return !bytes.ContainsAny(v, ".eE") }

// toFloat converts a JSON number. An integer is often an id, so it is never rounded. Any other
// number is exact if the float64 gives its digits back: 0.1 is, although no float64 equals it.
func toFloat(v jsontext.Value) (float64, fit) {
	const digitsKept = 15 // by every float64 that needs no exponent
	n, err := strconv.ParseFloat(string(v), 64)
	switch {
	case err != nil:
		return 0, misfit
	case len(v) <= digitsKept && !bytes.ContainsAny(v, "eE"):
		return n, exact
	case isInteger(v):
		return n, fitIf(strconv.FormatFloat(n, 'f', 0, 64) == string(v), misfit)
	}
	var given, printed [32]byte
	digits := significant(append(given[:0], v...))
	printsAs := func(precision int) bool {
		return bytes.Equal(digits, significant(strconv.AppendFloat(printed[:0], n, 'e', precision, 64)))
	}
	// Producers print either the shortest form or a fixed number of digits, such as 17.
	return n, fitIf(printsAs(-1) || printsAs(len(digits)-1), inexact)
}

// significant returns a number's digits without the zeros at both ends. It overwrites its argument.
func significant(number []byte) []byte {
	digits := number[:0]
	for _, c := range number {
		if c == 'e' || c == 'E' {
			break
		}
		if '0' <= c && c <= '9' {
			digits = append(digits, c)
		}
	}
	return bytes.Trim(digits, "0")
}

// wholeMicros reports whether a valid RFC 3339 time has no part below a microsecond.
func wholeMicros(text []byte) bool {
	at := bytes.IndexAny(text, ".,")
	if at < 0 {
		return true
	}
	fraction := text[at+1:]
	fraction = fraction[:len(fraction)-len(bytes.TrimLeft(fraction, "0123456789"))]
	return len(bytes.TrimRight(fraction, "0")) <= 6
}
