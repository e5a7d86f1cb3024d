package outcome

import (
	"fmt"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/alert"
)

const (
	// minLateWait spares requests the lookup of their segment's duration.
	minLateWait = 500 * time.Millisecond
	// lateFactor leaves out an origin that lists segments early, and sends each one as it is encoded. The wait for such
	// a segment is about its duration.
	lateFactor = 1.2
	// minLateBuckets is how many buckets of a slidingWindow must have late segments. One slow response makes all
	// viewers wait at once, and their buffers cover it.
	minLateBuckets = 3
)

// lateReason is the Reason of the alerts on late segments.
const lateReason proxy.Reason = "late-segments"

// isLate reports whether a served request has waited for upstream for longer than its live segment lasts.
func (r *Recorder) isLate(rec *Record) bool {
	wait := rec.upstreamWait()
	if wait < minLateWait || r.cfg.LiveSegmentDuration == nil {
		return false
	}
	duration := r.cfg.LiveSegmentDuration(rec.Viewer.Path)
	return duration > 0 && wait.Seconds() > lateFactor*duration.Seconds()
}

// upstreamWait returns how long a finished request has waited for the header and the body of an origin or a peer. That
// excludes the writes to its client, and the part of a shared fill that preceded the request.
func (r *Record) upstreamWait() time.Duration {
	if r.Trace == nil || r.upstream.name == "" {
		return 0
	}
	return min(r.upstream.wait, time.Since(r.Start)) + time.Duration(r.Trace.bodyWait.Load())
}

// lateBuckets returns how many buckets of the stream's window have late segments.
func (w *watchedStream) lateBuckets(now time.Time) (n int) {
	for _, t := range w.window.all(now) {
		if t.failures[late].total > 0 {
			n++
		}
	}
	return n
}

func (f *finding) lateAlert() alert.Alert {
	origin := f.mainCause().origin
	return alert.Alert{
		Kind: alert.OriginSlow, Path: f.stream, Since: f.since, Reason: string(lateReason), NeedsLog: true,
		Message: fmt.Sprintf("viewers wait for the origin (%s) longer than its live segments last; check its load and "+
			"the link to it", origin),
		Error: fmt.Sprintf("%d of %d requests in the last %v; weir tail shows their times",
			f.total, f.served, windowDuration),
	}
}
