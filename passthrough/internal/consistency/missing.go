package consistency

import (
	"context"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"weir/passthrough/internal/httpclient"
	"weir/proxy"
)

// A segment that a lagging origin does not have yet is retried up to segmentRetries times, at intervals of the target
// duration divided by segmentRetryDivisor.
const segmentRetryDivisor, segmentRetries = 4, 6

// IsExpectedAt reports whether r is for a segment that the named origin should have soon, if it only lags. r may be
// nil.
func (r *Request) IsExpectedAt(origin string) bool {
	if r == nil {
		return false
	}
	_, ok := r.findListing(origin)
	return ok
}

// findListing is Tracker.findListing for the segment that r requests, if any.
func (r *Request) findListing(origin string) (target time.Duration, ok bool) {
	name := path.Base(r.path)
	if slices.Contains([]string{"/", "."}, name) || strings.HasSuffix(name, ".m3u8") {
		return 0, false
	}
	return r.tracker.findListing(r.streamID, name, origin)
}

// retrySegment polls the origin of res for a segment that it does not have yet, if another origin's playlist has listed
// it. That happens after a failover from an origin that was ahead, and this one should have the segment soon.
func (r *Request) retrySegment(ctx context.Context, res Response, origins Origins) Response {
	target, ok := r.findListing(res.Origin)
	if !ok {
		return res
	}
	if body, ok := res.Body.(*httpclient.Body); ok { // once read, it no longer counts toward the origin's load
		body.Peek(maxCachedPlaylistBytes, 0) //nolint:errcheck // the viewer's read repeats it
	}
	for i := range segmentRetries {
		if !proxy.Sleep(ctx, target/segmentRetryDivisor) {
			break
		}
		// the last attempt ignores the budget, since the segment is known to exist
		if !origins.Spend() && i < segmentRetries-1 {
			continue
		}
		found, err := origins.Send(res.Origin)
		if err != nil {
			break
		}
		if found.StatusCode < http.StatusBadRequest {
			res.Body.Close() //nolint:errcheck // the response is discarded
			r.tracker.Found.Add(1)
			return Response{found, res.Origin}
		}
		found.Body.Close() //nolint:errcheck // the response is discarded
	}
	return res
}
