package visibility

import (
	"encoding/json"

	"github.com/wpd-io/wpd/fragment"
)

// earlierBase is a fragment.Base as the attributes of its successor store it. A recovery goes back to it if the
// successor is lost, and has no key to read it with.
type earlierBase struct {
	Log        fragment.LogID  `json:"log"`
	Key        fragment.KeyID  `json:"key,omitzero"`
	Directory  fragment.LSN    `json:"directory"`
	Tail       fragment.LSN    `json:"tail"`
	From       fragment.LSN    `json:"from"`
	Start      fragment.LSN    `json:"start"`
	To         fragment.LSN    `json:"to"`
	Entries    uint64          `json:"entries"`
	Bytes      uint64          `json:"bytes"`
	Appended   fragment.Micros `json:"appended"`
	Time       fragment.Micros `json:"time"`
	Tombstones fragment.Micros `json:"tombstones,omitzero"`
	Dropped    fragment.LSN    `json:"dropped,omitzero"`
}

// WithEarlierBase returns the attributes of a base's log with the base that it replaces, which may be nil.
func WithEarlierBase(attributes string, earlier *fragment.Base) string {
	var a baseAttributes
	_ = json.Unmarshal([]byte(attributes), &a) // they may be empty
	a.Earlier = (*earlierBase)(earlier)
	if len(a.Lost) == 0 && earlier == nil {
		return ""
	}
	b, _ := json.Marshal(a) // integers always encode
	return string(b)
}

// EarlierBase returns the base that the attributes of a base's log name; nil if they name none.
func EarlierBase(attributes string) *fragment.Base {
	var a baseAttributes
	if json.Unmarshal([]byte(attributes), &a) != nil {
		return nil
	}
	return (*fragment.Base)(a.Earlier)
}
