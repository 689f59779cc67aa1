package logconfig

import "github.com/wpd-io/wpd/wal/importing"

// ImportFields is the line of wpd log show and wpd topic show about an import, if one has created the log.
func ImportFields(active bool, source string) [][2]string {
	switch {
	case active && importing.IsMirrored(source):
		return [][2]string{{"mirror", "of " + source + "; it may be behind, and takes no other appends until wpd mirror promote"}}
	case active:
		return [][2]string{{"importing", "from " + source + "; it may be incomplete, and takes no other appends"}}
	case source != "":
		return [][2]string{{"imported", "from " + source}}
	}
	return nil
}

// MirrorFields is the lines about what a mirror has stored in a copy that is not promoted.
func MirrorFields(active bool, stopped string, overrides []string) (fields [][2]string) {
	if !active {
		return nil
	}
	if stopped != "" {
		fields = append(fields, [2]string{"stopped", stopped})
	}
	for _, pair := range overrides {
		fields = append(fields, [2]string{"override", pair})
	}
	return fields
}

// MarkImporting returns the last cell of a listing's row, with a mark if the log or topic is importing.
func MarkImporting(cell string, active bool, source, stopped string) string {
	switch {
	case active && stopped != "":
		return cell + "  (mirror, stopped)"
	case active && importing.IsMirrored(source):
		return cell + "  (mirror, not promoted)"
	case active:
		return cell + "  (importing, may be incomplete)"
	}
	return cell
}
