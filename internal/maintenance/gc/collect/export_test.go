package collect

const SearchRecords = searchRecords

// SetSearchKeys changes searchKeys until restore is called.
func SetSearchKeys(n int) (restore func()) {
	old := searchKeys
	searchKeys = n
	return func() { searchKeys = old }
}
