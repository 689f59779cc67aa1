package logconfig

// ImportFields is the line of wpd log show and wpd topic show about an import, if one has created the log.
func ImportFields(importing bool, source string) [][2]string {
	switch {
	case importing:
		return [][2]string{{"importing", "from " + source + "; it may be incomplete, and takes no other appends"}}
	case source != "":
		return [][2]string{{"imported", "from " + source}}
	}
	return nil
}

// MarkImporting returns the last cell of a listing's row, with a mark if the log or topic is importing.
func MarkImporting(cell string, importing bool) string {
	if importing {
		return cell + "  (importing, may be incomplete)"
	}
	return cell
}
