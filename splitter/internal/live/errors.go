package live

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/rtspclient"
)

var (
	// ErrVOD is the error for a path that is a recording and not a live stream. The next mode serves it.
	ErrVOD = errors.New("the stream is a recording")
	// ErrViewerChallenged is wrapped if an origin asks for a password, and the edge has none for it. Viewers may have
	// their own, so a pull cannot be shared, and only a relayed session can play.
	ErrViewerChallenged = errors.New("the origin asks each viewer for credentials")
	// ErrOriginDraining ends a Source whose origin wants its sessions to move to another one.
	ErrOriginDraining = errors.New("the origin is draining")
	// ErrRetryOverTCP is the error of HandshakeSource.Setup if only a new connection can fall back to TCP.
	ErrRetryOverTCP = errors.New("the origin set up another transport than requested")

	// ErrHandshake is wrapped when an RTMP server fails before it has learned what the client wants.
	ErrHandshake = errors.New("RTMP handshake")
	// ErrNotSent is wrapped when an RTMP origin neither refuses a stream nor sends it.
	ErrNotSent = errors.New("the origin does not send the stream")
	// ErrNoMedia is wrapped when a source sends nothing in time.
	ErrNoMedia = errors.New("no media received")
	// ErrNoSupportedTrack is wrapped when no track of a source can be converted to RTP.
	ErrNoSupportedTrack = errors.New("no supported track")
	// ErrHTTPStatus is wrapped, followed by the status, when an HTTP source responds with an error.
	ErrHTTPStatus = errors.New("the server responded")
)

// SourceIsRecording explains ErrVOD for a configured source, to viewers and in the log.
const SourceIsRecording = "the source is a recording (its SDP has an end time), so it plays only over RTSP; " +
	"for HTTP, serve its file with -vod or -channel"

// A SourceIsVODError matches ErrVOD. It carries the open connection to the origin, for the first viewer that is passed
// to the next mode.
type SourceIsVODError struct {
	described atomic.Pointer[proxy.DescribeResult]
}

// NewSourceIsVODError returns a SourceIsVODError that carries the origin connection d, which may be nil.
func NewSourceIsVODError(d *proxy.DescribeResult) *SourceIsVODError {
	e := &SourceIsVODError{}
	e.described.Store(d)
	return e
}

// Take returns the open origin connection that the error carries. Only the first caller gets it, and must close it;
// later callers get nil.
func (e *SourceIsVODError) Take() *proxy.DescribeResult { return e.described.Swap(nil) }

func (*SourceIsVODError) Error() string { return ErrVOD.Error() }

// Is reports whether target is ErrVOD.
func (*SourceIsVODError) Is(target error) bool { return target == ErrVOD }

// A SourceError classifies a protocol's error, so that failover needs no knowledge of the protocol.
type SourceError struct {
	Reason proxy.Reason // reported to viewers
	// IsStreamOnly reports that the server refused or ended this stream in good order, so it may still serve others.
	IsStreamOnly bool
	Location     *url.URL // the target of a redirect, or nil
	Err          error
}

// Error implements the error interface.
func (e *SourceError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *SourceError) Unwrap() error { return e.Err }

// BadSourcef returns the error for a source that responds, but with something that cannot be played.
func BadSourcef(format string, args ...any) error {
	return &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf(format, args...)}
}

// AnswerOf classifies the outcome of a request to an origin, whose error may be nil.
func AnswerOf(err error) search.Answer {
	if err == nil {
		return search.OfRTSP("DESCRIBE", http.StatusOK, 0)
	}
	res, isResponse := errors.AsType[*rtspclient.StatusError](err)
	source, _ := errors.AsType[*SourceError](err)
	switch reason := proxy.Refused(err).Reason; {
	case reason == proxy.OriginRefused:
		return search.Answer{Verdict: search.Refuses, IsLogin: true}
	case isResponse && reason != proxy.Loop:
		return search.OfRTSP(res.Method, res.Code, res.RetryAfter)
	case reason == proxy.Forbidden:
		return search.Answer{Verdict: search.Refuses}
	case reason == proxy.Full:
		return search.Answer{Verdict: search.Full}
	case source != nil && source.IsStreamOnly, errors.Is(err, ErrNoSupportedTrack):
		return search.Answer{Verdict: search.Lacks}
	}
	return search.Answer{Verdict: search.Broken, Err: err}
}

// ExplainHandshake returns the refusal of a full origin in place of err, if that is its way to say so. The health
// checks show whether it is dead instead.
func ExplainHandshake(origins proxy.Origins, origin string, err error) error {
	if !errors.Is(err, ErrHandshake) || search.OfRTMPHandshake(err) != search.Full || origins.Gone(origin) {
		return err
	}
	return &proxy.Refusal{Reason: proxy.Full, RetryAfter: 5 * time.Second, Err: err}
}

// IsLoginRefused reports whether err says that the origin did not accept the edge's credentials.
func IsLoginRefused(err error) bool {
	return err != nil && proxy.Refused(err).Reason == proxy.OriginRefused
}
