package secret

import (
	"errors"
	"fmt"
	"unicode"
	"unicode/utf8"
)

// CheckVisible returns an error if a text has something that its owner cannot see, and so would not type at a login.
// The error continues a sentence about the text, and quotes nothing else of it.
func CheckVisible(text string) error {
	if !utf8.ValidString(text) {
		return errors.New("is not in UTF-8")
	}
	var previous rune
	for i, r := range []rune(text) {
		if isInvisible(r) && !shapes(r, previous) {
			return fmt.Errorf("has the invisible character %U at position %d", r, i+1)
		}
		previous = r
	}
	return nil
}

// isInvisible leaves out spaces and tabs, which show as a gap.
func isInvisible(r rune) bool {
	return r != '\t' && unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point)
}

// shapes reports whether r changes how the character before it looks, as in Persian words and in emoji.
func shapes(r, previous rune) bool {
	return previous > unicode.MaxASCII && unicode.In(r, unicode.Join_Control, unicode.Variation_Selector)
}
