package release

import (
	"errors"
	"fmt"
)

// BuildTag leaves a part out of a program that embeds a node. docs/use/go.md#a-smaller-program describes the
// tags for users.
type BuildTag string

// The tags, and what each leaves out.
const (
	NoS3     BuildTag = "wpd_no_s3"     // AWS's SDK: s3:// and awskms://
	NoGCS    BuildTag = "wpd_no_gcs"    // gs://
	NoAzure  BuildTag = "wpd_no_azure"  // azblob://
	NoKafka  BuildTag = "wpd_no_kafka"  // the Kafka listener
	NoHTTP   BuildTag = "wpd_no_http"   // the HTTP listener, with the HTTP API and the console
	NoFilter BuildTag = "wpd_no_filter" // CEL, which evaluates the filters of reads
)

// Refuse returns the error for the use of a part that the tag has left out. It is an errors.ErrUnsupported.
func (t BuildTag) Refuse(part string) error {
	return fmt.Errorf("%w: %s is left out of the node's program: build it without the tag %s", errors.ErrUnsupported, part, t)
}
