package api

import "errors"

// PrefixGap reports whether err is a *PrefixLossError or a *PrefixTrimError, after which a read of a prefix can go on.
// It returns the name of the log, and the position after the missing entries.
func PrefixGap(err error) (name, position string, ok bool) {
	if loss, ok := errors.AsType[*PrefixLossError](err); ok {
		return loss.Name, loss.Position, true
	}
	if trim, ok := errors.AsType[*PrefixTrimError](err); ok {
		return trim.Trim.Name, trim.Position, true
	}
	return "", "", false
}
