package cmdline

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// decimal is a number in base ten. A comma must separate thousands, so that 1,5 is not read as 15.
var decimal = regexp.MustCompile(`^[+-]?((\d+(_\d+)*|[1-9]\d{0,2}(,\d{3})+)(\.\d*)?|\.\d+)([eE][+-]?\d{1,2})?$`)

// dottedThousands is one thousand in some countries, and one in others.
var dottedThousands = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}\.000$`)

var errNumber = errors.New("want a decimal number")

// plainNumber returns a decimal number without its separators.
func plainNumber(s string) (string, error) {
	if s = strings.TrimSpace(s); !decimal.MatchString(s) {
		return "", errNumber
	}
	return strings.NewReplacer("_", "", ",", "").Replace(s), nil
}

// ParseNumber reads a decimal number. Unlike strconv.ParseFloat it refuses 0x1p4, NaN and Inf.
func ParseNumber(s string) (float64, error) {
	plain, err := plainNumber(s)
	if err != nil {
		return 0, err
	}
	return strconv.ParseFloat(plain, 64)
}

// WholeNumber returns the digits of a whole decimal number, without leading zeros: 010 is 10.
func WholeNumber(s string) (string, error) {
	plain, err := plainNumber(s)
	if err != nil {
		return "", err
	}
	n, ok := new(big.Rat).SetString(plain)
	if !ok || !n.IsInt() || dottedThousands.MatchString(strings.TrimSpace(s)) {
		return "", errNumber
	}
	return n.Num().String(), nil
}

// ParseBool reads true, yes, on or 1, and their opposites, in either case.
func ParseBool(s string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, errors.New("want true or false")
}
