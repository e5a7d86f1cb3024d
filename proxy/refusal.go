package proxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/proxy/wire"
)

// A Reason says why a viewer was refused. It is the label of counters and has
// one code per protocol.
type Reason string

// The reasons there are.
const (
	BadRequest      Reason = "bad-request"
	Unauthorized    Reason = "unauthorized"     // no or bad credentials; may try again
	Forbidden       Reason = "forbidden"        // not for this viewer
	NotFound        Reason = "not-found"        // the origin says so, or no rung takes it
	TooMany         Reason = "too-many"         // this viewer has enough sessions
	TooFast         Reason = "too-fast"         // rate of requests
	Full            Reason = "full"             // all places are taken
	NoBandwidth     Reason = "no-bandwidth"     // -admission.bandwidth is used up
	Draining        Reason = "draining"         // this node is about to go
	NoOrigin        Reason = "no-origin"        // none is configured for this path
	OriginDown      Reason = "origin-down"      // none answers
	OriginBad       Reason = "origin-bad"       // it answered nonsense
	OriginSlow      Reason = "origin-slow"      // it did not answer in time
	OriginRefused   Reason = "origin-refused"   // it did not let the edge in
	AuthUnavailable Reason = "no-verdict"       // who is to say whether the viewer may come in does not answer
	Banned          Reason = "banned"           // this address has been refused too often
	Overloaded      Reason = "overloaded"       // this node is short of CPU, memory or files
	BadTransport    Reason = "bad-transport"    // RTSP transport not to be had
	ReadOnly        Reason = "read-only"        // viewers do not publish
	NoSession       Reason = "no-session"       // an RTSP session that is not known, or another viewer's
	BadMethod       Reason = "bad-method"       // a request of a kind that nobody here knows
	WrongState      Reason = "wrong-state"      // RTSP: not now, such as SETUP while playing
	NotAggregate    Reason = "not-aggregate"    // RTSP: for one track, and the URL is that of several
	OnlyAggregate   Reason = "only-aggregate"   // RTSP: for all tracks, and the URL is that of one
	UnknownFeature  Reason = "unknown-feature"  // RTSP Require or Proxy-Require
	MulticastPause  Reason = "for-all"          // RTSP: PAUSE of a multicast
	NotAcceptable   Reason = "not-acceptable"   // RTSP Accept without SDP
	BadBlocksize    Reason = "bad-blocksize"    // RTSP Blocksize that is no number
	BadRange        Reason = "bad-range"        // RTSP Range that is not in the film
	NotLive         Reason = "not-live-content" // a stored stream, and no rung for it
	NeedsSplitter   Reason = "only-split"       // the source is no RTSP server, and is to be relayed
	Loop            Reason = "loop"             // the request has been here before
	PeerChain       Reason = "second-hand"      // a peer asks for what this edge itself has from a peer
)

// codes is the one table from a reason to each protocol's answer. The sentence
// is the reason phrase: ffmpeg and others show it to their user.
var statusByReason = map[Reason]struct {
	rtsp, http int
	phrase     string
	means      string // for operators, in the manual
}{
	BadRequest:      {400, 400, "Bad Request", "The request cannot be read. Its sender is at fault."},
	Unauthorized:    {401, 401, "Unauthorized", "Credentials are missing or wrong. The answer has a challenge."},
	Forbidden:       {403, 403, "Forbidden", "The credentials are good for something else, or have expired."},
	NotFound:        {404, 404, "Not Found", "The origin has no such stream or file, or no mode serves it."},
	TooMany:         {453, 429, "Too Many Sessions", "This address or name has as many viewers as it may have."},
	TooFast:         {503, 429, "Too Many Requests", "Too many viewers begin at once. Retry-After says when to come back."},
	Full:            {453, 503, "No Place Left", "All places of -admission.viewers, of the stream, or of the origins are taken, films have no room in -splitter.title-memory or -splitter.window, or there are too many connections."},
	NoBandwidth:     {453, 503, "Not Enough Bandwidth", "What the viewer needs does not fit into -admission.bandwidth."},
	Draining:        {503, 503, "Going Away", "This node is about to stop. Another one takes the viewer."},
	NoOrigin:        {404, 404, "No Origin For This Path", "No origin is configured for this path. If it names a group, that is not in -splitter.groups."},
	OriginDown:      {503, 503, "Origin Down", "No origin for this path can be reached."},
	PeerChain:       {503, 503, "Second Hand", "Another edge asked for what this edge itself has from an edge. It asks an origin then."},
	OriginBad:       {502, 502, "Bad Origin", "The origin answered nonsense, or redirected to a server that is not configured."},
	OriginSlow:      {504, 504, "Origin Timed Out", "The origin did not answer in time."},
	OriginRefused:   {502, 502, "Origin Refused", "The origin did not accept the edge's credentials."},
	AuthUnavailable: {503, 503, "Authorization Unavailable", "The hook that decides about viewers does not answer."},
	Banned:          {403, 403, "Forbidden For Now", "This address is shut out: an operator has banned it, or it sent too many bad passwords or requests."},
	Overloaded:      {503, 503, "Overloaded", "This node is short of CPU, memory or file descriptors."},
	BadTransport:    {461, 400, "Unsupported Transport", "The transport that the player wants is not to be had. Players try another one."},
	ReadOnly:        {405, 405, "Method Not Allowed", "Viewers cannot publish."},
	NoSession:       {454, 400, "Session Not Found", "The session has ended, or belongs to another viewer."},
	BadMethod:       {501, 501, "Not Implemented", "Nobody here knows a request of this kind."},
	WrongState:      {455, 400, "Method Not Valid In This State", "The request does not fit now, such as SETUP while playing."},
	NotAggregate:    {459, 400, "Aggregate Operation Not Allowed", "The request is for one track, and its URL means several."},
	OnlyAggregate:   {460, 400, "Only Aggregate Operation Allowed", "The request is for all tracks, and its URL means one."},
	UnknownFeature:  {551, 501, "Option Not Supported", "The player requires an extension that Weir does not know."},
	MulticastPause:  {405, 405, "Method Not Allowed", "A multicast is sent to all its viewers at once. Nobody can pause it."},
	NotAcceptable:   {406, 406, "Not Acceptable", "The player takes no description in SDP, and there is no other."},
	BadBlocksize:    {416, 400, "Blocksize Not Understood", "The player asks for packets of a size that is no number."},
	BadRange:        {457, 416, "Invalid Range", "The player asks for a part that a film does not have."},
	NotLive:         {404, 404, "Not A Live Stream", "The stream is a recording, and -mode has no passthrough."},
	NeedsSplitter:   {501, 501, "Needs Mode Splitter", "The stream's source is no RTSP server. -mode needs splitter, which alone can serve it."},
	Loop:            {502, 508, "Loop Detected", "The request has been here before: an origin leads back to this edge."},
}

// A Refusal is the error of everything that says no to a viewer.
type Refusal struct {
	Reason     Reason
	RetryAfter time.Duration // when to come back; 0 says nothing about it
	Challenges []string      // values of WWW-Authenticate (RFC 9110 §11.6.1), for Unauthorized
	Err        error         // what happened, for the log; may be nil; never shown to the viewer
}

// Error is for logs.
func (r *Refusal) Error() string {
	if r.Err != nil {
		return fmt.Sprintf("%s: %v", r.Reason, r.Err)
	}
	return string(r.Reason)
}

// Reasons returns all reasons that there are, sorted.
func Reasons() []Reason { return slices.Sorted(maps.Keys(statusByReason)) }

// Means says what has happened, for people who run a node.
func (r Reason) Description() string { return statusByReason[r].means }

// Unwrap returns Err.
func (r *Refusal) Unwrap() error { return r.Err }

// RTSP returns the status code and reason phrase for an RTSP viewer. A reason
// that is not in the table is 500.
func (r *Refusal) RTSP() (code int, phrase string) {
	if c, ok := statusByReason[r.Reason]; ok {
		return c.rtsp, c.phrase
	}
	return http.StatusInternalServerError, "Internal Error"
}

// HTTP returns the status code and a sentence for an HTTP viewer; 500 as above.
func (r *Refusal) HTTP() (code int, phrase string) {
	if c, ok := statusByReason[r.Reason]; ok {
		return c.http, c.phrase
	}
	return http.StatusInternalServerError, "Internal Error"
}

// Refused returns err as a Refusal. What is none becomes OriginSlow if a
// deadline ran out and OriginDown otherwise.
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

// Response returns the refusal as the answer to an RTSP request; req may be nil.
func (r *Refusal) Response(req *wire.Request) *wire.Response {
	code, phrase := r.RTSP()
	res := &wire.Response{Code: code, Phrase: phrase}
	if req != nil {
		res.Header.Add("CSeq", req.Header.Get("CSeq"))
	}
	if r.RetryAfter > 0 {
		res.Header.Add("Retry-After", formatSeconds(r.RetryAfter))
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

// WriteHTTP answers an HTTP request with the refusal.
func (r *Refusal) WriteHTTP(w http.ResponseWriter) {
	code, phrase := r.HTTP()
	if r.RetryAfter > 0 {
		w.Header().Set("Retry-After", formatSeconds(r.RetryAfter))
	}
	for _, c := range r.Challenges {
		w.Header().Add("WWW-Authenticate", c)
	}
	if code == http.StatusMethodNotAllowed { // RFC 9110 §15.5.6
		w.Header().Set("Allow", "GET, HEAD, POST, OPTIONS")
	}
	http.Error(w, phrase, code)
}

// seconds rounds up, so that nobody comes back too early.
func formatSeconds(d time.Duration) string {
	return strconv.Itoa(int((d + time.Second - 1) / time.Second))
}

// Refuse stands below the last rung: it answers everything with 404.
var Refuse Handler = notFoundHandler{}

type notFoundHandler struct{}

// refuseTimeout bounds the write of the RTSP response.
const refuseTimeout = 10 * time.Second

func (notFoundHandler) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	(&Refusal{Reason: NotFound}).WriteHTTP(w)
}

func (notFoundHandler) ServeRTSP(_ context.Context, c *RTSPConn) {
	defer c.Close()
	c.SetWriteDeadline(time.Now().Add(refuseTimeout)) //nolint:errcheck // Write reports it
	// The viewer may have gone already; there is nobody else to tell.
	_, _ = c.Write((&Refusal{Reason: NotFound}).Response(c.First).Append(nil))
}
