package rpc

import (
	"strings"
	"unicode/utf8"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// errorDomain is that of every google.rpc.ErrorInfo.
const errorDomain = "wpd"

// Most gRPC libraries drop a response whose trailers exceed 8 KiB, and report another error. The trailers have each
// text up to four times, mostly in base64. These limits keep the sum below that, unless the position of a prefix is
// unusually long: it cannot be shortened.
const (
	statusTextMax = 640  // the message of the status, and of the Error in MetadataError
	errorTextMax  = 2048 // the message of the Error in the details
	fieldTextMax  = 256  // each other text of an Error
)

// statusOf returns the status of an Error, whose texts it shortens. The Error is the first of the details.
func statusOf(code codes.Code, e *logv1.Error) (*status.Status, error) {
	text := shorten(e.Message, statusTextMax)
	for escapedLen(text) > statusTextMax {
		text = shorten(e.Message, len(text)*3/4)
	}
	e.Message = shorten(e.Message, errorTextMax)
	for _, s := range []*string{&e.What, &e.Object, &e.Node, &e.Addr, &e.Hold} {
		*s = shorten(*s, fieldTextMax)
	}
	details := []protoadapt.MessageV1{e, errorInfo(e)}
	if e.RetryMicros != 0 {
		details = append(details, &errdetails.RetryInfo{RetryDelay: durationpb.New(DurationFrom(e.RetryMicros))})
	}
	return status.New(code, text).WithDetails(details...)
}

// errorInfo has the fields of an Error that are set, by their names.
func errorInfo(e *logv1.Error) *errdetails.ErrorInfo {
	info := &errdetails.ErrorInfo{
		Domain:   errorDomain,
		Reason:   strings.TrimPrefix(e.Reason.String(), "ERROR_REASON_"),
		Metadata: map[string]string{},
	}
	e.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if name := string(f.Name()); name != "reason" && name != "message" {
			info.Metadata[name] = v.String()
		}
		return true
	})
	return info
}

// shorten replaces the middle of a UTF-8 text that has too many bytes. The end of an error names its cause.
func shorten(text string, most int) string {
	const gap = " ... "
	if len(text) <= most {
		return text
	}
	head := (most - len(gap)) / 2
	tail := len(text) - head
	for head > 0 && !utf8.RuneStart(text[head]) {
		head--
	}
	for tail < len(text) && !utf8.RuneStart(text[tail]) {
		tail++
	}
	return text[:head] + gap + text[tail:]
}

// escapedLen returns the length of a text in the trailer grpc-message, which escapes all but printable ASCII.
func escapedLen(text string) int {
	n := len(text)
	for _, b := range []byte(text) {
		if b < ' ' || b > '~' || b == '%' {
			n += 2
		}
	}
	return n
}
