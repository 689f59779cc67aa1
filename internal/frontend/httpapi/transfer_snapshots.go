package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func (x transferRoutes) putSnapshot(w http.ResponseWriter, r *http.Request) error {
	query, err := parseParameters(r.URL.RawQuery, "before", "through", "life", "keep", "trim", "metadata", "bytes")
	if err != nil {
		return err
	}
	boundary, err := parseBoundary(query)
	if err != nil {
		return err
	}
	keep, err := parseCount(query, "keep", 1)
	if err != nil {
		return err
	}
	trim, err := parseSwitch(query, "trim")
	if err != nil {
		return err
	}
	auth.From(r.Context()).Audit("next_lsn", uint64(boundary.next))
	auth.From(r.Context()).Audit("trim", trim)
	body, err := x.server.newUploadBody(r, query, math.MaxInt64)
	if err != nil {
		return err
	}
	upload := logservice.SnapshotUpload{Keep: int(min(keep, math.MaxInt32)), Trim: trim, Metadata: query.Get("metadata"), Data: body}
	st, err := x.find(r, func(ctx context.Context, st stream) (err error) {
		if upload.Generation, err = st.writerGeneration(r.Header); err != nil {
			return err
		}
		upload.Next, err = x.server.locate(ctx, st, boundary)
		return err
	})
	if err != nil {
		return err
	}
	info, err := x.transfers.SaveSnapshot(r.Context(), st.transferCall(r), upload)
	if err != nil {
		return body.explain(err)
	}
	w.Header().Set("Content-Type", jsonType)
	_ = jsonlines.NewEncoder(w).Encode(jsonlines.SnapshotOf(info)) // fails only if the client has left
	return nil
}

// parseBoundary returns the position after the entries that a snapshot includes.
func parseBoundary(query url.Values) (p position, err error) {
	if query.Has("before") == query.Has("through") {
		return p, badRequest("want one of before and through, to say which entries the snapshot includes")
	}
	if p.life, err = lifeIn(query); err != nil {
		return p, err
	}
	if query.Has("through") {
		last, err := parseCount(query, "through", 0)
		p.next = fragment.LSN(last) + 1
		return p, err
	}
	if offset, err := parsePosition(query.Get("before")); err == nil {
		return position{next: offset.next, life: cmp.Or(offset.life, p.life)}, nil
	}
	next, err := parseCount(query, "before", 1)
	if err != nil {
		return p, fmt.Errorf("%w, or a Stream-Next-Offset", err)
	}
	p.next = fragment.LSN(next)
	return p, nil
}

// snapshotID reads a query that may only have the id of a snapshot. It returns 0 if that is absent.
func snapshotID(r *http.Request) (fragment.LogID, error) {
	query, err := parseParameters(r.URL.RawQuery, "id")
	if err != nil {
		return 0, err
	}
	id, err := parseCount(query, "id", 1)
	return fragment.LogID(id), err
}

func (x transferRoutes) getSnapshot(w http.ResponseWriter, r *http.Request) error {
	if err := checkNoRange(r); err != nil {
		return err
	}
	id, err := snapshotID(r)
	if err != nil {
		return err
	}
	st, err := x.find(r, nil)
	if err != nil {
		return err
	}
	info, data, err := x.transfers.OpenSnapshot(r.Context(), st.transferCall(r), id)
	if err != nil {
		return explainDamage(err)
	}
	if data == nil {
		return Errorf(http.StatusNotFound, "log %q has no snapshot: read its entries with from=1", st.name)
	}
	defer data.Close()
	h := http.Header{}
	st.setLife(h)
	st.setPosition(h, info.Next, false)
	h.Set("Snapshot-Id", strconv.FormatUint(uint64(info.ID), 10))
	h.Set("Snapshot-Next-Lsn", strconv.FormatUint(uint64(info.Next), 10))
	if info.Metadata != "" { // without a plus sign, every decoder of percent signs agrees
		h.Set("Snapshot-Metadata", strings.ReplaceAll(url.QueryEscape(info.Metadata), "+", "%20"))
	}
	return explainDamage(x.server.sendDownload(w, r, h, info.Size, data))
}

// explainDamage keeps a damaged snapshot from getting 410, after which a client asks for that snapshot again.
func explainDamage(err error) error {
	if errs.Has[*api.DataLossError](err) {
		return Errorf(http.StatusFailedDependency, "%v", err)
	}
	return err
}

func (x transferRoutes) deleteSnapshot(w http.ResponseWriter, r *http.Request) error {
	id, err := snapshotID(r)
	if err != nil {
		return err
	}
	if id == 0 {
		return badRequest("id is missing; GET /v1/snapshots/NAME lists the ids")
	}
	auth.From(r.Context()).Audit("snapshot_id", uint64(id))
	_, err = x.find(r, func(ctx context.Context, st stream) error { return x.snapshots.DeleteSnapshot(ctx, st.ID, id) })
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

func (x transferRoutes) listSnapshots(w http.ResponseWriter, r *http.Request) error {
	query, err := parseParameters(r.URL.RawQuery, "strict")
	if err != nil {
		return err
	}
	strict, err := parseStrict(query)
	if err != nil {
		return err
	}
	var body bytes.Buffer
	err = x.server.on(r.Context(), r.PathValue("name"), func(ctx context.Context, st stream) error {
		all, err := x.snapshots.ListSnapshots(ctx, logservice.SnapshotListing{Log: st.ID, AllowStale: !strict})
		if err != nil {
			return err
		}
		lines := jsonlines.NewEncoder(&body)
		for _, info := range all {
			if err := lines.Encode(jsonlines.SnapshotOf(info)); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		_ = newLinesWriter(w, r).write(body.Bytes(), true) // fails only if the client has left
	}
	return err
}
