package warn

import (
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/internal/security/keys"
)

// Unerased is what may still read the entries after an erasure, as -o json prints it.
type Unerased struct {
	OtherKeys []keys.Other `json:"other_keys,omitempty"`
	Unknown   string       `json:"other_keys_unknown,omitempty"` // why there may be more
}

// Unerased returns the zero value unless the change is an erasure.
func (p *Preview) Unerased() (u Unerased) {
	if !p.erases() {
		return u
	}
	u.Unknown = p.answer.GetOtherKeysUnknown()
	if p.failure != nil {
		u.Unknown = "the node gave no preview; once the log is gone, wpd key erase ID names the keys"
	}
	for _, k := range p.answer.GetOtherKeys() {
		id, err := keys.ParseID(k.GetId())
		if err != nil {
			u.Unknown = fmt.Sprintf("the node named the key %q: %v", k.GetId(), err)
			continue
		}
		u.OtherKeys = append(u.OtherKeys, keys.Other{ID: id, Log: k.GetCreatedFor(), Foreign: k.GetForeign(), InUse: k.GetInUse(), UsedBy: k.GetUsedBy()})
	}
	return u
}

func (u Unerased) complete() bool { return len(u.OtherKeys) == 0 && u.Unknown == "" }

// Lines name each key, and say how to destroy it.
func (u Unerased) Lines() (lines []string) {
	for _, k := range u.OtherKeys {
		lines = append(lines, fmt.Sprintf("key %s is not destroyed, and may still read entries that a restore or a fork has copied: %s", k.ID, keyAdvice(k)))
	}
	if u.Unknown != "" {
		lines = append(lines, "other copies of the entries may stay readable: "+u.Unknown)
	}
	return lines
}

func keyAdvice(k keys.Other) string {
	switch {
	case k.Foreign:
		return "it is not in this key store, so erase it at the cluster that was backed up"
	case k.UsedBy != "":
		return k.UsedBy + " uses it"
	case k.InUse:
		return "a log that this token may not see uses it"
	case k.Log != "":
		return fmt.Sprintf("it was made for %q, and wpd key erase %s destroys it", k.Log, k.ID)
	}
	return fmt.Sprintf("wpd key erase %s destroys it", k.ID)
}

// Effect ends the sentence that says what an erasure will do. it is the pronoun for what is erased.
func (u Unerased) Effect(it string) string {
	if u.complete() {
		return ", and makes " + it + " unreadable in all backups"
	}
	return ", and destroys only its own key"
}

// Remainder ends the sentence that says that a key is destroyed.
func (u Unerased) Remainder() string {
	if u.complete() {
		return ""
	}
	if len(u.OtherKeys) == 0 {
		return "; other copies may stay readable"
	}
	var ids []string
	for _, k := range u.OtherKeys {
		ids = append(ids, k.ID.String())
	}
	return "; these keys may still read its entries: " + strings.Join(ids, ", ")
}
