package origin

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"path"
	"strings"
	"time"

	"weir/passthrough/internal/consistency"
	"weir/passthrough/internal/download"
	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/icecast"
	"weir/proxy/traffic/httprule"
)

// maxSignalingBody limits the SDP of a WHEP or WHIP request that is kept for a second origin.
const maxSignalingBody = 64 << 10

// isSignaling reports whether req starts, updates or ends a WHEP or WHIP session (RFC 9725 §4). Unlike other writes,
// it may be repeated at another origin after a refusal.
func isSignaling(req *http.Request) bool {
	switch kind := req.Header.Get("Content-Type"); req.Method {
	case http.MethodPost:
		return strings.HasPrefix(kind, "application/sdp")
	case http.MethodPatch:
		return strings.HasPrefix(kind, "application/trickle-ice-sdpfrag")
	case http.MethodDelete:
		return strings.Contains(req.URL.Path, "/whep/") || strings.Contains(req.URL.Path, "/whip/")
	}
	return false
}

// withRepeatableBody returns req, or a copy with GetBody if it is a signaling request with a small body.
func withRepeatableBody(req *http.Request) (*http.Request, error) {
	isSmall := req.ContentLength > 0 && req.ContentLength <= maxSignalingBody
	if !isSmall || req.GetBody != nil || !isSignaling(req) {
		return req, nil
	}
	defer req.Body.Close() //nolint:errcheck // required by http.RoundTripper
	text := make([]byte, req.ContentLength)
	if _, err := io.ReadFull(req.Body, text); err != nil {
		return nil, &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
	}
	out := *req
	out.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(text)), nil }
	out.Body, _ = out.GetBody()
	return &out, nil
}

// resourceOf returns what req asks for. ok is false if it must not be repeated at other origins.
func (hr *httpRouter) resourceOf(req *http.Request, body *httpclient.RetryableBody) (r search.Resource, ok bool) {
	if !isGetOrHead(req) && !isSignaling(req) || !body.IsEmpty() && req.GetBody == nil {
		return r, false
	}
	file := hr.uplink.Streams.Lookup(req.URL.Path)
	r.Path, r.ListedBy, r.Folder = req.URL.Path, file.Manifest, file.Referrer.Folder
	if hr.opts.Host == "preserve" {
		r.Host = req.Host
	}
	switch kind, mount := playlist.Of(r.Path), icecast.AdminMount(req.URL); {
	case mount != "":
		r.Path, r.Query = path.Dir(r.Path), mount
	case isSignaling(req) && req.Method != http.MethodPost: // a session is below the URL of its offer
		r.Kind, r.ListedBy = search.Segment, path.Dir(r.Path)
	case req.Method == http.MethodPost, hr.streams.IsManifest(r.Path):
		r.Kind, r.Query = search.Manifest, consistency.SelectingQuery(req.URL)
	case file.Rendition != "":
		r.Kind = search.Segment
	case playlist.MayBeContinuous(r.Path):
		r.Kind = search.Stream
	case kind.IsStreamResource(), kind == playlist.Numbered:
		r.Kind = search.Segment
	}
	return r, true
}

// An httpAttempt is the outcome of a request at one origin: a response or an error.
type httpAttempt struct {
	o        *origin
	res      *http.Response
	manifest *consistency.Manifest // nil unless res has one that is compared between origins
	latency  time.Duration         // of the response header
	err      error

	isAnswered bool // the origin has responded, or has failed other than by a timeout
	isOutdated bool // the client has seen a newer manifest
	endsEarly  bool // and this one has ended, while the origin in use is only slow
	// isPremature is set for another packager's playlist while the origin in use is only slow. It counts as outdated.
	isPremature bool
}

func (a httpAttempt) close() {
	if a.res != nil {
		a.res.Body.Close() //nolint:errcheck // the response is discarded
	}
}

func (a httpAttempt) forTracker() consistency.Response {
	return consistency.Response{Response: a.res, Origin: a.o.name, Manifest: a.manifest}
}

// isBetter implements [search.Request.IsBetter]. If no origin has the version of a file that a range request names, the
// client thus receives another version in full.
func (a httpAttempt) isBetter(b httpAttempt) bool {
	switch {
	case a.res == nil || b.res == nil:
		return a.res != nil
	case b.res.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return a.res.StatusCode < http.StatusBadRequest
	case a.endsEarly != b.endsEarly:
		return b.endsEarly
	}
	return a.isOutdated && a.forTracker().IsNewer(b.forTracker())
}

// answerOf classifies an attempt. Errors have already been counted against the origin.
func (rr *retryableRequest) answerOf(a httpAttempt) search.Answer {
	switch {
	case errors.Is(a.err, errLoginDelayed):
		return search.Answer{Verdict: search.Refuses, IsLogin: true}
	case a.err != nil && proxy.Refused(a.err).Reason == proxy.Full: // by its max option or its agent
		return search.Answer{Verdict: search.Full}
	case a.err != nil:
		return search.Answer{Verdict: search.Broken}
	case httprule.IsExpiredLink(rr.req, a.res.StatusCode):
		return search.Answer{Verdict: search.Refuses, Status: a.res.StatusCode}
	}
	answer := search.OfHTTP(a.res)
	answer.IsLogin = a.res.StatusCode == http.StatusUnauthorized && a.o.HasCredentials()
	if isAboutBucket(a.res) {
		answer.Service = a.o.service()
	}
	isOtherVersion := rr.pool != nil && answer.Verdict != search.Lacks &&
		download.IsOtherVersion(rr.req, rr.opts.Version, a.res)
	if isOtherVersion || a.isOutdated {
		answer.Verdict = search.Outdated
	}
	return answer
}

// isAboutBucket reports whether every address of a bucket would respond alike. Another 503 may be that of one node.
func isAboutBucket(res *http.Response) bool {
	switch res.StatusCode {
	case http.StatusForbidden, http.StatusNotFound, http.StatusTooManyRequests:
		return true
	}
	return res.Status == "503 Slow Down"
}

// bridge returns the response of [consistency.Request.Bridge] if no origin has the playlist, or else nil.
func (rr *retryableRequest) bridge(best httpAttempt) *http.Response {
	isMissing := best.res == nil || rr.answerOf(best).Verdict == search.Lacks
	if !isMissing || rr.req.Method != http.MethodGet {
		return nil
	}
	var lacking []string
	if rr.race != nil {
		lacking = rr.race.Lacking()
	}
	res := rr.stream.Bridge(lacking)
	if res != nil {
		res.Request = rr.req
	}
	return res
}

var errAtLimit = &proxy.Refusal{Reason: proxy.Full, RetryAfter: retryAfter}

// remember records what the response to serve says about later requests: the sessions that it starts, and the origin
// of the segments that it lists or of the rest of the file. It also lists a progressive stream for operators.
func (rr *retryableRequest) remember(a httpAttempt, pool *pool) {
	hr, response := rr.router, a.forTracker()
	hr.streams.RecordCreated(rr.req, pool.id, response)
	rr.stream.RecordSessions(rr.req, response)
	rr.stream.Serve(response, rr.poor.Status/100 == 2 && rr.poor.Origin != a.o.name)
	rr.stream.TimeSegment(response, a.latency)
	hr.downloads.Record(rr.req, a.res, a.o.name)
	if segment := response.LastSegment(rr.req.URL); segment != "" {
		rr.search.Lists(segment)
	}
	if rr.isNewMount && isAtSourceLimit(a.res) {
		hr.recorder.markFull(a.o, sourceLimitTTL)
	}
	if rr.isSearchable && isProgressive(rr.search.Resource, a.res) {
		a.o.listStream(rr.req.Context(), rr.req.URL.Path)
	}
}

// isProgressive reports whether res is media of unknown length, such as an Icecast mount, whose name need not show it.
func isProgressive(r search.Resource, res *http.Response) bool {
	if res.StatusCode != http.StatusOK || res.ContentLength >= 0 {
		return false
	}
	kind, _, _ := strings.Cut(res.Header.Get("Content-Type"), "/")
	isMedia := kind == "audio" || kind == "video" || res.Header.Get("Icy-Name") != ""
	return r.Kind == search.Stream || r.Kind == search.File && isMedia
}
