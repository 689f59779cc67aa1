package drivers

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/base/uncleared"
)

// httpRange returns the Range header for a range. For an empty range it asks for one byte, because HTTP has no empty
// range. For a length above any object's size it asks for the rest, because offset + length could overflow.
func httpRange(offset, length int64) (string, error) {
	switch {
	case offset < 0 || length < 0:
		return "", fmt.Errorf("negative range: offset %d, length %d", offset, length)
	case length > blobstore.ObjectBytesMax:
		return fmt.Sprintf("bytes=%d-", offset), nil
	}
	return fmt.Sprintf("bytes=%d-%d", offset, offset+max(length, 1)-1), nil
}

// readBody reads the requested part of an object, and closes the body. contentLength is the body's length, or -1 if it
// is unknown. It allocates only as much as the body holds, because the reported object size may be wrong.
func readBody(ctx context.Context, body io.ReadCloser, contentRange string, contentLength, offset, length int64) ([]byte, int64, error) {
	defer body.Close() // read only, so the error does not matter
	if offset > 0 && contentRange == fmt.Sprintf("bytes %d-%d/%d", offset, offset-1, offset) {
		return []byte{}, offset, nil // Azurite's answer to a range at the end; other stores refuse it
	}
	size := contentLength
	switch total, ok := strings.CutPrefix(contentRange, fmt.Sprintf("bytes %d-", offset)); {
	case ok:
		_, total, _ = strings.Cut(total, "/")
		var err error
		if size, err = strconv.ParseInt(total, 10, 64); err != nil || size <= offset && contentLength > 0 {
			size = -1
		}
	case contentRange != "", offset > 0:
		size = -1
	}
	if size < 0 {
		return nil, 0, fmt.Errorf("the store answers a range from %d on with Content-Range %q, want bytes %d-LAST/SIZE",
			offset, contentRange, offset)
	}
	want := max(min(length, size-offset), 0)
	if contentLength < 0 {
		data, err := io.ReadAll(io.LimitReader(body, want))
		return data, size, err
	}
	if want > contentLength {
		return nil, 0, fmt.Errorf("%d bytes of %d at %d: %w", contentLength, want, offset, blobstore.ErrShort)
	}
	data := uncleared.Bytes(int(want))
	if n, err := storecall.ReadFull(ctx, body, data); err != nil {
		return nil, 0, fmt.Errorf("%d bytes of %d: %w", n, want, err)
	}
	return data, size, nil
}

// pastEnd distinguishes a range past the end, which stores refuse, from other failures. If the object ends before
// offset, it returns no data and no error. It calls size if the refusal does not give the object's size.
func pastEnd(err error, offset int64, size func() (int64, error)) ([]byte, int64, error) {
	a, ok := blobstore.AnswerOf(err)
	if !ok || a.Status != http.StatusRequestedRangeNotSatisfiable {
		return nil, 0, blobstore.ClassifyObject(err)
	}
	n, perr := strconv.ParseInt(strings.TrimPrefix(a.Header.Get("Content-Range"), "bytes */"), 10, 64)
	if perr != nil {
		if n, perr = size(); perr != nil {
			return nil, 0, fmt.Errorf("%w; and its size: %w", err, blobstore.ClassifyObject(perr))
		}
	}
	if offset < n {
		return nil, 0, fmt.Errorf("the store refuses a range from %d on of %d bytes: %w", offset, n, err)
	}
	return []byte{}, n, nil
}
