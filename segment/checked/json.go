package checked

import (
	"encoding/json"
	"fmt"
	"strings"
)

// flags are the fields that are left out unless they are true. No other field may get a name that differs from one
// of them in a single character.
var flags = []string{"stateless", "conversion"}

// unmarshal is json.Unmarshal, but also refuses an object in which the name of a flag is damaged. A reader ignores
// fields that it does not know, because a later release may add some. Such a flag would pass for one that is not set.
func unmarshal(data []byte, v any) error {
	if err := json.Unmarshal(data, v); err != nil {
		return err
	}
	return checkNames(data)
}

func checkNames(data []byte) error {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(data, &fields) // any value other than an object has no names
	for name := range fields {
		for _, flag := range flags {
			if isDamaged(name, flag) {
				return fmt.Errorf("it has a field %q in place of %q", name, flag)
			}
		}
	}
	return nil
}

// isDamaged reports whether one changed byte can have made name out of flag. A backslash takes the next
// character with it.
func isDamaged(name, flag string) bool {
	if strings.EqualFold(name, flag) { // package json takes it for the flag
		return false
	}
	runes := []rune(name)
	for i := range min(len(runes), len(flag)) {
		if string(runes[:i]) != flag[:i] {
			return false
		}
		rest := string(runes[i+1:])
		escaped := runes[i] < ' ' && rest == flag[min(i+2, len(flag)):]
		if rest == flag[i+1:] || escaped {
			return true
		}
	}
	return false
}
