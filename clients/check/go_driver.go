//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc"
)

// goCommand is the command of the driver for package wpd. The runner starts its own program for it, with goDriverFlag.
const (
	goCommand    = "go"
	goDriverFlag = "drive"
)

// goDriver turns requests into calls of package wpd.
type goDriver struct {
	objects map[object]goObject
}

// goObject is a client, a log, a writer, a reader or a worker, with all that it was opened from.
type goObject struct {
	// timeout bounds each call. Go has contexts where the libraries have an option.
	timeout time.Duration
	client  *wpd.Client
	log     *wpd.Log
	writer  *wpd.Writer
	reader  *goReader
	prefix  *goPrefixReader
	jobs    *goJobs
	worker  *goWorker
}

// goCall is a request with the objects that it names.
type goCall struct {
	goRequest
	goObject
	ctx    context.Context
	driver *goDriver
}

var goOperations = map[string]func(*goCall) (fields, error){
	"connect":        (*goCall).connect,
	"createLog":      (*goCall).createLog,
	"openLog":        (*goCall).openLog,
	"listLogs":       (*goCall).listLogs,
	"deleteLog":      func(c *goCall) (fields, error) { return nil, c.client.Delete(c.ctx, c.Name) },
	"closeLog":       (*goCall).closeLog,
	"appendIfByName": (*goCall).appendIf,
	"link":           (*goCall).link,
	"appendAtomic":   (*goCall).appendAtomic,
	"readPrefix":     (*goCall).readPrefix,
	"info":           (*goCall).info,
	"tail":           (*goCall).tail,
	"trim":           (*goCall).trim,
	"configure":      func(c *goCall) (fields, error) { return nil, c.log.Configure(c.ctx, c.Config.apply) },
	"fork":           (*goCall).fork,
	"appendIf":       (*goCall).appendIf,
	"appendValue":    (*goCall).appendValue,
	"writer":         (*goCall).openWriter,
	"read":           (*goCall).read,
	"getCursor":      (*goCall).getCursor,
	"listCursors":    (*goCall).listCursors,
	"setCursor":      (*goCall).setCursor,
	"commitCursor":   (*goCall).commitCursor,
	"deleteCursor":   func(c *goCall) (fields, error) { return nil, c.log.DeleteCursor(c.ctx, c.Name) },
	"saveSnapshot":   (*goCall).saveSnapshot,
	"readSnapshot":   (*goCall).readSnapshot,
	"append":         (*goCall).append,
	"flood":          (*goCall).flood,
	"flush":          func(c *goCall) (fields, error) { return nil, c.writer.Flush(c.ctx) },
	"confirm":        func(c *goCall) (fields, error) { return nil, c.writer.Confirm(c.ctx) },
	"ended":          (*goCall).ended,
	"next":           (*goCall).next,
	"nextPage":       (*goCall).nextPage,
	"work":           (*goCall).work,
	"jobs":           (*goCall).listJobs,
	"stop":           (*goCall).stopWorker,
	"proceed":        (*goCall).proceed,
	"close":          (*goCall).close,
}

// driveGo answers requests until the input ends.
func driveGo(input io.Reader, output io.Writer) error {
	d := &goDriver{objects: make(map[object]goObject)}
	requests := json.NewDecoder(input)
	requests.DisallowUnknownFields() // so an option that Go lacks fails its case
	replies := json.NewEncoder(output)
	for requests.More() {
		var request goRequest
		if err := requests.Decode(&request); err != nil {
			return err
		}
		operation, ok := goOperations[request.Op]
		if !ok {
			return fmt.Errorf("the driver does not know the operation %q", request.Op)
		}
		if err := replies.Encode(d.answer(operation, request)); err != nil {
			return err
		}
	}
	for _, o := range d.objects {
		_ = o.client.Close() // a case may leave appends that it expects to fail
	}
	return nil
}

func (d *goDriver) answer(operation func(*goCall) (fields, error), request goRequest) fields {
	c := &goCall{goRequest: request, goObject: d.objects[request.On], driver: d}
	if request.TimeoutMs != 0 {
		c.timeout = milliseconds(request.TimeoutMs)
	} else if c.timeout == 0 {
		c.timeout = time.Minute
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	c.ctx = ctx

	answer, err := operation(c)
	if answer == nil {
		answer = fields{}
	}
	if err != nil {
		answer["error"] = describeGoError(err)
	}
	return answer
}

// keep stores the call's objects under the name that the request gives.
func (c *goCall) keep() { c.driver.objects[c.As] = c.goObject }

func (c *goCall) close() (fields, error) {
	switch {
	case c.prefix != nil:
		return nil, c.prefix.Close()
	case c.reader != nil:
		return nil, c.reader.Close()
	case c.writer != nil:
		return nil, c.writer.Close()
	}
	return nil, c.client.Close()
}

// errorTypes has the libraries' class for each reason that is no plain RefusedError.
var errorTypes = map[string]string{
	"NOT_FOUND":   "NotFoundError",
	"EXISTS":      "ExistsError",
	"DELETED":     "DeletedError",
	"FENCED":      "FencedError",
	"TAIL":        "TailMismatchError",
	"TRIMMED":     "TrimmedError",
	"UNCERTAIN":   "UnknownOutcomeError",
	"UNAVAILABLE": "UnavailableError",
	"DATA_LOSS":   "DataLossError",
	"UNSPECIFIED": "Error",
}

// describeGoError names an error as the libraries do. Both follow the reasons of the gRPC API.
func describeGoError(err error) *callError {
	facts := rpc.ToError(err)
	reason := strings.TrimPrefix(facts.Reason.String(), "ERROR_REASON_")
	switch {
	case errors.Is(err, wpd.ErrUncertain): // it takes precedence over its cause
	case errors.Is(err, wpd.ErrStopped):
		reason = "STOPPED"
	case errors.Is(err, wpd.ErrClosed):
		reason = "CLOSED"
	case errors.Is(err, wpd.ErrOtherLog):
		reason = "DELETED"
	}
	errorType, ok := errorTypes[reason]
	if !ok {
		errorType = "RefusedError"
	}
	return &callError{
		Type:     errorType,
		Refused:  errorType != "Error" && isRefusal(errorType),
		Message:  err.Error(),
		Reason:   reason,
		Tail:     wpd.LSN(facts.Tail),
		FirstLSN: wpd.LSN(facts.First),
		Resume:   facts.Resume,
	}
}
