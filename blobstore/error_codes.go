package blobstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/internal/base/renewal"
)

// errNoBucket is wrapped by the errors of a store that has no such bucket.
// Nothing may be concluded about objects.
var errNoBucket = errors.New("the bucket does not exist")

// ThrottledError wraps an error by which a store asks for fewer requests, or says that it can't answer them in time. A
// [Raw] returns it.
type ThrottledError struct {
	// After is how long the store asks the client to wait; 0: it did not say.
	After time.Duration
	Err   error
}

// Error implements error.
func (e *ThrottledError) Error() string {
	what := "the store throttles"
	if a, ok := AnswerOf(e.Err); ok && a.plainUnavailable() {
		what = "the store, or a proxy in front of it, is unavailable"
	}
	if e.After > 0 {
		return fmt.Sprintf("%s, try again after %v: %v", what, e.After, e.Err)
	}
	return fmt.Sprintf("%s: %v", what, e.Err)
}

// Unwrap returns Err.
func (e *ThrottledError) Unwrap() error { return e.Err }

func throttled(err error) bool {
	_, ok := errors.AsType[*ThrottledError](err)
	return ok
}

// quotaError wraps a store's refusal to take more data. It matches syscall.EDQUOT, so that callers treat it as they
// treat a full disk.
type quotaError struct{ err error }

func (e *quotaError) Error() string {
	return fmt.Sprintf("the bucket has reached its quota, or the store is full: %v", e.err)
}

func (e *quotaError) Is(target error) bool { return target == syscall.EDQUOT }

func (e *quotaError) Unwrap() error { return e.err }

// Answer is a store's HTTP response, as far as the error of its SDK shows it.
type Answer struct {
	Status int    // of HTTP
	Code   string // the store's error code; "" if it has none
	Header http.Header
	// Message is the store's text, where the code alone is not enough (GCS).
	Message string
	// ThrottleCode says that the SDK knows the code as a request to slow down (S3).
	ThrottleCode bool
}

// AnswerError is the error of a store that has no SDK, such as a model of one.
type AnswerError struct{ Answer }

// Error implements error.
func (e *AnswerError) Error() string {
	return fmt.Sprintf("status %d, %s: %s", e.Status, e.Code, e.Message)
}

// sdkAnswers has a function for each SDK that the program links.
var sdkAnswers []func(error) (Answer, bool)

// RegisterSDK adds a function that finds the store's response in an error of one SDK. Only init functions may call it.
func RegisterSDK(find func(error) (Answer, bool)) { sdkAnswers = append(sdkAnswers, find) }

// findAnswer asks each SDK for the answer in an error.
func findAnswer(err error) (Answer, bool) {
	for _, find := range sdkAnswers {
		if a, ok := find(err); ok {
			return a, true
		}
	}
	if e, ok := errors.AsType[*AnswerError](err); ok {
		return e.Answer, true
	}
	return Answer{}, false
}

// AnswerOf finds the answer in an error of any of the SDKs. There is none if the
// request was not sent, or the reply was lost.
func AnswerOf(err error) (a Answer, ok bool) {
	a, ok = findAnswer(err)
	if !ok || a.Status == 0 || a.ofTokenService(err) {
		return Answer{}, false
	}
	return a, true
}

// ofTokenService reports whether the answer that was found in err came to a request for credentials.
func (a Answer) ofTokenService(err error) bool {
	failure, ok := errors.AsType[*renewal.Error](err)
	if !ok {
		return false
	}
	theirs, _ := findAnswer(failure)
	return reflect.DeepEqual(a, theirs)
}

// unanswered reports whether the AWS SDK could not send a request, or got no response to it.
// It reports that as a response with status 0.
func unanswered(err error) bool {
	a, ok := findAnswer(err)
	return ok && a.Status == 0
}

// Missing reports whether the service itself says that an object does not exist. A plain 404 may come from a proxy.
func (a Answer) Missing() bool {
	return a.Status == http.StatusNotFound && (a.Code == "NoSuchKey" || a.Code == "BlobNotFound")
}

// ClassifyObject is [Classify] for a read or a delete. Only these can find an object missing: a 404 for a create or a
// listing is about the bucket or the endpoint.
func ClassifyObject(err error) error {
	if a, ok := AnswerOf(err); ok && a.Missing() {
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	return Classify(err)
}

// ClassifyCreate is [Classify] for a create. A store may check the right to overwrite before the condition, and then
// refuses a create of an existing key as forbidden. That counts as fs.ErrExist only if the object can be read.
func ClassifyCreate(ctx context.Context, raw Raw, key string, err error) error {
	a, ok := AnswerOf(err)
	if ok && a.notImplemented() {
		return fmt.Errorf("%w: the store does not implement conditional creates (If-None-Match), which wpd needs, or another header of a create: %w",
			errors.ErrUnsupported, err)
	}
	if !ok || !a.refusesOverwrite() {
		return Classify(err)
	}
	_, _, rerr := raw.ReadRange(ctx, key, 0, 1)
	switch {
	case rerr == nil:
		return fmt.Errorf("%w: %w", fs.ErrExist, err)
	case errors.Is(rerr, fs.ErrNotExist):
		return Classify(err)
	}
	return fmt.Errorf("%w; reading back: %w", Classify(err), rerr)
}

// refusesOverwrite reports whether a create may have been refused only because it
// would replace an object.
func (a Answer) refusesOverwrite() bool {
	switch a.Code {
	case "UnauthorizedBlobOverwrite", // a SAS token with c, but without w
		"AuthorizationPermissionMismatch", // the same on Azurite
		"BlobImmutableDueToPolicy", "BlobImmutableDueToLegalHold",
		"retentionPolicyNotMet", "objectUnderActiveHold": // GCS
		return true
	}
	return a.Status == http.StatusForbidden && strings.Contains(a.Message, "storage.objects.delete")
}

// Classify wraps an SDK's error with its class: fs.ErrExist, fs.ErrPermission, syscall.EDQUOT, [ErrArchived] or
// [ThrottledError]. This file is the one place that knows the stores' error codes.
//
// The result is never fs.ErrNotExist, although an SDK's error wraps that if, for
// example, the file with its token is gone.
func Classify(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New(err.Error())
	}
	a, ok := AnswerOf(err)
	if !ok {
		return err
	}
	switch {
	case a.throttles():
		return &ThrottledError{After: retryAfter(a.Header, time.Now()), Err: err}
	case a.archived(): // S3 says so with 403
		return fmt.Errorf("%w: %w", ErrArchived, err)
	case a.overQuota(): // Ceph says so with 403
		return &quotaError{err}
	case a.Code == "NoSuchBucket", a.Code == "ContainerNotFound":
		return fmt.Errorf("%w: %w", errNoBucket, err)
	case a.Status == http.StatusNotFound && !a.Missing():
		return fmt.Errorf("a 404 that does not say that an object is missing; check the endpoint and any proxy: %w", err)
	case a.Status == http.StatusPreconditionFailed, a.Code == "BlobAlreadyExists":
		// Not S3's 409 ConditionalRequestConflict: the other request may fail.
		return fmt.Errorf("%w: %w", fs.ErrExist, err)
	case a.Status == http.StatusUnauthorized, a.Status == http.StatusForbidden, a.Code == "ExpiredToken":
		return fmt.Errorf("%w: %w", fs.ErrPermission, err)
	case a.rightRegion() != "":
		return fmt.Errorf("the bucket is in another region, set region=%s in its URL: %w", url.QueryEscape(a.rightRegion()), err)
	}
	return err
}

// archived reports whether the object is offline. GCS has no such class: it reads its Archive class at once.
func (a Answer) archived() bool {
	return a.Code == "InvalidObjectState" || a.Code == "BlobArchived" || a.Code == "BlobBeingRehydrated"
}

// overQuota reports whether the store refuses more data. Ceph and versitygw say QuotaExceeded. MinIO has a code of its
// own for a quota, and answers 507 when its disks are full.
func (a Answer) overQuota() bool {
	return a.Code == "QuotaExceeded" || a.Code == "XMinioAdminBucketQuotaExceeded" || a.Status == http.StatusInsufficientStorage
}

// notImplemented reports whether the store lacks a feature that the request needs. Some say so with 400.
func (a Answer) notImplemented() bool {
	return a.Status == http.StatusNotImplemented || a.Code == "NotImplemented"
}

// rightRegion is the bucket's region if S3 refuses a request as sent to, or signed
// for, another one; otherwise "".
func (a Answer) rightRegion() string {
	switch {
	case a.Status == http.StatusMovedPermanently, a.Status == http.StatusTemporaryRedirect,
		a.Code == "AuthorizationHeaderMalformed", a.Code == "IllegalLocationConstraintException":
		return a.Header.Get("X-Amz-Bucket-Region")
	}
	return ""
}

// throttles reports whether the store asks for fewer requests. S3 says SlowDown
// with 503, Azure ServerBusy with 503 or OperationTimedOut with 500, GCS 429, or
// 403 with a reason.
func (a Answer) throttles() bool {
	switch a.Status {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return true
	}
	switch a.Code {
	case "SlowDown", "OperationTimedOut", "ServerBusy", "rateLimitExceeded", "userRateLimitExceeded":
		return true
	}
	return a.ThrottleCode
}

// plainUnavailable reports whether the answer is a 503 without a code that asks for fewer requests. A proxy that cannot
// reach the store answers so.
func (a Answer) plainUnavailable() bool {
	withoutStatus := Answer{Code: a.Code, ThrottleCode: a.ThrottleCode}
	return a.Status == http.StatusServiceUnavailable && !withoutStatus.throttles()
}

// retryAfter parses the Retry-After header, which has seconds or a date. It returns 0 if the header is missing or in
// the past.
func retryAfter(h http.Header, now time.Time) time.Duration {
	v := h.Get("Retry-After")
	if s, err := strconv.ParseUint(v, 10, 31); err == nil {
		return time.Duration(s) * time.Second
	}
	at, err := http.ParseTime(v)
	if err != nil {
		return 0
	}
	return max(at.Sub(now), 0)
}

// Told returns the HTTP status and the store's error code from an error; the code is "" if there is none. ok is false
// if the error has no response of a store: the request was not answered, or the bucket is not in a cloud.
func Told(err error) (status int, code string, ok bool) {
	a, ok := AnswerOf(err)
	return a.Status, a.Code, ok
}
