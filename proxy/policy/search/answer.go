package search

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// A Verdict is what an origin's answer to a request means. The later a verdict is declared, the more it says about the
// stream: a full origin may have it, and one that refuses the viewer shows what the viewer can change.
type Verdict uint8

// The verdicts. Only Broken counts against an origin's health.
const (
	Broken   Verdict = iota // no response, an invalid one, or a server error
	Lacks                   // the origin does not have this stream or file
	Full                    // the origin takes no more viewers for now
	Refuses                 // the origin rejects this viewer or this request
	Outdated                // the origin has an older playlist than the viewer has seen, or another version of the file
	Served                  // includes redirects
)

// An Answer is an origin's classified response, or its failure to respond.
type Answer struct {
	Verdict    Verdict
	Status     int           // 0 without a response
	RetryAfter time.Duration // 0 if the origin gives none
	// Err is the cause of a Broken verdict. It counts against the origin only if another one serves the request,
	// because a request that fails everywhere could otherwise eject all origins. It is nil if it has already been
	// counted.
	Err error
	// IsLogin reports that the origin has rejected the edge's own credentials, which says nothing about the viewer.
	IsLogin bool
	// Service is that of the origin's Candidate if the answer holds for all of its addresses, and otherwise empty.
	Service string
}

// Status codes that net/http has no name for.
const (
	statusNotEnoughBandwidth = 453 // RTSP
	statusBandwidthExceeded  = 509 // Apache and cPanel
)

// OfRTSP classifies the status of the response to an RTSP request.
func OfRTSP(method string, status int, retryAfter time.Duration) Answer {
	verdict := OfStatus(status)
	switch {
	case status != http.StatusBadRequest:
	case method == "DESCRIBE": // MediaMTX, for a path that it has no configuration for
		verdict = Lacks
	default: // MediaMTX at maxReaders
		verdict = Full
	}
	return newAnswer(verdict, status, retryAfter)
}

// OfHTTP classifies the response to an HTTP request.
func OfHTTP(res *http.Response) Answer {
	status, verdict := res.StatusCode, OfStatus(res.StatusCode)
	if verdict == Served {
		return Answer{Verdict: Served, Status: status}
	}
	switch server := res.Header.Get("Server"); {
	case server == "mediamtx" && (status == http.StatusInternalServerError || status == http.StatusBadRequest):
		verdict = Full // at maxReaders, for HLS and WHEP
	case strings.HasPrefix(server, "Icecast") && status == http.StatusBadRequest: // for a command about another's mount
		verdict = Lacks
	case status != http.StatusForbidden:
	case strings.HasPrefix(server, "Icecast"): // at max-listeners; it asks for a password with 401
		verdict = Full
	case isObjectStoreError(res.Header): // for a missing key in a bucket that may not be listed
		verdict = Lacks
	}
	return newAnswer(verdict, status, ParseRetryAfter(res.Header.Get("Retry-After")))
}

// OfRTMPHandshake classifies the error of a handshake on an established connection. At max_connections, nginx-rtmp and
// SRS close it. So does a TCP proxy whose server is dead, so Full needs other signs of life.
func OfRTMPHandshake(err error) Verdict {
	op, isSocketError := errors.AsType[*net.OpError](err)
	isReset := isSocketError && !op.Timeout()
	if isReset || errors.Is(err, io.EOF) {
		return Full
	}
	return Broken
}

// isObjectStoreError reports whether an error response comes from S3, or is XML like those of other object stores.
func isObjectStoreError(h http.Header) bool {
	return h.Get("X-Amz-Request-Id") != "" || strings.HasPrefix(h.Get("Content-Type"), "application/xml")
}

// ParseRetryAfter returns the delay of a Retry-After header (RFC 9110 §10.2.3), or 0 if it is invalid.
func ParseRetryAfter(value string) time.Duration {
	if strings.HasSuffix(value, "GMT") {
		at, _ := http.ParseTime(value)
		return max(0, time.Until(at))
	}
	seconds, err := strconv.ParseUint(value, 10, 16)
	if err != nil {
		return 0
	}
	return time.Duration(seconds) * time.Second
}

// OfStatus classifies the status codes that RTSP and HTTP have in common.
func OfStatus(status int) Verdict {
	switch status {
	case http.StatusNotFound, http.StatusGone:
		return Lacks
	case statusNotEnoughBandwidth, statusBandwidthExceeded, http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return Full
	case http.StatusInternalServerError, http.StatusBadGateway, http.StatusGatewayTimeout:
		return Broken
	}
	if status >= http.StatusBadRequest {
		return Refuses
	}
	return Served
}

func newAnswer(verdict Verdict, status int, retryAfter time.Duration) Answer {
	a := Answer{Verdict: verdict, Status: status, RetryAfter: retryAfter}
	if verdict == Broken {
		a.Err = serverError(status)
	}
	return a
}

// A serverError is the status of a Broken answer.
type serverError int

func (e serverError) Error() string {
	return "status " + strconv.Itoa(int(e)) + " for a request that another origin served"
}

// isRedirect reports whether the origin has sent the viewer elsewhere, and so need not have the stream itself.
func (a Answer) isRedirect() bool {
	return a.Status/100 == 3 && a.Status != http.StatusNotModified
}

func (a Answer) isChallenge() bool { return a.Status == http.StatusUnauthorized }

// isCertainlyFull reports whether the status can only mean that the origin is full. The others are also used for a
// stream whose source is down, or for a bad request.
func (a Answer) isCertainlyFull() bool {
	return a.Status == statusNotEnoughBandwidth || a.Status == statusBandwidthExceeded
}
