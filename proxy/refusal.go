package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"weir/proxy/format/wire"
)

// A Reason identifies why a request was refused. It is used as a metric label, and maps to one status code per
// protocol.
type Reason string

// The reasons for refusing a request.
const (
	BadRequest      Reason = "bad-request"
	Unauthorized    Reason = "unauthorized"     // missing or wrong credentials; the client may retry
	Forbidden       Reason = "forbidden"        // the credentials do not cover the request
	NotFound        Reason = "not-found"        // the origin has no such path, or no mode serves it
	TooMany         Reason = "too-many"         // the client has reached its session limit
	TooFast         Reason = "too-fast"         // the request rate limit is exceeded
	Full            Reason = "full"             // all slots are in use
	NoBandwidth     Reason = "no-bandwidth"     // -admission.bandwidth or -origin.bandwidth is exhausted
	Draining        Reason = "draining"         // the node is shutting down
	NoOrigin        Reason = "no-origin"        // no origin is configured for the path
	OriginDown      Reason = "origin-down"      // no origin is reachable
	OriginBad       Reason = "origin-bad"       // the origin sent an invalid response
	OriginSlow      Reason = "origin-slow"      // the origin timed out
	OriginRefused   Reason = "origin-refused"   // the origin rejected the edge's credentials
	AuthUnavailable Reason = "no-verdict"       // the authorization service does not respond
	Banned          Reason = "banned"           // the client's address is banned
	Overloaded      Reason = "overloaded"       // the node is short of CPU, memory or file descriptors
	BadTransport    Reason = "bad-transport"    // the RTSP transport is not supported
	ReadOnly        Reason = "read-only"        // the path does not accept publishers
	NoSession       Reason = "no-session"       // the RTSP session is unknown, or belongs to another client
	BadMethod       Reason = "bad-method"       // the method is unknown
	WrongState      Reason = "wrong-state"      // the RTSP method is invalid in this state
	NotAggregate    Reason = "not-aggregate"    // the RTSP method needs a track URL
	OnlyAggregate   Reason = "only-aggregate"   // the RTSP method needs the aggregate URL
	UnknownFeature  Reason = "unknown-feature"  // unsupported RTSP Require or Proxy-Require
	MulticastPause  Reason = "for-all"          // RTSP PAUSE of a multicast session
	NotAcceptable   Reason = "not-acceptable"   // RTSP Accept excludes SDP
	BadBlocksize    Reason = "bad-blocksize"    // RTSP Blocksize is not a positive number
	BadRange        Reason = "bad-range"        // RTSP Range is invalid or outside the asset
	NotLive         Reason = "not-live-content" // the stream is a recording, and no mode serves those
	NeedsSplitter   Reason = "only-split"       // the source is not an RTSP server, and cannot be relayed
	Loop            Reason = "loop"             // the request has already passed through this edge
	PeerChain       Reason = "second-hand"      // a peer requested a stream that this edge pulls from a peer

	MediaNotReady    Reason = "media-not-ready"   // media arrives, but the output waits, usually for a keyframe
	BadMedia         Reason = "bad-media"         // media arrives, but cannot be parsed
	UnsupportedCodec Reason = "unsupported-codec" // the output can carry no track of the stream
	AlreadyPublished Reason = "already-published" // another publisher delivers this path in the same role
	Redirected       Reason = "redirected"        // another edge has room for the viewer
)

// statusByReason maps each Reason to its RTSP and HTTP status. ffmpeg and other players show the reason phrase to their
// users.
var statusByReason = map[Reason]struct {
	rtsp, http  int
	phrase      string
	description string // for the manual
}{
	BadRequest: {400, 400, "Bad Request",
		"The request is malformed."},
	Unauthorized: {401, 401, "Unauthorized",
		"Credentials are missing or wrong. The response carries a challenge."},
	Forbidden: {403, 403, "Forbidden",
		"The credentials have expired or do not cover this path, or a -rule denies the request."},
	NotFound: {404, 404, "Not Found",
		"The origin has no such stream or file, no mode serves it, or a -rule hides it."},
	TooMany: {453, 429, "Too Many Sessions",
		"This address or user has reached its session limit."},
	TooFast: {503, 429, "Too Many Requests",
		"The rate limit for new viewers, or a rule's for requests, is exceeded. See Retry-After."},
	Full: {453, 503, "Capacity Reached",
		"A limit is reached: -admission.max-viewers, the viewers of the stream or its origins, VOD memory " +
			"(-vod.memory, -vod.rtsp-buffer), or connections."},
	NoBandwidth: {453, 503, "Not Enough Bandwidth",
		"The stream's bit rate would exceed -admission.bandwidth or -origin.bandwidth."},
	Draining: {503, 503, "Shutting Down",
		"This node is draining. The viewer should connect to another one."},
	Redirected: {302, 302, "Moved Temporarily",
		"This edge is full, overloaded or draining, and Location names one with room. See -cluster.redirect."},
	NoOrigin: {404, 404, "No Origin For This Path",
		"No origin or source is configured for this path. A multicast group must be in -udpxy."},
	OriginDown: {503, 503, "Origin Down",
		"No origin for this path is reachable."},
	PeerChain: {503, 503, "Peer Pulls From Peer",
		"A peer requested a stream that this edge itself pulls from a peer. The peer falls back to an origin."},
	OriginBad: {502, 502, "Bad Origin",
		"The origin sent an invalid response, or redirected to a server that is not configured."},
	OriginSlow: {504, 504, "Origin Timed Out",
		"The origin did not respond in time."},
	MediaNotReady: {503, 503, "Media Not Ready",
		"The source delivers, but the output still waits, usually for a keyframe. The body says for what."},
	BadMedia: {502, 502, "Unusable Media",
		"The source delivers video that cannot be packaged, such as with an invalid SPS. The body says why."},
	UnsupportedCodec: {415, 415, "Unsupported Codec",
		"This output cannot carry the codecs of the stream. The body names them."},
	OriginRefused: {502, 502, "Origin Refused",
		"The origin rejected the edge's credentials."},
	AuthUnavailable: {503, 503, "Authorization Unavailable",
		"The authorization hook does not respond."},
	Banned: {403, 403, "Temporarily Banned",
		"This address is banned, by an operator or after too many failed logins or bad requests."},
	Overloaded: {503, 503, "Overloaded",
		"This node is short of CPU, memory or file descriptors."},
	BadTransport: {461, 400, "Unsupported Transport",
		"The requested transport is unavailable. Most players try another."},
	ReadOnly: {405, 405, "Method Not Allowed",
		"The path does not accept publishers: it is not below a -publish prefix, or has a configured source."},
	AlreadyPublished: {409, 409, "Already Published",
		"Another encoder is publishing this path in the same role. A second one needs ?backup=1."},
	NoSession: {454, 400, "Session Not Found",
		"The session has ended, or belongs to another viewer."},
	BadMethod: {501, 501, "Not Implemented",
		"The request method is not supported."},
	WrongState: {455, 400, "Method Not Valid In This State",
		"The method is invalid now, such as SETUP while playing."},
	NotAggregate: {459, 400, "Aggregate Operation Not Allowed",
		"The request needs the URL of a single track."},
	OnlyAggregate: {460, 400, "Only Aggregate Operation Allowed",
		"The request needs the URL of the whole stream."},
	UnknownFeature: {551, 501, "Option Not Supported",
		"The player requires an unsupported RTSP extension."},
	MulticastPause: {405, 405, "Method Not Allowed",
		"A multicast session cannot be paused."},
	NotAcceptable: {406, 406, "Not Acceptable",
		"The player's Accept header excludes SDP."},
	BadBlocksize: {416, 400, "Blocksize Not Understood",
		"The Blocksize header is not a positive number."},
	BadRange: {457, 416, "Invalid Range",
		"The requested range is invalid, or outside the VOD asset."},
	NotLive: {404, 404, "Not A Live Stream",
		"The stream is a recording. Over RTSP it needs passthrough in -mode; over HTTP, use -vod or -channel."},
	NeedsSplitter: {501, 501, "Splitter Mode Required",
		"The source is not an RTSP server and cannot be relayed. Add splitter to -mode."},
	Loop: {502, 508, "Loop Detected",
		"The request has already passed through this edge. Check for an origin that points back to it."},
}

// A Refusal is an error that rejects a viewer's request with a status code.
type Refusal struct {
	Reason     Reason
	RetryAfter time.Duration // value of Retry-After; 0 omits the header
	Challenges []string      // WWW-Authenticate values (RFC 9110 §11.6.1), for Unauthorized
	Err        error         // the cause, for logs only; may be nil
	Detail     string        // shown to viewers after the phrase, so it must reveal nothing of the origin
	Location   string        // for Redirected, or a login page; it may hold a token, so never log it
	Status     int           // unless 0, replaces the HTTP status of the reason
	Cookies    []string      // Set-Cookie values, with which an authorization service begins a login; never log them
	Page       *RefusalPage  // that service's body, in place of the phrase; may be nil

	IsOutOfScope bool // the credentials are valid, but for other paths
}

// A RefusalPage is the body of a refusal over HTTP.
type RefusalPage struct {
	Type, Encoding string
	Body           []byte
}

func (p *RefusalPage) write(w http.ResponseWriter, code int) {
	h := w.Header()
	h.Set("Content-Type", cmp.Or(p.Type, "text/plain"))
	h.Set("Content-Length", strconv.Itoa(len(p.Body)))
	if p.Encoding != "" {
		h.Set("Content-Encoding", p.Encoding)
	}
	w.WriteHeader(code)
	w.Write(p.Body) // the client sees a failure
}

// Error returns the reason and the cause. The text is for logs, not for viewers.
func (r *Refusal) Error() string {
	if r.Err != nil {
		return fmt.Sprintf("%s: %v", r.Reason, r.Err)
	}
	return string(r.Reason)
}

// Reasons returns all reasons in sorted order.
func Reasons() []Reason { return slices.Sorted(maps.Keys(statusByReason)) }

// Description explains the reason to operators.
func (r Reason) Description() string { return statusByReason[r].description }

// Unwrap returns r.Err.
func (r *Refusal) Unwrap() error { return r.Err }

// RTSP returns the RTSP status code and reason phrase. An unknown reason yields 500.
func (r *Refusal) RTSP() (code int, phrase string) {
	switch r.Status {
	case http.StatusNotFound, http.StatusGone, http.StatusServiceUnavailable: // others, such as 451, differ in RTSP
		return r.HTTP()
	}
	if c, ok := statusByReason[r.Reason]; ok {
		return c.rtsp, c.phrase
	}
	return http.StatusInternalServerError, "Internal Error"
}

// HTTP returns the HTTP status code and the response body. An unknown reason yields 500.
func (r *Refusal) HTTP() (code int, phrase string) {
	if r.Status != 0 {
		return r.Status, cmp.Or(http.StatusText(r.Status), "Refused")
	}
	if c, ok := statusByReason[r.Reason]; ok {
		return c.http, c.phrase
	}
	return http.StatusInternalServerError, "Internal Error"
}

// Refused returns the Refusal in err's chain. It wraps any other error as OriginSlow if a deadline was exceeded, and
// otherwise as OriginDown.
func Refused(err error) *Refusal {
	var r *Refusal
	switch {
	case errors.As(err, &r):
		return r
	case errors.Is(err, context.DeadlineExceeded):
		return &Refusal{Reason: OriginSlow, RetryAfter: 5 * time.Second, Err: err}
	default:
		return &Refusal{Reason: OriginDown, RetryAfter: 5 * time.Second, Err: err}
	}
}

// Response returns the RTSP response for the refusal. req may be nil.
func (r *Refusal) Response(req *wire.Request) *wire.Response {
	code, phrase := r.RTSP()
	if r.Detail != "" && (r.Reason == BadMedia || r.Reason == NoBandwidth) { // RTSP players show only the phrase
		phrase += fmt.Sprintf(": %.200s", strings.Join(strings.FieldsFunc(r.Detail, unicode.IsControl), " "))
	}
	res := &wire.Response{Code: code, Phrase: phrase}
	if req != nil {
		res.Header.Add("CSeq", req.Header.Get("CSeq"))
	}
	if r.RetryAfter > 0 {
		res.Header.Add("Retry-After", formatSeconds(r.RetryAfter))
	}
	if r.Location != "" {
		res.Header.Add("Location", r.Location)
	}
	for _, c := range r.Challenges {
		res.Header.Add("WWW-Authenticate", c)
	}
	if code == http.StatusMethodNotAllowed { // RFC 2326 §12.4
		allowed := RTSPMethods
		if r.Reason == MulticastPause {
			allowed = strings.Replace(allowed, ", PAUSE", "", 1)
		}
		res.Header.Add("Allow", allowed)
	}
	return res
}

// WriteHTTP writes the HTTP response for the refusal.
func (r *Refusal) WriteHTTP(w http.ResponseWriter) {
	r.Record(w)
	code, phrase := r.HTTP()
	if r.RetryAfter > 0 {
		w.Header().Set("Retry-After", formatSeconds(r.RetryAfter))
	}
	if r.Location != "" {
		w.Header().Set("Location", r.Location)
		w.Header().Set("Cache-Control", "private, no-store")
	}
	for _, c := range r.Challenges {
		w.Header().Add("WWW-Authenticate", c)
	}
	for _, c := range r.Cookies {
		w.Header().Add("Set-Cookie", c)
	}
	if code == http.StatusMethodNotAllowed { // RFC 9110 §15.5.6
		w.Header().Set("Allow", "GET, HEAD, POST, OPTIONS")
	}
	if r.Page != nil {
		r.Page.write(w, code)
		return
	}
	if r.Detail != "" {
		phrase += ": " + r.Detail
	}
	http.Error(w, phrase, code)
}

// A RefusalRecorder is an http.ResponseWriter that records how its request ends.
type RefusalRecorder interface{ RecordRefusal(*Refusal) }

// Record passes the refusal to the RefusalRecorder at or below w. WriteHTTP calls it.
func (r *Refusal) Record(w http.ResponseWriter) {
	switch w := w.(type) {
	case RefusalRecorder:
		w.RecordRefusal(r)
	case interface{ Unwrap() http.ResponseWriter }: // as for http.ResponseController
		r.Record(w.Unwrap())
	}
}

// formatSeconds formats d for Retry-After. It rounds up, so that clients do not retry too early.
func formatSeconds(d time.Duration) string {
	return strconv.Itoa(int((d + time.Second - 1) / time.Second))
}

// Refuse is the Handler after the last mode. It responds to every request with 404.
var Refuse Handler = notFoundHandler{}

type notFoundHandler struct{}

// refuseTimeout limits how long the Refuse handler may take to write its RTSP 404 response.
const refuseTimeout = 10 * time.Second

func (notFoundHandler) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	(&Refusal{Reason: NotFound}).WriteHTTP(w)
}

func (notFoundHandler) ServeRTSP(_ context.Context, c *RTSPConn) {
	defer c.Close()
	c.SetWriteDeadline(time.Now().Add(refuseTimeout)) //nolint:errcheck // Write reports it
	// The client may have disconnected, and the connection is closed anyway.
	_, _ = c.Write((&Refusal{Reason: NotFound}).Response(c.First).Append(nil))
}
