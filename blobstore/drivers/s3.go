//go:build !wpd_no_s3

package drivers

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"hash"
	"hash/crc32"
	"iter"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/storecall"
)

func init() {
	sdks["s3"] = openS3
	blobstore.RegisterSDK(s3Answer)
}

var _ blobstore.TellsVersioning = (*s3Store)(nil)

// s3Store is a bucket of S3 or of a compatible store.
type s3Store struct {
	*transport
	client *s3.Client
	bucket string
	sse    types.ServerSideEncryption // "": the bucket's default
	kmsKey *string
	trails bool // the SDK adds a trailing checksum to creates

	directory   bool   // it is a directory bucket: see s3_express.go
	endSessions func() // nil if there are no sessions

	// unsignedPayload lets a CRC-32C take the place of the body's hash, also without TLS. A store may ignore that
	// checksum, so the hash is left out only while checksCRC says that the last response has confirmed it.
	unsignedPayload bool
	checksCRC       atomic.Bool

	needsMD5 atomic.Bool // the bucket takes a create only with Content-MD5
	hashes   atomic.Bool // the SDK has hashed the body of the last large create
}

// unsignedBytesMin is the size from which a create may go without its hash. Hashing a smaller one costs little, and
// those include the keys of encrypted logs and the metadata.
const unsignedBytesMin = 256 << 10

// Create is one PutObject that sends the parts without a copy. gocloud's upload would copy them.
//
// A bucket with Object Lock and a default retention demands a checksum. Reading the bucket's configuration would need
// another permission, so the first refusal reveals it. That create is then sent again with a checksum, and so are all
// later ones. A directory bucket has neither Object Lock nor Content-MD5.
func (s *s3Store) Create(ctx context.Context, key string, parts [][]byte) error {
	withMD5 := s.needsMD5.Load()
	got, err := s.put(ctx, key, parts, withMD5)
	if !withMD5 && !s.directory && mayNeedChecksum(err) {
		if got, err = s.put(ctx, key, parts, true); !mayNeedChecksum(err) {
			s.needsMD5.Store(true)
		}
	}
	if err != nil {
		return blobstore.ClassifyCreate(ctx, s, key, err)
	}
	return got.Confirm(ctx, s, key, parts)
}

// mayNeedChecksum reports whether a create was refused as S3 and compatible stores
// refuse one without a checksum. Nothing was stored then.
func mayNeedChecksum(err error) bool {
	a, ok := blobstore.AnswerOf(err)
	return ok && a.Status == http.StatusBadRequest && (a.Code == "InvalidRequest" || a.Code == "MissingContentMD5")
}

func (s *s3Store) put(ctx context.Context, key string, parts [][]byte, withMD5 bool) (blobstore.Receipt, error) {
	ctx, sending := withBodies(ctx)
	defer sending.Wait()
	in := &s3.PutObjectInput{
		Bucket:               &s.bucket,
		Key:                  &key,
		Body:                 blobstore.NewPartsReader(parts),
		ContentLength:        aws.Int64(blobstore.Size(parts)),
		ContentType:          aws.String(blobstore.ContentType),
		IfNoneMatch:          aws.String("*"),
		ServerSideEncryption: s.sse,
		SSEKMSKeyId:          s.kmsKey,
	}
	if withMD5 { // the one checksum that every store with Object Lock takes
		in.ContentMD5 = checksumHeader(md5.New(), parts)
	}
	if s.unsignedPayload {
		in.ChecksumCRC32C = checksumHeader(crc32.New(crc32.MakeTable(crc32.Castagnoli)), parts)
	}
	large := blobstore.Size(parts) >= unsignedBytesMin
	out, err := s.client.PutObject(ctx, in, func(o *s3.Options) { s.chooseSigning(o, large) })
	if err != nil {
		return blobstore.ReceiptBare, err
	}
	blobstore.ReportVersionID(ctx, out.VersionId)
	res := s3Response(out.ResultMetadata)
	if large {
		s.hashes.Store(hashedBody(res.Request))
	}
	s.checksCRC.Store(s.unsignedPayload && aws.ToString(out.ChecksumCRC32C) == *in.ChecksumCRC32C)
	return etagReceipt(res), nil
}

func checksumHeader(h hash.Hash, parts [][]byte) *string {
	for _, p := range parts {
		h.Write(p)
	}
	return aws.String(base64.StdEncoding.EncodeToString(h.Sum(nil)))
}

// hashedBody reports whether a request's signature covers the SHA-256 of its body.
func hashedBody(r *http.Request) bool {
	return r != nil && len(r.Header.Get("X-Amz-Content-Sha256")) == 2*sha256.Size
}

func (s *s3Store) HashedLastPayload() bool { return s.hashes.Load() }

// s3Response returns the response of a call that has succeeded.
func s3Response(result middleware.Metadata) *http.Response {
	return awsmiddleware.GetRawResponse(result).(*smithyhttp.Response).Response
}

// chooseSigning omits the hash of the body where TLS protects it. Over plain HTTP the body is signed, because nothing else
// would detect changed bytes, unless a checksum takes its place.
func (s *s3Store) chooseSigning(o *s3.Options, large bool) {
	if s.unsignedPayload {
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired // put has set one
	}
	switch {
	case large && s.checksCRC.Load():
		o.APIOptions = append(slices.Clip(o.APIOptions), v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware)
	case !s.trails || s.unsignedPayload:
		o.APIOptions = append(slices.Clip(o.APIOptions), v4.UseDynamicPayloadSigningMiddleware)
	}
}

func (s *s3Store) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	r, err := httpRange(offset, length)
	if err != nil {
		return nil, 0, err
	}
	out, err := s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.bucket, Key: &key, Range: &r})
	if err != nil {
		return pastEnd(err, offset, func() (int64, error) {
			head, err := s.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &s.bucket, Key: &key})
			if err != nil {
				return 0, err
			}
			return aws.ToInt64(head.ContentLength), nil
		})
	}
	if err := checkRead(out.Body, aws.ToString(out.ContentRange), aws.ToString(out.ETag)); err != nil {
		return nil, 0, err
	}
	blobstore.ReportVersionID(ctx, out.VersionId)
	bodyBytes := int64(-1)
	if out.ContentLength != nil {
		bodyBytes = *out.ContentLength
	}
	return readBody(ctx, out.Body, aws.ToString(out.ContentRange), bodyBytes, offset, length)
}

func (s *s3Store) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		in := &s3.ListObjectsV2Input{Bucket: &s.bucket, Prefix: &prefix}
		if after != "" {
			in.StartAfter = &after
		}
		for {
			sent := aws.ToString(in.ContinuationToken)
			page, err := s.client.ListObjectsV2(ctx, in)
			if err != nil {
				yield("", blobstore.Classify(err))
				return
			}
			if page.IsTruncated == nil && page.Name == nil && page.KeyCount == nil && len(page.Contents) == 0 {
				yield("", errNoListing)
				return
			}
			for _, o := range page.Contents {
				key := aws.ToString(o.Key)
				if storecall.TellSize(ctx, key, aws.ToInt64(o.Size)); key > after && !yield(key, nil) {
					return
				}
			}
			if !aws.ToBool(page.IsTruncated) {
				return
			}
			if in.ContinuationToken = page.NextContinuationToken; aws.ToString(in.ContinuationToken) == "" {
				yield("", errors.New("the store cuts a listing short and does not say how to go on"))
				return
			}
			if aws.ToString(in.ContinuationToken) == sent {
				yield("", errSamePage)
				return
			}
			// A page may have no key at all, for example where a versioned bucket has only delete markers.
			if n := len(page.Contents); (n == 0 || aws.ToString(page.Contents[n-1].Key) <= after) && !yield("", nil) {
				return
			}
		}
	}
}

// Delete does not check first whether the object exists, as gocloud would.
func (s *s3Store) Delete(ctx context.Context, key string) error {
	out, err := s.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &s.bucket, Key: &key})
	if err != nil {
		return blobstore.ClassifyObject(err)
	}
	if aws.ToBool(out.DeleteMarker) {
		blobstore.ReportDeleteMarker(ctx)
	}
	return confirmDelete(ctx, s, key, s3Response(out.ResultMetadata).StatusCode)
}

// Close ends the connections, and the renewal of a session.
func (s *s3Store) Close() error {
	if s.endSessions != nil {
		s.endSessions()
	}
	s.close()
	return nil
}

func (s *s3Store) Versioning(ctx context.Context) (string, error) {
	if s.directory { // it has no versioning, and no call to ask for it
		return "", nil
	}
	out, err := s.client.GetBucketVersioning(ctx, &s3.GetBucketVersioningInput{Bucket: &s.bucket})
	switch {
	case err != nil:
		return "", blobstore.Classify(err)
	case out.Status == "":
		return "", nil
	case out.Status == "Suspended":
		return "versioning is suspended, and the versions from before are kept", nil
	}
	return "versioning is enabled", nil
}

// s3Answer finds the store's response in an error of the SDK.
func s3Answer(err error) (blobstore.Answer, bool) {
	e, ok := errors.AsType[*smithyhttp.ResponseError](err)
	if !ok || e.Response == nil {
		return blobstore.Answer{}, false
	}
	a := blobstore.Answer{Status: e.Response.StatusCode, Header: e.Response.Header}
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		a.Code = api.ErrorCode()
	}
	_, a.ThrottleCode = retry.DefaultThrottleErrorCodes[a.Code]
	return a, true
}
