package export

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd"
)

const (
	ownPrefix        = "_wpd/"
	partitionsPrefix = ownPrefix + "partitions/"
)

// place names the objects of one log in a destination. The zero value is that of a log's export.
type place struct {
	topic     bool
	partition int
}

func (p place) layout() *layout {
	if p.topic {
		return topicLayout
	}
	return logLayout
}

// folder holds the days. Engines make a column of its name, and some refuse a column that the
// files have too, so it is not called partition.
func (p place) folder() string {
	if p.topic {
		return fmt.Sprintf("part=%d/", p.partition)
	}
	return ""
}

// ownKey returns this log's form of a key below ownPrefix. These keys sort by partition.
func (p place) ownKey(key string) string {
	if p.topic {
		return fmt.Sprintf("%s%04d/%s", partitionsPrefix, p.partition, strings.TrimPrefix(key, ownPrefix))
	}
	return key
}

func (p place) claimKey(n uint64) string { return fmt.Sprintf("%s%020d", p.ownKey(claimsPrefix), n) }

func (p place) fileKey(f file) string {
	shift := p.layout().shift
	return fmt.Sprintf("%s%s%s/%020d-%020d.parquet", p.folder(), filesPrefix, f.day, f.From-shift, f.To-1-shift)
}

var fileKey = regexp.MustCompile(`^day=(\d{4}-\d\d-\d\d)/(\d{20})-(\d{20})\.parquet$`)

func (p place) parseFile(key string) (file, bool) {
	m := fileKey.FindStringSubmatch(strings.TrimPrefix(key, p.folder()))
	if m == nil {
		return file{}, false
	}
	r, ok := parseRange(m[2], m[3], p.layout().shift)
	return file{m[1], r}, ok
}

func parseRange(firstText, lastText string, shift wpd.LSN) (Range, bool) {
	first, err1 := strconv.ParseUint(firstText, 10, 63)
	last, err2 := strconv.ParseUint(lastText, 10, 63)
	r := Range{wpd.LSN(first) + shift, wpd.LSN(last+1) + shift}
	return r, err1 == nil && err2 == nil && r.From > 0 && !r.empty()
}
