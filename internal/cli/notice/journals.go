package notice

import (
	"fmt"
	"io"
)

// OnlyInJournals warns that the bucket may lack acknowledged entries of a subject, such as "log orders".
func OnlyInJournals(stderr io.Writer, subject string) {
	fmt.Fprintf(stderr, "warning: the newest acknowledged entries of %s may be missing, because they may be only in journals; "+
		"a running node has them, and after a crash its next start or wpd cluster recover uploads them\n", subject)
}
