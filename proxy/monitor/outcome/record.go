// Package outcome records how each request or session of a client has ended.
//
// Package front completes a [Record] for each HTTP request. For the other protocols, the ticket of admission control
// completes one for each session (gate.go), and the code that sends a refusal calls [Recorder.Refuse]. Meanwhile, the
// code that talks to origins and peers adds to the record's [Trace].
//
// The [Recorder] classifies each record once, and passes it to the metrics, to the alerts on what viewers get
// (symptoms.go), to the access log, and to the followers of weir tail (tail.go). None of them blocks.
package outcome

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
)

// A Result says whether a client got what it requested, and if not, on which side the cause lies.
type Result string

// The results. Limited and Failed are failures, which the operator has to resolve.
const (
	Served   Result = "served"
	Canceled Result = "canceled" // the client has left early, or was disconnected
	Rejected Result = "rejected" // the request is wrong, lacks credentials, or names nothing that exists
	Limited  Result = "limited"  // a limit is reached
	Failed   Result = "failed"   // the edge or its origins cannot serve a valid request
)

// IsFailure reports whether the result is Limited or Failed.
func (r Result) IsFailure() bool { return r == Limited || r == Failed }

// The reasons that are not those of a refusal.
const (
	OriginStatus proxy.Reason = "origin-status" // the status is an origin's, possibly from the cache
	Truncated    proxy.Reason = "truncated"     // the media has broken off upstream or in the edge
	Closed       proxy.Reason = "closed"        // by the client, an operator or a drain
	OriginClosed proxy.Reason = "origin-closed" // a relayed session, as at the end of a broadcast
	SlowClient   proxy.Reason = "slow-client"   // a write has timed out
	Other        proxy.Reason = "other"         // an error status of the edge that is no refusal
)

// StatusClosed is nginx's status for a request that has ended before its response began.
const StatusClosed = 499

// A GuessError is the cause of a refusal by a limit on wrong passwords or unknown names. Scanners reach such limits, so
// the refusal is no failure.
type GuessError string

// Error returns the cause of the refusal.
func (e GuessError) Error() string { return string(e) }

// An AdmissionError is the cause of a refusal by admission control. Records show it to the operator, so it must be a
// fixed text, which quotes nothing of the request.
type AdmissionError string

// Error returns the cause of the refusal.
func (e AdmissionError) Error() string { return string(e) }

// ErrEventOver is the cause of a refusal after the end of an event, which is no failure. It is the counterpart of
// stream.EventOverHeader for all protocols.
var ErrEventOver = errors.New("the stream has ended")

// A Record describes a request or a session.
type Record struct {
	Start    time.Time
	ID       RequestID
	Viewer   *proxy.Viewer
	Protocol string // such as HTTP/1.1 or RTSP/1.0
	Method   string // PLAY or PUBLISH for a session
	Trace    *Trace // nil if nothing can have been fetched

	Referer, CMCDSession, CMCDStatus string // request headers, as received

	Status  int
	Bytes   int64          // of the body or the media
	Cache   CacheResult    // empty if the cache was not involved
	Refusal *proxy.Refusal // nil unless the edge has sent one
	Reason  proxy.Reason   // why the client was not served in full; classify completes it
	isOver  bool           // the response is a server error with stream.EventOverHeader

	// These are set by the Recorder.
	isOpen   bool // see Recorder.Begin
	isLate   bool // see Recorder.isLate
	edge     string
	result   Result
	upstream upstream
}

// NewRecord starts the record of a request or a session of v.
func NewRecord(v *proxy.Viewer) Record {
	return Record{Start: time.Now(), Viewer: v, Protocol: protocolName(v.Protocol), Method: v.Method}
}

func protocolName(protocol string) string {
	switch protocol {
	case "rtsp":
		return "RTSP/1.0"
	case "http":
		return "HTTP/1.1"
	}
	return strings.ToUpper(protocol)
}

// classify derives the reason and the result of a finished record.
func (r *Record) classify() {
	r.upstream = r.Trace.upstream()
	switch interruption := r.Trace.interruption(); {
	case r.Refusal != nil:
		r.Reason = r.Refusal.Reason
		if e, ok := errors.AsType[originError](r.Refusal); ok && r.upstream.name == "" {
			r.upstream.name = e.origin
		}
	case interruption != "":
		r.Reason = interruption
	case r.Reason == "" && r.Status >= http.StatusBadRequest:
		r.Reason = Other
	}
	r.result = r.resultOfReason()
}

// sendTime returns how long a finished response has waited for its client, or 0 if that is unknown.
func (r *Record) sendTime() time.Duration {
	switch {
	case r.result.IsFailure():
		return 0
	case r.Trace == nil:
		return time.Since(r.Start)
	}
	r.Trace.endWrite(time.Now())
	return time.Duration(r.Trace.writeTime.Load())
}

func (r *Record) resultOfReason() Result {
	if r.isOver || (r.Refusal != nil && errors.Is(r.Refusal, ErrEventOver)) {
		return Canceled
	}
	if r.isAtLimit() {
		if _, isGuess := errors.AsType[GuessError](r.Refusal); !isGuess {
			return Limited
		}
	}
	switch r.Reason {
	case "", proxy.Redirected:
		return Served
	case Closed, OriginClosed, SlowClient:
		return Canceled
	case OriginStatus:
		if isOriginFailure(search.Answer{Verdict: search.OfStatus(r.Status), Status: r.Status}) {
			return Failed
		}
	default:
		if _, isFailure := failureHints[r.Reason]; isFailure {
			return Failed
		}
	}
	return Rejected
}

func (r *Record) isAtLimit() bool {
	switch r.Reason {
	case proxy.Full, proxy.NoBandwidth, proxy.Overloaded, proxy.TooMany, proxy.TooFast:
		return true
	}
	return false
}

// isOriginFailure reports whether an answer shows a problem of the origin, and not of the request.
func isOriginFailure(a search.Answer) bool {
	const optionNotSupported = 551 // RTSP
	switch a.Status {
	case http.StatusNotImplemented, http.StatusHTTPVersionNotSupported, optionNotSupported:
		return false
	}
	isUnable := a.Verdict == search.Broken || a.Verdict == search.Full
	return isUnable || a.IsLogin || a.Status >= http.StatusInternalServerError
}

// detail returns what the viewer was shown, which limit is reached, or why admission control has refused. The causes of
// other refusals may quote a URL.
func (r *Record) detail() string {
	switch {
	case r.Refusal == nil:
		return ""
	case r.Refusal.Detail != "":
		return clip(r.Refusal.Detail, maxText)
	case r.isAtLimit() && r.Refusal.Err != nil:
		return clip(r.Refusal.Err.Error(), maxText)
	}
	cause, _ := errors.AsType[AdmissionError](r.Refusal)
	return string(cause)
}

var statusClasses = [...]string{"none", "1xx", "2xx", "3xx", "4xx", "5xx"}

// statusClass returns the metric label of a status, such as 5xx.
func statusClass(status int) string { return statusClasses[classIndex(status)] }

func classIndex(status int) int {
	if status < 100 || status > 599 {
		return 0
	}
	return status / 100
}

// A CacheResult says how the cache has handled a request.
type CacheResult string

// The cache results.
const (
	CacheHit   CacheResult = "hit"
	CacheStale CacheResult = "stale"
	CacheMiss  CacheResult = "miss"
	CachePass  CacheResult = "pass" // not cacheable
)
