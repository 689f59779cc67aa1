package fsm

import (
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/fragment"
)

// LevelNameCharacters is the feature level from which the name of a log may have the laterNameCharacters.
const LevelNameCharacters uint64 = 9

const (
	// keyCharacters may be in any name, besides letters and digits. They need no escaping in the key of an object.
	keyCharacters       = "._/-"
	laterNameCharacters = ":@+="
)

// CheckName returns a *NameError unless the name may be that of a log: 1 to 255 bytes of [A-Za-z0-9._/:@+=-], parted by
// single slashes into parts that are neither empty nor "." nor "..". It must not end as NAME@ID does.
func CheckName(name string) error {
	if reason := nameFault(name, keyCharacters+laterNameCharacters); reason != "" {
		return &NameError{Name: name, Reason: reason}
	}
	if _, _, isRef := SplitLogID(name); isRef {
		return &NameError{Name: name, Reason: "ends in @ and digits, which stand for a log's id"}
	}
	return nil
}

// SplitLogID splits NAME@ID into the name, which may be empty, and the digits.
func SplitLogID(ref string) (name, digits string, found bool) {
	name, digits, found = strings.CutLast(ref, "@")
	if !found || digits == "" || strings.Trim(digits, "0123456789") != "" {
		return ref, "", false
	}
	return name, digits, true
}

// NameLevel returns the feature level from which all nodes accept a name, or the beginning of names.
func NameLevel(name string) uint64 {
	if strings.ContainsAny(name, laterNameCharacters) {
		return LevelNameCharacters
	}
	return 0
}

// checkNewName is CheckName for a log that a command creates. Earlier releases refuse the later characters, and a Raft log
// must replay as it ran.
func checkNewName(s *State, name string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	if err := s.Require(NameLevel(name)); err != nil {
		return &NameError{Name: name, Reason: fmt.Sprintf("has one of %s, and %v", spaced(laterNameCharacters), err)}
	}
	return nil
}

func spaced(characters string) string { return strings.Join(strings.Split(characters, ""), " ") }

// nameFault allows letters, digits and some other characters.
func nameFault(name, others string) string {
	if name == "" {
		return "is empty"
	}
	if len(name) > NameBytesMax {
		return fmt.Sprintf("has %d bytes, the limit is %d", len(name), NameBytesMax)
	}
	if i := strings.IndexFunc(name, outside(others)); i >= 0 {
		return fmt.Sprintf("has %q at byte %d, allowed are A-Z a-z 0-9 %s", firstRune(name[i:]), i, spaced(others))
	}
	for part := range strings.SplitSeq(name, "/") {
		switch part {
		case "":
			return "begins or ends with a slash, or has two in a row"
		case ".", "..":
			return fmt.Sprintf("has a part %q", part)
		}
	}
	return ""
}

// CheckNodeName returns an *InvalidError unless the name may be that of a node
// or its identity: 1 to 255 bytes of [A-Za-z0-9._-], not "." or "..". It
// becomes a part of object keys.
func CheckNodeName(field, name string) error {
	if strings.Contains(name, "/") {
		return &InvalidError{Field: field, Reason: fmt.Sprintf("%q has a slash", name)}
	}
	if reason := nameFault(name, keyCharacters); reason != "" {
		return &InvalidError{Field: field, Reason: fmt.Sprintf("%.300q %s", name, reason)}
	}
	return nil
}

// checkAddress takes what a node advertises. Whether it can be reached shows.
func checkAddress(field, address string) error {
	return checkText(field, address, AddressBytesMax, '!')
}

// checkLabel takes a zone or a version.
func checkLabel(field, label string) error {
	return checkText(field, label, LabelBytesMax, ' ')
}

// checkText takes up to bytesMax of the characters from low to the last of
// ASCII that can be printed. What else can be printed is for each version of
// Unicode to say, and replicas must not differ.
func checkText(field, text string, bytesMax int, low byte) error {
	if len(text) > bytesMax {
		return &InvalidError{Field: field, Reason: fmt.Sprintf("has %d bytes, the limit is %d", len(text), bytesMax)}
	}
	for i := range len(text) {
		if text[i] < low || text[i] > '~' {
			return &InvalidError{Field: field, Reason: fmt.Sprintf("%q has the byte %#02x at %d, which is not allowed", text, text[i], i)}
		}
	}
	return nil
}

func checkRef(field string, r fragment.IndexRef) error {
	switch {
	case r.Key == "":
		return &InvalidError{Field: field, Reason: "names no object"}
	case len(r.Key) > RefKeyBytesMax:
		return &InvalidError{Field: field, Reason: fmt.Sprintf("the key has %d bytes, the limit is %d", len(r.Key), RefKeyBytesMax)}
	case strings.ContainsFunc(r.Key, outside(keyCharacters)):
		return &InvalidError{Field: field, Reason: fmt.Sprintf("the key %q is not one of ours", r.Key)}
	case r.Size == 0:
		return &InvalidError{Field: field, Reason: fmt.Sprintf("object %s has no bytes", r.Key)}
	}
	return nil
}

// outside matches a character that is no ASCII letter, no digit, and none of some others.
func outside(others string) func(rune) bool {
	return func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune(others, r))
	}
}

func firstRune(s string) rune {
	for _, r := range s {
		return r
	}
	return 0
}
