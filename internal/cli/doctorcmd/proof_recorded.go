package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/fragment"
)

// recording returns a context in which all buckets tell r of their requests. With model, they behave like S3, and
// journal buckets like zonal ones.
func recording(ctx context.Context, r recorder, model bool) context.Context {
	defaults := blobstore.OpenDefaultsOf(ctx)
	defaults.Wrap = func(raw blobstore.Raw) blobstore.Raw {
		if !model {
			return recorded{raw, raw, r}
		}
		zonal := cloudmodel.New(unowned{raw}, cloudmodel.Zonal(false), rand.Uint64())
		return modelStore{recorded{cloudmodel.New(raw, cloudmodel.S3(), rand.Uint64()), zonal, r}}
	}
	return blobstore.WithOpenDefaults(ctx, defaults)
}

// recorded is a store whose requests pass a recorder.
type recorded struct {
	blobstore.Raw
	journals blobstore.Raw // gets the requests for the keys of journal buckets
	recorder recorder
}

// storeOf tells by a key what a bucket is for, because its wrapper does not learn its URL.
func (s recorded) storeOf(key string) blobstore.Raw {
	if strings.Contains(key, "/"+partJournal) {
		return s.journals
	}
	return s.Raw
}

// modelStore has two models of one store.
type modelStore struct{ recorded }

func (s modelStore) Close() error { return errors.Join(s.journals.Close(), s.Raw.Close()) }

// unowned is a store that its other user closes.
type unowned struct{ blobstore.Raw }

func (unowned) Close() error { return nil }

// do sends a request with send, which fills in what is special to its kind.
func (s recorded) do(ctx context.Context, q request, send func(*answer) error) error {
	began, err := s.recorder.begin(q)
	if err != nil {
		return err
	}
	a := answer{Request: q, Began: began}
	start := time.Now()
	err = send(&a)
	if a.Took == 0 {
		a.Took = time.Since(start)
	}
	switch {
	case err == nil:
		a.Outcome = succeeded
	case errors.Is(err, fs.ErrExist):
		a.Outcome = exists
	case errors.Is(err, fs.ErrNotExist):
		a.Outcome = missing
	case errors.Is(ctx.Err(), context.Canceled):
		a.Outcome = cancelled
	default:
		a.Outcome = failed
		a.Failure = failureOf(err)
	}
	s.recorder.end(a)
	return err
}

var plainCode = regexp.MustCompile(`^[A-Za-z]{1,40}$`)

// failureOf describes an error without its text, which may name the bucket, the account or a key's id.
func failureOf(err error) string {
	status, code, answered := blobstore.Told(err)
	switch {
	case answered && plainCode.MatchString(code):
		return fmt.Sprintf("status %d %s", status, code)
	case answered:
		return fmt.Sprintf("status %d", status)
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	}
	return "no status"
}

func (s recorded) Create(ctx context.Context, key string, parts [][]byte) error {
	return s.do(ctx, request{Kind: kindCreate, Key: key}, func(a *answer) error {
		a.Content.Sum = fragment.Checksum(parts...)
		for _, p := range parts {
			a.Content.Size += int64(len(p))
		}
		return s.storeOf(key).Create(ctx, key, parts)
	})
}

func (s recorded) ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error) {
	err = s.do(ctx, request{Kind: kindRead, Key: key}, func(a *answer) (err error) {
		data, size, err = s.storeOf(key).ReadRange(ctx, key, offset, length)
		a.Content = content{Size: size, Sum: fragment.Checksum(data)}
		a.Whole = offset == 0 && int64(len(data)) == size
		return err
	})
	return data, size, err
}

func (s recorded) Delete(ctx context.Context, key string) error {
	return s.do(ctx, request{Kind: kindDelete, Key: key}, func(*answer) error { return s.storeOf(key).Delete(ctx, key) })
}

func (s recorded) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		err := s.do(ctx, request{Kind: kindList, Key: prefix, After: after}, func(a *answer) error {
			start := time.Now()
			for key, err := range s.storeOf(prefix).List(ctx, prefix, after) {
				if err != nil {
					return err
				}
				if a.Took == 0 {
					a.Took = time.Since(start)
				}
				if key != "" {
					a.Keys = append(a.Keys, key)
				}
				if !yield(key, nil) {
					return nil
				}
			}
			a.Whole = true
			return nil
		})
		if err != nil {
			yield("", err)
		}
	}
}
