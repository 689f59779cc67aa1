package logconfig

import "github.com/wpd-io/wpd/internal/contract/importing/mirrored"

// ImportFields is the line of wpd log show and wpd topic show about an import, if one has created the log.
func ImportFields(importing bool, source string) [][2]string {
	switch {
	case importing && mirrored.Is(source):
		return [][2]string{{"mirror", "of " + source + "; it may be behind, and takes no other appends until wpd mirror promote"}}
	case importing:
		return [][2]string{{"importing", "from " + source + "; it may be incomplete, and takes no other appends"}}
	case source != "":
		return [][2]string{{"imported", "from " + source}}
	}
	return nil
}

// MirrorFields is the lines about what a mirror has stored in a copy that is not promoted.
func MirrorFields(importing bool, stopped string, overrides []string) (fields [][2]string) {
	if !importing {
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
func MarkImporting(cell string, importing bool, source, stopped string) string {
	switch {
	case importing && stopped != "":
		return cell + "  (mirror, stopped)"
	case importing && mirrored.Is(source):
		return cell + "  (mirror, not promoted)"
	case importing:
		return cell + "  (importing, may be incomplete)"
	}
	return cell
}
